//! Decides which parts of keys and which writers are private. Names that every Kubernetes cluster has are not.

use crate::model::keys::{KUBERNETES_ROOTS, LARGE_RESOURCES, UNKNOWN_WRITER};

pub(super) fn is_public_manager(name: &str) -> bool {
    ["kubelet", "kube-apiserver", "kube-controller-manager", "kube-scheduler", "kubectl", UNKNOWN_WRITER]
        .contains(&name)
}

/// The separators stay, so that the result has the same groups. `number` gives the same number for the same part.
pub(super) fn hide_key_path(path: &str, mut number: impl FnMut(&str) -> usize) -> String {
    let root = KUBERNETES_ROOTS.into_iter().find(|root| path.starts_with(root)).unwrap_or_default();
    let mut hidden = root.to_owned();
    for piece in path[root.len()..].split_inclusive(['/', ':']) {
        let (part, separator) = piece.split_at(piece.trim_end_matches(['/', ':']).len());
        if LARGE_RESOURCES.contains(&part) || ["", "services", "specs", "endpoints"].contains(&part) {
            hidden += piece;
        } else {
            // The dot marks an API group.
            let domain = if part.contains('.') { ".example" } else { "" };
            hidden += &format!("name-{}{domain}{separator}", number(part));
        }
    }
    hidden
}
