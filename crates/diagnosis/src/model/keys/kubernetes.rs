//! Recognises the data of Kubernetes by its content,
//! because `--etcd-prefix` of the API server can have any value.

use memchr::memmem;

use super::group::root_of;

/// The start of a stored namespace, in protobuf and in JSON.
const NAMESPACE_TYPES: [&[u8]; 2] = [b"k8s\0\n\x0f\n\x02v1\x12\tNamespace", br#"{"kind":"Namespace","#];

/// Returns whether the value is in a format that only the API server writes: its protobuf, or an encrypted
/// object.
pub fn has_api_server_format(value: &[u8]) -> bool {
    value.starts_with(b"k8s\0") || value.starts_with(b"k8s:enc:")
}

/// Also accepts JSON, the format of custom resources. Other programs, such as Calico, store the same JSON.
pub fn is_kubernetes_object(value: &[u8]) -> bool {
    if !value.starts_with(b"{") {
        return has_api_server_format(value);
    }
    let fields = [r#""apiVersion":"#, r#""kind":"#, r#""metadata":"#];
    fields.iter().all(|field| memmem::find(value, field.as_bytes()).is_some())
}

/// Returns the `--etcd-prefix` of the API server, without a final slash, if the key is a namespace of
/// Kubernetes.
pub fn namespace_root<'a>(key: &'a [u8], value: &[u8]) -> Option<&'a [u8]> {
    let (path, name) = key.split_at(memchr::memrchr(b'/', key)?);
    let root = path.strip_suffix(b"/namespaces")?;
    let is_known_root = root_of(key).is_some_and(|known| known.len() == root.len() + 1);
    if is_known_root || NAMESPACE_TYPES.iter().any(|start| value.starts_with(start)) {
        return Some(root);
    }
    // The type of an encrypted object is unknown, and a namespace can have the name `namespaces`.
    // Each cluster has these two.
    match name {
        b"/kube-system" => Some(root),
        b"/default" if is_kubernetes_object(value) => Some(root),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const JSON: &str = r#"{"kind":"Namespace","apiVersion":"v1","metadata":{"name":"default"}}"#;

    #[test]
    fn objects_are_recognised_in_each_format() {
        for value in ["k8s\0\n", "k8s:enc:aescbc:v1:key1:x", JSON] {
            assert!(is_kubernetes_object(value.as_bytes()), "{value}");
        }
        for value in ["", "k8s", r#"{"kind":"job"}"#] {
            assert!(!is_kubernetes_object(value.as_bytes()), "{value}");
        }
    }

    #[test]
    fn namespace_gives_the_prefix_of_the_api_server() {
        for (key, value, root) in [
            ("/registry/namespaces/shop", "", Some("/registry")),
            ("/prod/namespaces/default", JSON, Some("/prod")),
            ("/registry/a/namespaces/kube-system", "", Some("/registry/a")),
            ("/app/namespaces/default", "on", None),
            ("/registry/pods/namespaces/web", "k8s\0", None),
        ] {
            assert_eq!(namespace_root(key.as_bytes(), value.as_bytes()), root.map(str::as_bytes), "{key}");
        }
    }
}
