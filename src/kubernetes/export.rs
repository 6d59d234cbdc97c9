//! The rules that turn the stored objects of a namespace into manifests for `kubectl apply`.
//!
//! A resource is named by its directory in etcd, such as `services/specs`.
//! A kind would not do, because custom resources can have the kind `Service` or `Job` too.

use serde_json::{Value, json};

use super::manifest::{BIND_COMPLETED, HiddenObjectsError, items, make_manifest, remove};

/// `kubectl apply` copies an object into an annotation.
/// The API server limits all annotations to this many bytes.
const MAX_ANNOTATIONS_SIZE: usize = 256 << 10;
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
/// Placeholder for all other resources in [`APPLY_ORDER`].
const OTHERS: &str = "";
const APPLY_ORDER: [&str; 21] = [
    "namespaces",
    // No pod may start without them.
    "networkpolicies",
    "configmaps",
    "roles",
    "rolebindings",
    // Kubernetes deletes a token Secret whose account does not exist.
    "serviceaccounts",
    "secrets",
    // A StatefulSet would create empty claims.
    "persistentvolumeclaims",
    "limitranges",
    // Pods get the addresses of existing Services as variables.
    "services/specs",
    "services/endpoints",
    "statefulsets",
    "daemonsets",
    "deployments",
    "replicasets",
    "controllers",
    "pods",
    "jobs",
    "cronjobs",
    OTHERS,
    // The API server refuses new objects until a controller has counted the usage of a new quota.
    "resourcequotas",
];

/// What the user must know about an object. The text is the heading of a list of objects. Warnings come last.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, strum::Display)]
pub enum ExportNote {
    #[strum(to_string = "skipped, because their owners make them again if they need them")]
    Controlled,
    #[strum(to_string = "skipped, because Kubernetes or their clients make them again")]
    Automatic,
    #[strum(to_string = "skipped, because they had finished and would run again")]
    Finished,
    #[strum(to_string = "skipped, because they were being deleted; a lower --revision may have them")]
    BeingDeleted,
    #[strum(to_string = "skipped, because they were deleted earlier; a lower --revision has them")]
    Deleted,
    #[strum(to_string = "these have no ownerReferences now, because their owners get new uids")]
    OwnersRemoved,
    #[strum(to_string = "these get new cluster IPs or node ports, where Kubernetes had chosen the old ones")]
    NewAddress,
    #[strum(to_string = "these get new tokens, because their service accounts get new uids")]
    NewToken,
    #[strum(to_string = "these had not finished, and start again")]
    Unfinished,
    #[strum(to_string = "skipped, because of --skip-secrets")]
    Secret,
    #[strum(to_string = "these lack fields that etcdtop does not know")]
    UnknownFields,
    #[strum(to_string = "these are too large for kubectl apply; after it, send the same output to \
        kubectl create -f -")]
    TooLarge,
    #[strum(to_string = "these claims stay Pending, because their volumes are gone or have other claims")]
    VolumeUnavailable,
    #[strum(to_string = "these claims ask for new, EMPTY volumes, because the reclaim policy of the \
            old ones was not Retain")]
    VolumeNotRetained,
}

impl ExportNote {
    pub fn is_warning(&self) -> bool {
        *self >= Self::Secret
    }
}

/// Returns the resource and the name if `path` is an object in `namespace`.
/// `path` is a key without the prefix of the API server.
pub fn split_namespaced_key<'a>(path: &'a [u8], namespace: &str) -> Option<(&'a str, &'a str)> {
    let (directory, name) = path.split_at(memchr::memrchr(b'/', path)?);
    let resource = str::from_utf8(directory.strip_suffix(namespace.as_bytes())?.strip_suffix(b"/")?).ok()?;
    let is_resource = match resource.split_once('/') {
        Some((first, rest)) => is_group_directory(first) && !rest.contains('/'),
        None => !is_group_directory(resource),
    };
    if !is_resource {
        return None;
    }
    Some((resource, str::from_utf8(&name[1..]).ok()?))
}

/// The name of an API group has a dot. Services and endpoints share a directory.
fn is_group_directory(name: &str) -> bool {
    name.contains('.') || name == "services"
}

/// Returns the name of the definition of a custom resource, such as `widgets.example.com`.
pub fn definition_name(resource: &str) -> Option<String> {
    let (group, plural) = resource.split_once('/').filter(|(group, _)| group.contains('.'))?;
    Some(format!("{plural}.{group}"))
}

