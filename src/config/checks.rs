//! Checks of settings that belong together: user and password, certificate and key, and files that other
//! users can read.

use std::path::{Path, PathBuf};

use super::error::ConfigError;
use super::origin::{Origin, Sourced};
use super::settings::{Secret, Settings};
use crate::model::endpoint::Transport;

/// Returns the password from the first of these sources:
///
/// 1. The separate password, unless the password file is from a stronger layer.
/// 2. The text after the colon in `--user name:password`, unless the password file is from a stronger layer.
/// 3. The password file.
pub(super) fn choose_password(
    user: Option<&mut Sourced<String>>,
    password: Option<Sourced<Secret>>,
    password_file: Option<&Sourced<PathBuf>>,
) -> Result<Option<Sourced<Secret>>, ConfigError> {
    // As in etcdctl, a password without a user has no effect.
    let Some(user) = user else { return Ok(password) };
    // A stronger layer has a lower rank.
    let file_rank = password_file.map_or(u8::MAX, |file| file.origin.rank());
    // With a separate password the whole text is the name, colons included.
    if password.as_ref().is_some_and(|password| password.origin.rank() <= file_rank) {
        return Ok(password);
    }
    let is_file_stronger = file_rank < user.origin.rank();
    if is_file_stronger {
        // The config file holds no passwords, so a colon there is a part of the name.
        if !user.origin.is_config_file() {
            take_inline_password(user);
        }
    } else if let Some(inline) = take_inline_password(user) {
        return Ok(Some(inline));
    }
    let Some(file) = password_file else { return Ok(None) };
    let value = Secret::read(&file.value).map_err(|e| ConfigError::file("password_file", file, e))?;
    Ok(Some(Sourced { value, origin: file.origin.clone() }))
}

/// Splits `name:password` as etcdctl does. Only the name stays in `user`.
fn take_inline_password(user: &mut Sourced<String>) -> Option<Sourced<Secret>> {
    let (name, inline) = user.value.split_once(':')?;
    let name_length = name.len();
    let password = Sourced { value: Secret::from_setting(inline, &user.origin), origin: user.origin.clone() };
    user.value.truncate(name_length);
    Some(password)
}

pub(super) fn check_transport(settings: &Settings) -> Result<(), ConfigError> {
    let plain = settings.endpoints.value.iter().find(|e| e.transport() == Transport::Plain);
    if !settings.insecure_transport.value
        && let Some(plain) = plain
    {
        return Err(ConfigError::Invalid(format!(
            "endpoint {plain} is plain http, but insecure_transport=false ({}) requires TLS: use https://",
            settings.insecure_transport.origin
        )));
    }
    let (given, what, other) = match (&settings.cert, &settings.key) {
        (Some(cert), None) => (cert, "client certificate", "--key"),
        (None, Some(key)) => (key, "client key", "--cert"),
        _ => return Ok(()),
    };
    Err(ConfigError::Invalid(format!(
        "the {what} {} ({}) is not enough: a client certificate needs a certificate and a key; add {other}",
        given.value.display(),
        given.origin
    )))
}

/// Returns `None` if the CA of the context verifies every endpoint.
fn reason_for_unverified_server(settings: &Settings) -> Option<String> {
    if settings.endpoints.value.is_empty() {
        return Some("--discovery-srv cannot be used here: use --endpoints".into());
    }
    if settings.insecure_skip_tls_verify.value {
        return Some("insecure_skip_tls_verify is on".into());
    }
    let Some(cacert) = &settings.cacert else { return Some("the context has no cacert: add it".into()) };
    if !cacert.origin.is_config_file() {
        return Some(format!("{} sets another CA: remove it", cacert.origin));
    }
    let plain = settings.endpoints.value.iter().find(|e| e.transport() == Transport::Plain)?;
    Some(format!("endpoint {plain} is plain http: use https://"))
}

/// With `--endpoints` beside `--context`, the CA of the context must verify the server before etcdtop sends a
/// credential of the context.
pub(super) fn check_tunnel(settings: &Settings) -> Result<(), ConfigError> {
    let credentials = [
        settings.key.as_ref().map(|key| &key.origin),
        settings.user.as_ref().map(|user| &user.origin),
        settings.password.as_ref().map(|password| &password.origin),
    ];
    if !credentials.into_iter().flatten().any(Origin::is_config_file) {
        return Ok(());
    }
    let Some(reason) = reason_for_unverified_server(settings) else { return Ok(()) };
    Err(ConfigError::Invalid(format!(
        "--endpoints with --context needs the cacert of the context to verify the server before its \
         credentials are sent, but {reason}"
    )))
}

/// Returns a warning if every user of the host can read the file.
pub(super) fn world_readable(path: &Path) -> Option<String> {
    use std::os::unix::fs::PermissionsExt;
    let mode = std::fs::metadata(path).ok()?.permissions().mode() & 0o777;
    if mode & 0o004 == 0 {
        return None;
    }
    let path = path.display();
    Some(format!("{path} can be read by every user of this host (mode {mode:o}): run chmod 600 on it"))
}
