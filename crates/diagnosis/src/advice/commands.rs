//! Command lines of etcdtop, etcdctl and kubectl that reach the cluster of this run.

use itertools::Itertools;

use crate::model::host::pods::{EtcdPod, KubeContext, PodCluster};
use crate::model::text::shell_quoted;
use crate::model::{ConnectionFlag, ConnectionFlags, Endpoint};

impl ConnectionFlags {
    /// A command line of etcdtop. The caller quotes values in `arguments` with [`shell_quoted`].
    pub fn etcdtop(&self, arguments: &str) -> String {
        let program = if self.is_plugin { "kubectl etcdtop" } else { "etcdtop" };
        self.command_line(program, &self.etcdtop, arguments)
    }

    /// A command line of etcdtop with `endpoint` in place of the endpoints that the user has named.
    pub(crate) fn etcdtop_at(&self, endpoint: &str, arguments: &str) -> String {
        let mut flags = self.etcdtop.to_vec();
        for flag in flags.iter_mut().filter(|flag| flag.name == "endpoints") {
            flag.value = endpoint.into();
        }
        self.command_line("etcdtop", &flags, arguments)
    }

    /// Returns flags with which etcdtop reaches the cluster when only `endpoints` are left.
    #[must_use]
    pub fn reaching_one_of(&self, endpoints: &[&Endpoint]) -> Self {
        let lists = self.etcdctl.iter().filter(|flag| flag.name == "endpoints");
        let mut used = lists.flat_map(|flag| flag.value.split(',')).flat_map(Endpoint::parse);
        let is_reached = used.any(|own| endpoints.iter().any(|endpoint| endpoint.same_address(&own)));
        if is_reached || endpoints.is_empty() || self.is_plugin {
            return self.clone();
        }
        let list = endpoints.iter().map(|endpoint| endpoint.raw()).join(",");
        let mut flags = self.etcdtop.to_vec();
        flags.retain(|flag| !matches!(flag.name, "endpoints" | "discovery_srv" | "discovery_srv_name"));
        flags.push(ConnectionFlag { name: "endpoints", value: list, is_variable: false });
        flags.extend_from_slice(&self.implied_credentials);
        Self { etcdtop: flags.into(), ..self.clone() }
    }

    /// A command line of etcdtop that works only on the host of a member.
    /// There is none for a `StatefulSet`: on its nodes, etcdtop would find the etcd of the control plane.
    pub(super) fn etcdtop_on_host(&self, arguments: &str) -> Option<String> {
        match &self.pods {
            Some(pods) => pods.is_control_plane.then(|| format!("sudo etcdtop {arguments}")),
            None => Some(self.etcdtop(arguments)),
        }
    }

    /// A command line of etcdtop that connects to no cluster. With krew, only the plugin is installed.
    pub(super) fn offline(&self, arguments: &str) -> String {
        Self { is_plugin: self.is_plugin, ..Self::default() }.etcdtop(arguments)
    }

    /// A command line of etcdctl. The caller quotes values in `arguments` with [`shell_quoted`].
    pub fn etcdctl(&self, arguments: &str) -> String {
        let program = match &self.pods {
            Some(pods) => pods.etcdctl(None, &self.etcdctl),
            None => "etcdctl".into(),
        };
        self.command_line(&program, &self.etcdctl, arguments)
    }

    /// A command line of etcdctl for one member.
    pub fn etcdctl_at(&self, endpoint: &str, arguments: &str) -> String {
        if let Some(pods) = &self.pods {
            return self.command_line(&pods.etcdctl(Some(endpoint), &self.etcdctl), &self.etcdctl, arguments);
        }
        self.command_line("etcdctl", &self.flags_at(endpoint), arguments)
    }

    /// Returns the flags of etcdctl, which also name the files that were found on this host.
    pub(super) fn flags_at(&self, endpoint: &str) -> Vec<ConnectionFlag> {
        let is_variable = self.etcdctl.iter().any(|flag| flag.name == "endpoints" && flag.is_variable);
        let mut flags = vec![ConnectionFlag { name: "endpoints", value: endpoint.into(), is_variable }];
        flags.extend(self.etcdctl.iter().filter(|flag| flag.name != "endpoints").cloned());
        flags
    }

