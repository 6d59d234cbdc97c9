//! The liveness probe of etcd's container. The kubelet kills a member whose stall outlasts it.

use std::time::Duration;

use serde_json::Value;

/// What the manifest of a pod says about a member that does not respond.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LivenessProbe {
    /// The container has no probe, or one that passes during a defragmentation.
    Harmless,
    KillsAfter(Duration),
}

impl LivenessProbe {
    /// kubeadm allows 8 failed probes of 15 s each.
    pub const KUBEADM: Self = Self::KillsAfter(Duration::from_secs(120));

    /// Reads `livenessProbe` of a container, with the defaults of Kubernetes.
    pub fn from_container(container: &Value) -> Self {
        let probe = &container["livenessProbe"];
        if !reads_db(probe) {
            return Self::Harmless;
        }
        let period = number(&probe["periodSeconds"], 10);
        let timeout = number(&probe["timeoutSeconds"], 1);
        let failures = number(&probe["failureThreshold"], 3);
        // The first probe can start with the stall. The next one waits for its period, and for the one before it.
        let last_start = (failures - 1).saturating_mul(period.max(timeout));
        Self::KillsAfter(Duration::from_secs(last_start.saturating_add(timeout)))
    }
}

/// A member accepts TCP, and serves these two paths, while it is defragmented.
fn reads_db(probe: &Value) -> bool {
    if probe["httpGet"].is_object() {
        return !matches!(probe["httpGet"]["path"].as_str(), Some("/version" | "/metrics"));
    }
    probe["exec"].is_object()
}

fn number(value: &Value, default: u64) -> u64 {
    value.as_u64().filter(|number| *number > 0).unwrap_or(default)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn time_follows_the_probe_and_the_defaults_of_kubernetes() {
        let after = |seconds| LivenessProbe::KillsAfter(Duration::from_secs(seconds));
        let livez = json!({"path": "/livez"});
        for (probe, expected) in [
            (json!({"httpGet": livez, "failureThreshold": 8, "timeoutSeconds": 15}), LivenessProbe::KUBEADM),
            (json!({"httpGet": livez, "failureThreshold": 0}), after(21)),
            (
                json!({"exec": {}, "failureThreshold": 5, "periodSeconds": 30, "timeoutSeconds": 5}),
                after(125),
            ),
            (json!({"httpGet": livez, "failureThreshold": u64::MAX}), after(u64::MAX)),
            (json!({"httpGet": {"path": "/version"}}), LivenessProbe::Harmless),
            (json!({"tcpSocket": {"port": 2379}}), LivenessProbe::Harmless),
            (Value::Null, LivenessProbe::Harmless),
        ] {
            assert_eq!(LivenessProbe::from_container(&json!({"livenessProbe": probe})), expected, "{probe}");
        }
    }
}
