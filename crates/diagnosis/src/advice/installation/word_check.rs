//! For tests: checks that a text has only the words of its own kind of installation.

use itertools::Itertools;

use super::{InstallationKind, is_placeholder};
use crate::model::installation::InstallationKind::{
    Bitnami, Docker, K0s, K3s, Kubeadm, OpenShift, Operator, Podman, Rke2, StatefulSet, Systemd, Talos,
};

/// Words in lower case, and the only kinds that may use them. `Unknown` and `Process` have none.
const WORDS: &[(&[&str], &[InstallationKind])] = &[
    (&["kubeadm", "etcd.yaml", "--static-pods", "hostpath"], &[Kubeadm]),
    (&["/etc/kubernetes"], &[Kubeadm, OpenShift]),
    (&["kubelet", "crictl", "/var/log/pods"], &[Kubeadm, Rke2, OpenShift]),
    (&["systemctl", "journalctl", "systemd", "limitnofile"], &[Kubeadm, Systemd, K3s, Rke2, K0s, OpenShift]),
    (&["-u etcd", "systemctl start etcd", "systemctl stop etcd", "systemctl restart etcd"], &[Systemd]),
    (&["execstart", "environmentfile", "kubespray"], &[Systemd]),
    (&["k3s"], &[K3s]),
    (&["rke2"], &[Rke2]),
    (&["rancher", "--cluster-reset", "etcd-arg"], &[K3s, Rke2]),
    (&["k0s"], &[K0s]),
    (&["openshift", "oc "], &[OpenShift]),
    (&["talos"], &[Talos]),
    (
        &["statefulset", "kubectl logs", "kubectl describe", "kubectl delete p"],
        &[StatefulSet, Bitnami, Operator],
    ),
    (&["bitnami", "helm "], &[Bitnami]),
    (&["docker"], &[Docker]),
    (&["podman"], &[Podman]),
    (&["compose"], &[Docker, Podman]),
];

/// Advice that works against a distribution that manages the members, and the plans that refuse there.
const BY_USER: &[&str] = &[
    "--initial-cluster",
    "--initial-advertise",
    "--listen-",
    "disable the etcd service",
    "member promote",
    "promote it",
    "promote the learner",
    "member replace",
    "recover quorum",
    "snapshot restore",
];

/// Advice that needs etcdtop on the host of a member.
const ON_HOST: &[&str] = &[
    "diagnose on ",
    "diagnose there",
    "cause: etcdtop diagnose",
    "root: etcdtop diagnose",
    "data: etcdtop diagnose",
    "on the host of",
];

fn placeholders(text: &str) -> impl Iterator<Item = &str> {
    text.split('{')
        .skip(1)
        .filter_map(|rest| Some(rest.split_once('}')?.0))
        .filter(|name| is_placeholder(name))
}

/// Returns the member commands that would end with a usage error.
fn incomplete_commands(text: &str) -> impl Iterator<Item = &str> {
    text.split("etcdtop member ").skip(1).filter(|rest| {
        let clause = rest.split(['.', ',', ';']).next().unwrap_or_default();
        match clause.split(' ').collect_vec()[..] {
            ["add" | "update", ..] => !rest.contains("--peer-urls") && !clause.contains("--help"),
            ["remove" | "replace" | "promote"] | [_, "there" | "on" | "or", ..] => true,
            _ => false,
        }
    })
}

/// Returns the commands that open a pager in a terminal.
fn paged_commands(text: &str) -> impl Iterator<Item = &str> {
    const PAGED: [&str; 5] =
        ["journalctl ", "systemctl cat", "systemctl list-", "systemctl show", "systemctl status"];
    let commands = text.split("; ").filter(|command| PAGED.iter().any(|start| command.contains(start)));
    commands.filter(|command| !command.contains(" --no-pager") && !command.contains(" | "))
}

/// Returns the words in `text` that belong to other kinds.
pub(crate) fn foreign_words(kind: InstallationKind, text: &str) -> Vec<&'static str> {
    let text = text.to_lowercase();
    let words = WORDS.iter().filter(|(_, kinds)| !kinds.contains(&kind)).flat_map(|(words, _)| *words);
    // `DataLoss` contains `talos`.
    let starts_word = |(at, _): (usize, &str)| !text[..at].ends_with(char::is_alphabetic);
    words.copied().filter(|word| text.match_indices(word).any(starts_word)).collect()
}

