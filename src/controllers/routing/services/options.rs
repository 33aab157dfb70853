//! Applies the user's type, labels and annotations to a Service. They have their own field manager and their own task, so
//! a value that Kubernetes refuses cannot affect routing.

use k8s_openapi::api::core::v1::Service;
use kube::{
    Api, ResourceExt,
    api::{Patch, PatchParams},
};
use serde_json::{Value, json};

use crate::{
    controllers::model::digest,
    k8s::{
        apply::includes,
        deadline::{CallError, call},
    },
    v1alpha1::mysql_cluster::routing::ServiceOptions,
};

const FIELD_MANAGER: &str = "baton-service-options";
/// Annotation with a hash of the applied options, which shows that one has been removed from the spec.
const ANNOTATION_HASH: &str = "mysql.baton.dev/service-options";

/// Makes the Service `name` have exactly these options, once the cluster with this `uid` has created it. Returns whether it
/// changed.
pub(crate) async fn apply(
    api: &Api<Service>,
    uid: &str,
    name: &str,
    options: &ServiceOptions,
) -> Result<bool, CallError> {
    let found = call("read the Service", api.get_opt(name)).await?;
    let Some(found) = found.filter(|found| found.owner_references().iter().any(|owner| owner.uid == uid)) else {
        return Ok(false);
    };
    // The UID keeps the request from creating a Service.
    let metadata = json!({ "name": name, "uid": found.uid() });
    let mut wanted = json!({ "apiVersion": "v1", "kind": "Service", "metadata": metadata });
    let hash = (*options != ServiceOptions::default()).then(|| digest(&json!(options)));
    if let (Some(hash), Value::Object(mut spec)) = (&hash, json!(options)) {
        for field in ["labels", "annotations"] {
            wanted["metadata"][field] = spec.remove(field).unwrap_or_else(|| json!({}));
        }
        wanted["metadata"]["annotations"][ANNOTATION_HASH] = json!(hash);
        wanted["spec"] = spec.into();
    }
    if found.annotations().get(ANNOTATION_HASH) == hash.as_ref() && includes(&json!(found), &wanted) {
        return Ok(false);
    }
    let params = PatchParams::apply(FIELD_MANAGER).force();
    call("apply the options of the Service", api.patch(name, &params, &Patch::Apply(wanted))).await.map(|_| true)
}
