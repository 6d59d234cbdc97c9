//! Hides the parameters of an rclone connection string, such as `:s3,secret_access_key=KEY:bucket`. Messages go into logs and mails.

use std::cmp::Reverse;

use itertools::Itertools;

const HIDDEN: &str = "***";
/// The values of these parameters stay in the messages of rclone, because they explain most errors. All others may be secrets.
const PUBLIC_PARAMETERS: [&str; 6] = ["provider", "endpoint", "region", "host", "port", "type"];

/// Returns the text before the parameters, the parameters, and the text after them. A string with wrong quotes is not split as rclone
/// splits it: the parameters end at the last colon, and only if no parameter can follow it.
fn split(remote: &str) -> Option<(&str, &str, &str)> {
    let (name, rest) = remote.split_once(',').filter(|(_, rest)| rest.contains('='))?;
    let path = rest.rfind(':').filter(|at| !rest[*at..].contains(['=', '\'', '"']));
    let (parameters, path) = rest.split_at(path.unwrap_or(rest.len()));
    Some((name, parameters, path))
}

pub(super) fn without_parameters(remote: &str) -> String {
    split(remote).map_or_else(|| remote.to_owned(), |(name, _, path)| format!("{name},{HIDDEN}{path}"))
}

/// Removes the secrets of `remote` from a message of rclone, which can have them with other quotes and escapes.
pub(super) fn hide_secrets(message: &str, remote: &str) -> String {
    let Some((_, parameters, _)) = split(remote) else { return message.to_owned() };
    let secrets = parameters.split(',').filter_map(|parameter| match parameter.split_once('=') {
        Some((name, value)) if PUBLIC_PARAMETERS.contains(&name) && !value.contains('@') => None,
        Some((_, value)) => Some(value),
        None => Some(parameter),
    });
    let parts = secrets
        .flat_map(|secret| secret.split(['\'', '"', '\\', ':', '/', '@']))
        .filter(|part| part.len() > 2);
    let message = message.replace(parameters, HIDDEN);
    parts
        .sorted_by_key(|part| Reverse(part.len()))
        .fold(message, |message, part| message.replace(part, HIDDEN))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_form_of_a_connection_string_shows_its_secret() {
        for (remote, shown) in [
            (":s3,secret_access_key=hunter2,endpoint='http://a:1':b/c/", ":s3,***:b/c/"),
            ("offsite,pass=\"hun:ter2,hunter2\":", "offsite,***:"),
            (":s3,endpoint=http://a,secret_access_key=hunter2:b", ":s3,***:b"),
            (":webdav,endpoint='https://me:hunter2@a'", ":webdav,***"),
            (":s3,secret_access_key=hunter2", ":s3,***"),
        ] {
            assert_eq!(without_parameters(remote), shown);
            let message = hide_secrets(&format!("no file system for {remote:?}: hunter2"), remote);
            assert!(!message.contains("ter2") && message.starts_with("no file system"), "{message}");
        }
        assert_eq!(without_parameters("offsite:bucket/a,b"), "offsite:bucket/a,b");
    }
}
