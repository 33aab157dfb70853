//! Migrates the spec of a cluster in which an earlier release stored its defaults, so that today's defaults apply.
//!
//! The operator wrote them and left an annotation, or the API server added them from the schema. A value stays if a user
//! may have set it.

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
/// Annotation of a cluster to which the operator has written defaults.
const ANNOTATION: &str = "mysql.baton.dev/defaulted";
/// Annotation in which client-side apply stores the user's manifest.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// Removes the stored defaults, and leaves the newest version of the cluster in `object`.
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
    let mut changes = json!({});
    for (section, field, stored) in STORED {
        if spec[section][field] == stored && !may_be_from_user(metadata, section, field) {
            changes[section][field] = Value::Null;
        }
    }
    let is_due = annotation(metadata, ANNOTATION).is_some() || changes != json!({});
    let metadata = json!({ "resourceVersion": metadata.resource_version, "annotations": { ANNOTATION: null } });
    is_due.then(|| json!({ "metadata": metadata, "spec": changes }))
}

fn annotation<'a>(metadata: &'a ObjectMeta, key: &str) -> Option<&'a str> {
    metadata.annotations.as_ref()?.get(key).map(String::as_str)
}

/// Checks whether a user may have set a field. The creator of an object also owns the defaults of its schema, unless it
/// used server-side apply. Client-side apply stores its manifest, which tells them apart.
fn may_be_from_user(metadata: &ObjectMeta, section: &str, field: &str) -> bool {
    let has_defaults = annotation(metadata, ANNOTATION).is_some();
    let manifest = annotation(metadata, LAST_APPLIED).and_then(|text| serde_json::from_str::<Value>(text).ok());
    let users = metadata.managed_fields.iter().flatten().filter(|entry| match entry.manager.as_deref() {
        Some("baton-defaults") => false,
        Some("kubectl-client-side-apply") => manifest.is_none(),
        // Its stored value makes a difference only with DetectOnly, where few would ask for it.
        _ if field == "intermediate" && has_defaults => entry.operation.as_deref() == Some("Apply"),
        _ => true,
    });
    let mut owned = users.filter_map(|entry| entry.fields_v1.as_ref());
    owned.any(|fields| fields.0.pointer(&format!("/f:spec/f:{section}/f:{field}")).is_some())
        || manifest.as_ref().is_some_and(|manifest| !manifest["spec"][section][field].is_null())
        || metadata.managed_fields.is_none() && !has_defaults
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the removals from a spec whose fields belong to `manager`.
    fn removed(manager: &str, operation: &str, annotations: &Value) -> Option<Value> {
        let spec = json!({
            "durability": { "mode": "AsFound" },
            "detection": { "tier": "Fast" },
            "failover": { "intermediate": "Automatic" },
        });
        let fields = json!({ "f:spec": { "f:durability": { "f:mode": {} }, "f:failover": { "f:intermediate": {} } } });
        let entry = json!({ "manager": manager, "operation": operation, "fieldsV1": fields });
        let metadata = json!({ "annotations": annotations, "managedFields": [entry] });
        patch(&serde_json::from_value(metadata).unwrap(), &spec).map(|patch| patch["spec"].clone())
    }

    #[test]
    fn values_of_the_operator_and_of_the_schema_are_removed() {
        let both = Some(json!({ "durability": { "mode": null }, "failover": { "intermediate": null } }));
        assert_eq!(removed("baton-defaults", "Update", &json!({ ANNOTATION: "durability.mode" })), both);
        assert_eq!(removed("kubectl-client-side-apply", "Update", &json!({ LAST_APPLIED: "{}" })), both);
    }

    #[test]
    fn value_that_a_user_may_have_set_stays() {
        let written = json!({ ANNOTATION: "durability.mode" });
        assert_eq!(removed("kubectl", "Apply", &written), Some(json!({})));
        assert_eq!(removed("helm", "Update", &written), Some(json!({ "failover": { "intermediate": null } })));
        assert_eq!(removed("kubectl-patch", "Update", &json!({})), None);
        let manifest =
            json!({ "spec": { "durability": { "mode": "AsFound" }, "failover": { "intermediate": "Automatic" } } });
        assert_eq!(removed("baton-defaults", "Update", &json!({ LAST_APPLIED: manifest.to_string() })), None);
    }
}
