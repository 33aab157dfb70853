//! Stores in the spec of a cluster without instances the five defaults that its schema cannot have.
//!
//! A schema default applies whatever else the spec says, also to stored objects, and cannot be told from a value that a
//! user set. It would therefore replace the different defaults of instances. The operator writes these values instead,
//! and makes them look like schema defaults: no field manager owns them, so that a later server-side apply of another
//! value has no conflict.
//!
//! An annotation lists the fields that the operator wrote. It removes them when `instances` is added. That changes no
//! behavior, because the defaults of instances apply only once the existing servers are removed from the spec.

use std::collections::BTreeSet;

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

/// Section, field and default for existing servers.
const DEFAULTS: [(&str, &str, &str); 5] = [
    ("durability", "mode", "AsFound"),
    ("detection", "tier", "Standard"),
    ("detection", "replicationSettings", "Report"),
    ("failover", "readOnlyPrimary", "DetectOnly"),
    ("failover", "rebuild", "Never"),
];
/// Annotation with the fields that the operator has written, separated by commas.
const ANNOTATION: &str = "mysql.baton.dev/defaulted";
/// Annotation in which client-side apply stores the user's manifest.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";
/// Field manager of the write. The next write removes its entry from `managedFields`.
const MANAGER: &str = "baton-defaults";
/// Maximum number of patches per call. Two are needed if none has a conflict.
const PATCHES_MAX: usize = 6;

/// Brings the stored defaults up to date, and leaves the newest version of the cluster in `object`.
///
/// # Errors
/// [`CallError`] if a retry may succeed. A refusal is only logged, because the cluster works without stored defaults.
pub(super) async fn store(
    api: &Api<StoredCluster>,
    key: &ClusterKey,
    object: &mut StoredCluster,
) -> Result<(), CallError> {
    let params = PatchParams { field_manager: Some(MANAGER.to_owned()), ..PatchParams::default() };
    let mut result = Ok(());
    for _ in 0..PATCHES_MAX {
        let Some(patch) = next_patch(object) else { return Ok(()) };
        match call("store the defaults in the MysqlCluster", api.patch(&key.name, &params, &patch)).await {
            Ok(patched) => (*object, result) = (patched, Ok(())),
            Err(error) if error.is_conflict() => {
                (*object, result) = (call("read the MysqlCluster", api.get(&key.name)).await?, Err(error));
            }
            Err(error) if error.is_refusal() && !error.is_not_found() => {
                tracing::warn!(cluster = %key, %error, "failed to store the defaults in the spec; see status.effective");
                return Ok(());
            }
            Err(error) => return Err(error),
        }
    }
    result
}

/// Returns the patch that is due. It applies only to this version of the cluster.
fn next_patch(object: &StoredCluster) -> Option<Patch<Value>> {
    let Some(mut patch) = patch(&object.metadata, &object.spec) else {
        return serde_json::from_value(disown(&object.metadata)?).ok().map(Patch::Json);
    };
    patch["metadata"]["resourceVersion"] = json!(object.metadata.resource_version);
    Some(Patch::Merge(patch))
}

/// Returns the merge patch that adds the missing defaults to a cluster, or removes them from one with instances.
#[must_use]
pub fn patch(metadata: &ObjectMeta, spec: &Value) -> Option<Value> {
    let listed = annotation(metadata, ANNOTATION).into_iter().flat_map(|text| text.split(','));
    let mut written: BTreeSet<String> = listed.map(str::to_owned).collect();
    let has_instances = !spec["instances"].is_null();
    let mut changes = json!({});
    for (section, field, default) in DEFAULTS {
        let (name, value) = (format!("{section}.{field}"), &spec[section][field]);
        if !has_instances && value.is_null() {
            changes[section][field] = json!(default);
            written.insert(name);
        } else if has_instances && written.contains(&name) && value == default {
            let keep = is_set_by_user(metadata, section, field) || section == "durability" && requires_mode(spec);
            if !keep {
                changes[section][field] = Value::Null;
            }
        }
    }
    let due = if has_instances { !written.is_empty() } else { changes != json!({}) };
    let list = (!has_instances).then(|| Vec::from_iter(written).join(","));
    due.then(|| json!({ "metadata": { "annotations": { ANNOTATION: list } }, "spec": changes }))
}

/// Checks whether the stored defaults are the only change to the spec since the cluster was created.
pub(super) fn is_only_change(metadata: &ObjectMeta) -> bool {
    metadata.generation == Some(2) && annotation(metadata, ANNOTATION).is_some()
}

fn annotation<'a>(metadata: &'a ObjectMeta, key: &str) -> Option<&'a str> {
    metadata.annotations.as_ref()?.get(key).map(String::as_str)
}

