//! Server-side apply under Baton's field manager. Each call sends the complete desired state of an object that Baton
//! owns, so it is idempotent.

use std::fmt::Debug;

use baton_api::v1alpha1::{FIELD_MANAGER, GROUP, VERSION};
use baton_core::model::id::ClusterKey;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::OwnerReference;
use kube::{
    Api, Resource,
    api::{Patch, PatchParams},
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;

use super::deadline::{CallError, call};

/// Applies `object`, forcing field conflicts, and returns the object as the API server stored it.
///
/// # Errors
/// [`CallError`]. After a timeout the write may still have been applied.
pub async fn apply<K>(api: &Api<K>, name: &str, what: &'static str, object: &K) -> Result<K, CallError>
where
    K: Resource + Clone + Serialize + DeserializeOwned + Debug,
{
    let params = PatchParams::apply(FIELD_MANAGER).force();
    call(what, api.patch(name, &params, &Patch::Apply(object))).await
}

/// Checks whether `found` has every field of `wanted`. The API server adds defaults.
pub fn includes(found: &Value, wanted: &Value) -> bool {
    match wanted {
        Value::Object(fields) => fields.iter().all(|(name, value)| includes(&found[name], value)),
        Value::Array(items) => items.iter().enumerate().all(|(index, item)| includes(&found[index], item)),
        value => found == value,
    }
}

/// Returns an owner reference to the `MysqlCluster`, so that Kubernetes deletes the dependent object together with it.
pub fn owned_by(key: &ClusterKey, uid: &str) -> OwnerReference {
    OwnerReference {
        api_version: format!("{GROUP}/{VERSION}"),
        kind: "MysqlCluster".to_owned(),
        name: key.name.clone(),
        uid: uid.to_owned(),
        controller: Some(true),
        block_owner_deletion: None,
    }
}