/// Objects with a lower result must be applied first.
pub fn apply_position(resource: &str) -> Option<usize> {
    [resource, OTHERS].iter().find_map(|wanted| APPLY_ORDER.iter().position(|known| known == wanted))
}

/// Returns why an object must not be applied. For Endpoints, `service` is the Service with the same name.
pub fn reason_to_leave_out(resource: &str, object: &Value, service: Option<&Value>) -> Option<ExportNote> {
    if is_controlled(resource, object) {
        return Some(ExportNote::Controlled);
    }
    if is_automatic(resource, object, service) {
        return Some(ExportNote::Automatic);
    }
    if is_finished(resource, object) {
        return Some(ExportNote::Finished);
    }
    if object["metadata"]["deletionTimestamp"].is_string() {
        return Some(ExportNote::BeingDeleted);
    }
    None
}

/// Returns whether the owner of the object makes it again.
fn is_controlled(resource: &str, object: &Value) -> bool {
    let mut owners = items(&object["metadata"]["ownerReferences"]);
    match resource {
        // A controller would make these again with new passwords or without the data.
        "namespaces" | "secrets" => false,
        "persistentvolumeclaims" => owners.any(|owner| owner["kind"] == "Pod"),
        "pods" => owners.next().is_some(),
        _ => owners.any(|owner| owner["controller"] == true),
    }
}

/// Returns whether Kubernetes or a client makes the object again, although it has no owner.
fn is_automatic(resource: &str, object: &Value, service: Option<&Value>) -> bool {
    let metadata = &object["metadata"];
    match (resource, metadata["name"].as_str().unwrap_or_default()) {
        ("leases", _) | ("configmaps", "kube-root-ca.crt" | "openshift-service-ca.crt") => true,
        ("serviceaccounts", "default") => {
            object["imagePullSecrets"].is_null()
                && object["automountServiceAccountToken"].is_null()
                && metadata["labels"].is_null()
                && metadata["annotations"].is_null()
        }
        ("services/endpoints", _) => service.is_some_and(|service| service["spec"]["selector"].is_object()),
        _ => false,
    }
}

fn is_finished(resource: &str, object: &Value) -> bool {
    match resource {
        "pods" => matches!(object["status"]["phase"].as_str(), Some("Succeeded" | "Failed")),
        "jobs" => items(&object["status"]["conditions"]).any(|condition| {
            let ends = ["Complete", "Failed", "SuccessCriteriaMet", "FailureTarget"];
            condition["status"] == "True" && ends.iter().any(|end| condition["type"] == *end)
        }),
        _ => false,
    }
}

pub struct ObjectExport {
    pub manifests: Vec<Value>,
    pub notes: Vec<ExportNote>,
}

/// For a bound claim, `volume` is the newest state of its volume.
pub fn export_object(
    resource: &str,
    mut object: Value,
    mut volume: Option<Value>,
) -> Result<ObjectExport, HiddenObjectsError> {
    let mut notes = Vec::new();
    if object["metadata"]["ownerReferences"].is_array() {
        notes.push(ExportNote::OwnersRemoved);
    }
    match resource {
        "services/specs" => notes.extend(remove_assigned_addresses(&mut object)),
        "secrets" if object["type"] == "kubernetes.io/service-account-token" => {
            remove(&mut object, "", &["data"]);
            remove(&mut object, "/metadata/annotations", &["kubernetes.io/service-account.uid"]);
            notes.push(ExportNote::NewToken);
        }
        "pods" => {
            remove(&mut object, "/spec", &["ephemeralContainers"]);
            if !is_set_by_client(&object, "nodeName") {
                remove(&mut object, "/spec", &["nodeName"]);
            }
        }
        "jobs" => notes.push(ExportNote::Unfinished),
        _ => {}
    }
    remove_old_state(&mut object)?;
    if let Some(volume) = &mut volume {
        remove_old_state(volume)?;
    }
    if definition_name(resource).is_none() {
        remove(&mut object, "", &["status"]);
    }
    if is_too_large(&object) {
        notes.push(ExportNote::TooLarge);
    }
    if resource == "persistentvolumeclaims" && object["spec"]["volumeName"].is_string() {
        match reserve_volume(&object, volume) {
            Ok(volume) => return Ok(ObjectExport { manifests: bind(volume, object), notes }),
            Err(note) => {
                if note == ExportNote::VolumeNotRetained {
                    remove(&mut object, "/spec", &["volumeName"]);
                }
                notes.push(note);
            }
        }
    }
    Ok(ObjectExport { manifests: vec![object], notes })
}