/// Fails if a text is not right for the user of its kind.
#[track_caller]
#[allow(clippy::missing_panics_doc, reason = "it is an assertion")]
pub fn assert_fit(texts: impl IntoIterator<Item = (InstallationKind, String)>) {
    let check = |(kind, text): (InstallationKind, String)| {
        let by_user = if kind.is_managed() { BY_USER } else { &[] };
        let on_host = if kind.row().can_inspect_host { &[] } else { ON_HOST };
        let mut wrong =
            by_user.iter().chain(on_host).copied().filter(|word| text.contains(word)).collect_vec();
        wrong.extend(foreign_words(kind, &text));
        wrong.extend(placeholders(&text));
        wrong.extend(incomplete_commands(&text));
        wrong.extend(paged_commands(&text));
        (text.is_empty() || !wrong.is_empty()).then(|| format!("{kind}: {wrong:?} in {text:?}"))
    };
    let errors = texts.into_iter().filter_map(check).unique().join("\n");
    assert!(errors.is_empty(), "{errors}");
}

#[cfg(test)]
mod tests {
    use strum::IntoEnumIterator;

    use super::*;
    use crate::advice::change::Change;
    use crate::advice::guide::GuideLine;
    use crate::advice::installation::{Guide, Installation, InstallationRow, Procedure, Repairs, plain};
    use crate::advice::next_step::{Basis, NextStep};
    use crate::model::log::Cause;

    /// Returns the steps of a row, with their placeholders.
    fn steps_of(row: &InstallationRow) -> Vec<NextStep> {
        let looks = [row.read_log, row.find_stopper, row.start].into_iter().chain(row.check_kubelet);
        let changes = [row.stop, row.renew_certificates].map(|change| change().measured());
        let mut steps = looks.map(|look| look()).chain(changes).collect_vec();
        steps.push(Change::new(row.set_flag).measured());
        if let Repairs::Manual(manuals) = row.repairs {
            steps.extend(Procedure::iter().map(|procedure| NextStep::from(manuals.of(procedure))));
        }
        steps
    }

    fn texts_of(row: &InstallationRow) -> Vec<String> {
        let mut texts = steps_of(row).iter().map(ToString::to_string).collect_vec();
        let restore: Guide = if let Repairs::Guided { restore } = row.repairs { restore } else { &[] };
        for GuideLine::Code(line) | GuideLine::Text(line) in row.rejoin.iter().chain(restore) {
            texts.push((*line).into());
        }
        let optional =
            [row.data_dir, row.print_log, row.rejoin_variables, row.remove_member, row.hidden_members];
        texts.extend(optional.into_iter().flatten().chain([row.name, row.file_limit]).map(String::from));
        texts
    }

    #[test]
    fn each_row_and_each_cause_has_short_steps() {
        for kind in InstallationKind::iter() {
            let installation = Installation::from(kind);
            let causes = Cause::iter().filter_map(|cause| cause.advice(&installation));
            for next in steps_of(kind.row()).into_iter().chain(causes) {
                installation.steps(next, &[]).assert_short_steps();
            }
        }
    }

    /// Talos 1.15 restarts etcd as soon as its configuration changes, so a later step would warn too late.
    #[test]
    fn setting_of_talos_names_both_places_and_one_node_at_a_time() {
        let advice =
            Installation::from(Talos).setting_advice(&crate::advice::setting::AdvisedSetting::Quota, None);
        for part in ["quota-backend-bytes", "EtcdMemberConfig", "cluster.etcd", "one node at a time"] {
            assert!(advice.contains(part), "{advice}");
        }
    }

    #[test]
    fn search_for_what_stops_etcd_ends_with_a_repair() {
        for kind in InstallationKind::iter() {
            let next = (kind.row().find_stopper)();
            assert_eq!(next.steps().last().unwrap().basis, Basis::Conditional, "{kind}: {next}");
        }
    }

    #[test]
    fn each_cell_is_filled_with_words_of_its_own_kind() {
        const PLACEHOLDERS: &str = "kind unit container compose pod stateful_set mounts directories kubectl host \
        data_dir flags variables arguments entries bump file members name peer_urls certificate config \
        data_dir_variable compacted";
        let rows = InstallationKind::iter().map(|kind| (kind, kind.row()));
        for (kind, row) in rows.chain([(Docker, &plain::COMPOSE), (Systemd, &plain::SYSTEMD_TEMPLATE)]) {
            assert_eq!(row.rejoin.is_empty(), kind.is_managed(), "{kind}");
            for text in texts_of(row) {
                let mut wrong = foreign_words(kind, &text);
                wrong.extend(placeholders(&text).filter(|name| !PLACEHOLDERS.split(' ').contains(name)));
                // That command is always the start of a pipe.
                if row.print_log != Some(&text) {
                    wrong.extend(paged_commands(&text));
                }
                assert!(!text.is_empty() && wrong.is_empty(), "{kind}: {wrong:?} in {text}");
            }
        }
    }
}
