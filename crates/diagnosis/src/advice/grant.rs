//! The least grant with which a user of etcd may read or write some keys.

use super::change::{Change, harmless};
use super::next_step::NextStep;
use crate::model::text::shell_quoted;
use crate::model::{ConnectionFlag, ConnectionFlags};

/// The names are those of `etcdctl role grant-permission`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display)]
#[strum(serialize_all = "lowercase")]
pub enum KeyAccess {
    Read,
    ReadWrite,
}

/// The keys of a grant. An empty prefix covers all keys.
#[derive(Clone, Copy, Debug)]
pub enum GrantedKeys<'a> {
    Key(&'a [u8]),
    Prefix(&'a [u8]),
}

impl ConnectionFlags {
    /// Returns complete commands. The role has the name of the user, so that no other user gets these keys.
    pub fn grant_advice(&self, access: KeyAccess, keys: GrantedKeys<'_>) -> NextStep {
        let (key, flag, what) = match keys {
            GrantedKeys::Key(key) => (key, "", "this key"),
            GrantedKeys::Prefix([]) => (&[][..], " --prefix", "all keys and their values"),
            GrantedKeys::Prefix(prefix) => (prefix, " --prefix", "the keys with this prefix"),
        };
        let verb = if access == KeyAccess::Read { "read" } else { "read and write" };
        let Ok(key) = str::from_utf8(key) else {
            return harmless!("use another user, whose role may {verb} {what}");
        };
        let own = self.etcdctl.iter().find(|flag| flag.name == "user");
        // Without a name, etcd takes the common name of the client certificate.
        let user = own.map_or("COMMON_NAME", |flag| &flag.value);
        let role = shell_quoted(&format!("etcdtop-{user}"));
        let mut flags: Vec<_> = self.etcdctl.iter().filter(|flag| flag.name != "user").cloned().collect();
        let is_variable = own.is_some_and(|flag| flag.is_variable);
        flags.push(ConnectionFlag { name: "user", value: "root".into(), is_variable });
        // That is the password of the other user. With an empty one, etcdctl asks.
        if self.has_password_variable {
            flags.push(ConnectionFlag { name: "password", value: String::new(), is_variable: true });
        }
        let root = Self { etcdctl: flags.into(), ..self.clone() };
        let end_of_flags = if key.starts_with('-') { " --" } else { "" };
        let grant =
            format!("role grant-permission {role}{flag} {access}{end_of_flags} {}", shell_quoted(key));
        let mut look = NextStep::default();
        if own.is_none() {
            look = harmless!("see the CN of your client certificate: it is COMMON_NAME in the next steps");
            if let Some(file) = self.etcdctl.iter().find(|flag| flag.name == "cert") {
                look =
                    look.by_shell(format!("openssl x509 -noout -subject -in {}", shell_quoted(&file.value)));
            }
        }
        Change::new("as etcd's user root, add a role for this user, unless it exists")
            .by_shell(root.etcdctl(&format!("role add {role}")))
            .then(Change::new(format!("let that role {verb} {what}")).by_shell(root.etcdctl(&grant)))
            .then(
                Change::new("give it to the user")
                    .by_shell(root.etcdctl(&format!("user grant-role {} {role}", shell_quoted(user)))),
            )
            .measured()
            .after(look)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn commands(name: &'static str, value: &str, has_password_variable: bool) -> Vec<String> {
        let etcdctl = [ConnectionFlag { name, value: value.into(), is_variable: false }].into();
        let flags = ConnectionFlags { etcdctl, has_password_variable, ..ConnectionFlags::default() };
        flags.grant_advice(KeyAccess::Read, GrantedKeys::Prefix(b"")).commands()
    }

    #[test]
    fn root_does_not_get_the_password_of_the_user() {
        assert_eq!(
            commands("user", "app", true)[0],
            "ETCDCTL_PASSWORD='' etcdctl --user=root role add etcdtop-app"
        );
    }

    #[test]
    fn user_of_a_certificate_is_read_from_it() {
        assert_eq!(commands("cert", "/a.crt", false)[0], "openssl x509 -noout -subject -in /a.crt");
    }
}
