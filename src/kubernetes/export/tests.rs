use super::*;

#[test]
fn only_keys_of_the_namespace_match() {
    for (path, namespace, resource) in [
        ("pods/shop/web", "shop", Some("pods")),
        ("pods/shop2/web", "shop", None),
        ("pods/myshop/web", "shop", None),
        ("clusterroles/shop", "shop", None),
        ("services/specs/specs/web", "specs", Some("services/specs")),
        ("services/specs/shop/web", "specs", None),
        ("example.com/widgets/widgets/web", "widgets", Some("example.com/widgets")),
        ("example.com/gadgets/web", "gadgets", None),
        ("tenant/pods/shop/web", "shop", None),
    ] {
        let expected = resource.map(|resource| (resource, "web"));
        assert_eq!(split_namespaced_key(path.as_bytes(), namespace), expected, "{path} in {namespace}");
    }
}

#[test]
fn owner_leaves_out_only_what_it_can_make_again() {
    for (resource, kind, controller, is_left_out) in [
        ("configmaps", "Widget", true, true),
        ("configmaps", "Widget", false, false),
        ("secrets", "Widget", true, false),
        ("persistentvolumeclaims", "Widget", true, false),
        ("persistentvolumeclaims", "Pod", true, true),
        ("pods", "Widget", false, true),
    ] {
        let object = json!({"metadata": {"ownerReferences": [{"kind": kind, "controller": controller}]}});
        assert_eq!(
            reason_to_leave_out(resource, &object, None).is_some(),
            is_left_out,
            "{resource} of {kind}"
        );
    }
}

#[test]
fn default_account_stays_if_it_has_settings() {
    let account = json!({"metadata": {"name": "default"}, "imagePullSecrets": [{"name": "registry"}]});
    assert_eq!(reason_to_leave_out("serviceaccounts", &account, None), None);
}

#[test]
fn object_that_was_being_deleted_is_left_out() {
    let object = json!({"metadata": {"deletionTimestamp": "2026-01-02T03:04:05Z"}});
    assert_eq!(reason_to_leave_out("configmaps", &object, None), Some(ExportNote::BeingDeleted));
}

#[test]
fn pod_keeps_only_a_node_that_its_client_chose() {
    for (fields, spec) in [(json!({}), json!({})), (json!({"f:nodeName": {}}), json!({"nodeName": "a"}))] {
        let pod = json!({
            "metadata": {"managedFields": [{"fieldsV1": {"f:spec": fields}}]},
            "spec": {"nodeName": "a", "ephemeralContainers": [{}]},
        });
        assert_eq!(export_object("pods", pod, None).unwrap().manifests[0]["spec"], spec);
    }
}

#[test]
fn volume_of_another_claim_is_not_taken() {
    let claim = json!({"metadata": {"namespace": "shop", "name": "data"}, "spec": {"volumeName": "a"}});
    let holder = json!({"namespace": "other", "name": "data"});
    let volume = json!({"spec": {"persistentVolumeReclaimPolicy": "Retain", "claimRef": holder}});
    let export = export_object("persistentvolumeclaims", claim.clone(), Some(volume)).unwrap();
    assert_eq!((export.manifests, export.notes), (vec![claim], vec![ExportNote::VolumeUnavailable]));
}

#[test]
fn size_for_kubectl_apply_counts_the_escapes_of_go() {
    let is_too_large = |text: String| is_too_large(&json!({"data": {"page": text}}));
    assert!(!is_too_large("a".repeat(260_000)));
    assert!(is_too_large("a".repeat(263_000)) && is_too_large("<".repeat(44_000)));
}
