//! Migrates the spec of a cluster in which an earlier release stored its defaults, so that today's defaults apply.
//!
//! An annotation lists the fields that the operator wrote. The API server added `failover.intermediate`. A value stays if
//! a user has changed it, or has applied a manifest that sets it.

use kube::{
    Api,
    api::{Patch, PatchParams},
    core::ObjectMeta,
};
use serde_json::{Value, json};

use crate::{
    core::model::id::ClusterKey,
    k8s::{
        deadline::{CallError, call},
        stored_cluster::StoredCluster,
    },
};

/// Section, field and value of each stored default.
const STORED: [(&str, &str, &str); 6] = [
    ("durability", "mode", "AsFound"),
    ("detection", "tier", "Standard"),
    ("detection", "replicationSettings", "Report"),
    ("failover", "readOnlyPrimary", "DetectOnly"),
    ("failover", "rebuild", "Never"),
    ("failover", "intermediate", "Automatic"),
];
/// Annotation with the fields that the operator has written, separated by commas.
const ANNOTATION: &str = "mysql.baton.dev/defaulted";
/// Annotation in which client-side apply stores the user's manifest.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// Removes the stored defaults, and leaves the newest version of the cluster in `object`.
///
/// # Errors
/// [`CallError`].
pub(super) async fn remove(
    api: &Api<StoredCluster>,
    key: &ClusterKey,
    object: &mut StoredCluster,
) -> Result<(), CallError> {
    let Some(patch) = patch(&object.metadata, &object.spec) else { return Ok(()) };
    let (params, patch) = (PatchParams::default(), Patch::Merge(patch));
    *object = call("remove the stored defaults from the MysqlCluster", api.patch(&key.name, &params, &patch)).await?;
    Ok(())
}

/// Returns the merge patch that removes the stored defaults from this version of the cluster, if it has any.
fn patch(metadata: &ObjectMeta, spec: &Value) -> Option<Value> {
    let written = annotation(metadata, ANNOTATION)?;
    let mut changes = json!({});
    for (section, field, stored) in STORED {
        let is_from_schema = field == "intermediate";
        let is_written = is_from_schema || written.split(',').any(|name| name == format!("{section}.{field}"));
        if is_written && spec[section][field] == stored && !is_set_by_user(metadata, (section, field), is_from_schema) {
            changes[section][field] = Value::Null;
        }
    }
    let metadata = json!({ "resourceVersion": metadata.resource_version, "annotations": { ANNOTATION: null } });
    Some(json!({ "metadata": metadata, "spec": changes }))
}

fn annotation<'a>(metadata: &'a ObjectMeta, key: &str) -> Option<&'a str> {
    metadata.annotations.as_ref()?.get(key).map(String::as_str)
}

/// Checks whether a user has set a field explicitly. The creator of an object also owns the defaults of its schema, unless
/// it used server-side apply.
fn is_set_by_user(metadata: &ObjectMeta, (section, field): (&str, &str), is_from_schema: bool) -> bool {
    let users = metadata.managed_fields.iter().flatten().filter(|entry| {
        entry.manager.as_deref() != Some("baton-defaults")
            && (!is_from_schema || entry.operation.as_deref() == Some("Apply"))
    });
    let mut owned = users.filter_map(|entry| entry.fields_v1.as_ref());
    let manifest = || serde_json::from_str::<Value>(annotation(metadata, LAST_APPLIED)?).ok();
    owned.any(|fields| fields.0.pointer(&format!("/f:spec/f:{section}/f:{field}")).is_some())
        || manifest().is_some_and(|manifest| !manifest["spec"][section][field].is_null())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn removed(metadata: Value, tier: &str) -> Option<Value> {
        let spec = json!({
            "durability": { "mode": "AsFound" },
            "detection": { "tier": tier, "replicationSettings": "Report" },
            "failover": { "readOnlyPrimary": "DetectOnly", "rebuild": "Never", "intermediate": "Automatic" },
        });
        patch(&serde_json::from_value(metadata).unwrap(), &spec).map(|patch| patch["spec"].clone())
    }

    #[test]
    fn only_unchanged_values_that_a_release_wrote_are_removed() {
        let annotations = json!({ ANNOTATION: "detection.tier,durability.mode,failover.readOnlyPrimary" });
        let expected =
            json!({ "durability": { "mode": null }, "failover": { "readOnlyPrimary": null, "intermediate": null } });
        assert_eq!(removed(json!({ "annotations": annotations }), "Fast"), Some(expected));
        assert_eq!(removed(json!({}), "Standard"), None);
    }

    #[test]
    fn value_that_a_user_has_applied_stays() {
        let owner = |operation| {
            let fields =
                json!({ "f:spec": { "f:durability": { "f:mode": {} }, "f:failover": { "f:intermediate": {} } } });
            let entry = json!({ "manager": "kubectl", "operation": operation, "fieldsV1": fields });
            json!({ "annotations": { ANNOTATION: "durability.mode" }, "managedFields": [entry] })
        };
        assert_eq!(removed(owner("Apply"), "Standard"), Some(json!({})));
        assert_eq!(removed(owner("Update"), "Standard"), Some(json!({ "failover": { "intermediate": null } })));
        let manifest =
            json!({ "spec": { "durability": { "mode": "AsFound" }, "failover": { "intermediate": "Automatic" } } });
        let annotations = json!({ ANNOTATION: "durability.mode", LAST_APPLIED: manifest.to_string() });
        assert_eq!(removed(json!({ "annotations": annotations }), "Standard"), Some(json!({})));
    }
}