fn remove_old_state(object: &mut Value) -> Result<(), HiddenObjectsError> {
    make_manifest(object)?;
    // The garbage collector deletes an object if no owner has the uid in its references.
    remove(object, "/metadata", &["ownerReferences"]);
    remove(object, "/metadata/annotations", &[LAST_APPLIED]);
    Ok(())
}

/// Returns the manifest that reserves the volume for the new claim.
fn reserve_volume(claim: &Value, volume: Option<Value>) -> Result<Value, ExportNote> {
    let namespace = &claim["metadata"]["namespace"];
    let name = &claim["metadata"]["name"];
    let mut volume = volume.ok_or(ExportNote::VolumeUnavailable)?;
    let holder = &volume["spec"]["claimRef"];
    let is_available = holder.is_null() || holder["namespace"] == *namespace && holder["name"] == *name;
    if !is_available {
        return Err(ExportNote::VolumeUnavailable);
    }
    if volume["spec"]["persistentVolumeReclaimPolicy"] != "Retain" {
        return Err(ExportNote::VolumeNotRetained);
    }
    remove(&mut volume, "", &["status"]);
    // The volume still exists, with the uid of the old claim.
    // `kubectl apply` removes a field only if it is null.
    volume["spec"]["claimRef"] = json!({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "namespace": namespace, "name": name,
        "uid": null, "resourceVersion": null,
    });
    Ok(volume)
}

/// Returns the volume, and the claim three times, so that the output can be applied more than once.
///
/// A second run removes the uid of the new claim from the volume. A claim with [`BIND_COMPLETED`] is then
/// `Lost`, and one without it binds again. `kubectl apply` removes only an annotation that it has set before.
/// So the second copy sets it and the third removes it. The first copy is for `kubectl create`. A volume
/// without `claimRef` would need none of this, but any other claim could take it.
fn bind(volume: Value, claim: Value) -> Vec<Value> {
    let mut bound = claim.clone();
    if let Some(Value::Object(metadata)) = bound.get_mut("metadata")
        && let Value::Object(annotations) = metadata.entry("annotations").or_insert_with(|| json!({}))
    {
        annotations.insert(BIND_COMPLETED.into(), "yes".into());
    }
    vec![volume, claim.clone(), bound, claim]
}

/// Another Service may now have these addresses.
/// An address stays if a client has chosen it, because other programs use it.
fn remove_assigned_addresses(service: &mut Value) -> Option<ExportNote> {
    let before = service["spec"].clone();
    let has_chosen_ip = is_set_by_client(service, "clusterIP") || is_set_by_client(service, "clusterIPs");
    if before["clusterIP"] != "None" && !has_chosen_ip {
        remove(service, "/spec", &["clusterIP", "clusterIPs"]);
    }
    if !is_set_by_client(service, "healthCheckNodePort") {
        remove(service, "/spec", &["healthCheckNodePort"]);
    }
    for (index, port) in items(&before["ports"]).enumerate() {
        let id = format!(r#"{{"port":{},"protocol":{}}}"#, port["port"], port["protocol"]);
        if !is_set_by_client(service, &format!("ports/k:{id}/f:nodePort")) {
            remove(service, &format!("/spec/ports/{index}"), &["nodePort"]);
        }
    }
    if service["spec"] == before { None } else { Some(ExportNote::NewAddress) }
}

/// `field` is a path below `spec` in the format of `managedFields`.
/// If the object has no such entries, each field counts as set.
fn is_set_by_client(object: &Value, field: &str) -> bool {
    let pointer = format!("/f:spec/f:{field}");
    let managers = object["metadata"]["managedFields"].as_array();
    managers.is_none_or(|managers| managers.iter().any(|entry| entry["fieldsV1"].pointer(&pointer).is_some()))
}

fn is_too_large(object: &Value) -> bool {
    let copy = object.to_string();
    // Go writes each of these characters as an escape of six bytes.
    let escapes = 5 * memchr::memchr3_iter(b'<', b'>', b'&', copy.as_bytes()).count();
    let others = object["metadata"]["annotations"].to_string();
    LAST_APPLIED.len() + copy.len() + escapes + others.len() > MAX_ANNOTATIONS_SIZE
}

#[cfg(test)]
mod tests;