/// Checks whether a user has since set a field explicitly. Setting it to the value that it has leaves a trace only with
/// `apply`.
fn is_set_by_user(metadata: &ObjectMeta, section: &str, field: &str) -> bool {
    let others = metadata.managed_fields.iter().flatten().filter(|entry| entry.manager.as_deref() != Some(MANAGER));
    let mut owned = others.filter_map(|entry| entry.fields_v1.as_ref());
    let manifest = || serde_json::from_str::<Value>(annotation(metadata, LAST_APPLIED)?).ok();
    owned.any(|fields| fields.0.pointer(&format!("/f:spec/f:{section}/f:{field}")).is_some())
        || manifest().is_some_and(|manifest| !manifest["spec"][section][field].is_null())
}

/// Checks whether the schema refuses the spec without `durability.mode`, as it does for two instances alone.
fn requires_mode(spec: &Value) -> bool {
    spec["instances"]["count"] == 2 && spec["servers"].is_null() && spec["podSelector"].is_null()
}

/// Returns the JSON patch that removes [`MANAGER`] from `managedFields`, if it is there. The other entries are known
/// only in part, so the patch must not contain them.
fn disown(metadata: &ObjectMeta) -> Option<Value> {
    let entries = metadata.managed_fields.as_ref()?;
    let index = entries.iter().position(|entry| entry.manager.as_deref() == Some(MANAGER))?;
    let path = format!("/metadata/managedFields/{index}");
    // The API server ignores an empty list, and clears the field for a list with one empty entry.
    let removal = match entries.len() {
        1 => json!({ "op": "replace", "path": path, "value": {} }),
        _ => json!({ "op": "remove", "path": path }),
    };
    Some(json!([{ "op": "replace", "path": "/metadata/resourceVersion", "value": metadata.resource_version }, removal]))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Applies the operator's patch, and checks that no further one is due.
    fn patched(mut object: Value) -> Value {
        let next =
            |object: &Value| patch(&serde_json::from_value(object["metadata"].clone()).unwrap(), &object["spec"]);
        if let Some(patch) = next(&object) {
            json_patch::merge(&mut object, &patch);
        }
        assert_eq!(next(&object), None);
        object
    }

    fn values(object: &Value) -> Value {
        DEFAULTS.iter().map(|(section, field, _)| object["spec"][section][field].clone()).collect()
    }

    fn existing() -> Value {
        patched(
            json!({ "metadata": {}, "spec": { "servers": [{ "host": "db" }], "failover": { "rebuild": "Never" } } }),
        )
    }

    #[test]
    fn new_cluster_still_counts_as_managed_after_its_defaults_are_stored() {
        let managed = |generation| {
            let mut object = existing();
            let ready = json!({ "type": "Ready", "status": "True", "reason": "Healthy", "message": "",
                "lastTransitionTime": "2026-01-01T00:00:00Z" });
            object["metadata"]["generation"] = json!(generation);
            object["status"] = json!({ "observedGeneration": 1, "conditions": [ready] });
            super::super::status::is_managed(&serde_json::from_value(object).unwrap())
        };
        assert_eq!([managed(2), managed(3)], [Some(true), None]);
    }

    #[test]
    fn cluster_with_instances_is_not_changed() {
        for spec in [json!({ "instances": {} }), json!({ "instances": {}, "detection": { "tier": "Standard" } })] {
            assert_eq!(patch(&ObjectMeta::default(), &spec), None);
        }
    }

    #[test]
    fn only_the_written_defaults_are_removed_when_instances_are_added() {
        let mut object = existing();
        assert_eq!(values(&object), json!(["AsFound", "Standard", "Report", "DetectOnly", "Never"]));
        (object["spec"]["instances"], object["spec"]["detection"]["tier"]) = (json!({ "count": 2 }), json!("Relaxed"));
        let object = patched(object);
        assert_eq!(values(&object), json!([null, "Relaxed", null, null, "Never"]));
        assert_eq!(object["metadata"]["annotations"], json!({}));
    }

    #[test]
    fn default_that_a_user_has_applied_since_is_kept() {
        let mut object = existing();
        object["spec"]["instances"] = json!({});
        object["metadata"]["annotations"][LAST_APPLIED] = json!(r#"{"spec":{"durability":{"mode":"AsFound"}}}"#);
        let owns = |manager, field: &str| json!({ "manager": manager, "fieldsV1": { "f:spec": { "f:detection": { field: {} } } } });
        object["metadata"]["managedFields"] = json!([owns("helm", "f:tier"), owns(MANAGER, "f:replicationSettings")]);
        assert_eq!(values(&patched(object)), json!(["AsFound", "Standard", null, null, "Never"]));
    }

    #[test]
    fn two_instances_alone_keep_the_durability_mode_that_they_require() {
        let mut object = existing();
        json_patch::merge(&mut object["spec"], &json!({ "servers": null, "instances": { "count": 2 } }));
        assert_eq!(values(&patched(object)), json!(["AsFound", null, null, null, "Never"]));
    }
}