    /// The flags come before the arguments, so that a line that was cut off or wrapped cannot run against
    /// another cluster.
    pub(super) fn command_line(&self, program: &str, flags: &[ConnectionFlag], arguments: &str) -> String {
        let mut variables = String::new();
        let mut line = program.to_owned();
        for ConnectionFlag { name, value, is_variable } in flags {
            if *is_variable {
                variables += &format!("ETCDCTL_{}={} ", name.to_uppercase(), shell_quoted(value));
            } else {
                line += &format!(" --{}={}", name.replace('_', "-"), shell_quoted(value));
            }
        }
        let sudo = if self.is_sudo { "sudo " } else { "" };
        format!("{sudo}{variables}{line} {arguments}")
    }
}

impl KubeContext {
    /// Returns a command line of kubectl for the user.
    /// The caller quotes values in `arguments` with [`shell_quoted`].
    pub fn kubectl(&self, arguments: &str) -> String {
        format!("{} {arguments}", self.kubectl_with_flags())
    }

    pub(super) fn kubectl_with_flags(&self) -> String {
        let file = self.kubeconfig.iter().map(|file| format!(" --kubeconfig={}", shell_quoted(file)));
        let file = file.collect::<String>();
        let name = shell_quoted(&self.name);
        let namespace = shell_quoted(&self.namespace);
        format!("kubectl{file} --context={name} --namespace={namespace}")
    }
}

impl PodCluster {
    /// Returns the start of a command line that runs etcdctl in the pod of `endpoint`, or in any pod.
    /// With a user in `flags`, etcdctl can ask for a password.
    fn etcdctl(&self, endpoint: Option<&str>, flags: &[ConnectionFlag]) -> String {
        let name =
            endpoint.map(|text| Endpoint::parse(text).map_or_else(|_| "POD".into(), |e| e.host().to_owned()));
        let unknown = EtcdPod::default();
        // A pod that was created later has the settings of the others.
        let named = self.pods.iter().find(|pod| Some(&pod.name) == name.as_ref());
        let pod = named.or(self.best_pod()).unwrap_or(&unknown);
        let name = shell_quoted(name.as_ref().unwrap_or(&pod.name));
        let container = shell_quoted(&pod.container);
        let scheme = if pod.has_tls { "https" } else { "http" };
        let terminal = if flags.iter().any(|flag| flag.name == "user") { " -it" } else { "" };
        let mut line = format!("exec{terminal} {name} -c {container} -- etcdctl");
        let endpoints = ("endpoints", format!("{scheme}://localhost:{}", pod.port));
        for (flag, value) in [&endpoints].into_iter().chain(&pod.tls_files) {
            // etcdctl refuses a flag if the variable for it is set too.
            if !pod.variables.contains(&format!("ETCDCTL_{}", flag.to_uppercase())) {
                line += &format!(" --{flag}={}", shell_quoted(value));
            }
        }
        self.context.kubectl(&line)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn etcdctl_gets_no_flag_that_the_container_has_as_a_variable() {
        let pod = EtcdPod { name: "etcd-1".into(), ..EtcdPod::default() };
        let mut cluster = PodCluster { pods: vec![pod], ..PodCluster::default() };
        cluster.pods[0].tls_files = vec![("cacert", "/ca".into()), ("key", "/key".into())];
        cluster.pods[0].variables = vec!["ETCDCTL_ENDPOINTS".into(), "ETCDCTL_KEY".into()];
        let user = ConnectionFlag { name: "user", value: "root".into(), is_variable: false };
        let line = cluster.etcdctl(Some("pod/etcd-1:2379"), &[user]);
        assert!(line.contains(" exec -it etcd-1 ") && line.ends_with(" -- etcdctl --cacert=/ca"), "{line}");
    }
}
