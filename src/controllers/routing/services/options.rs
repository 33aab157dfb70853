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
    v1alpha1::{LABEL_CLUSTER, mysql_cluster::routing::ServiceOptions},
};

const FIELD_MANAGER: &str = "baton-service-options";
/// Annotation with a hash of the applied options, which shows that one has been removed from the spec.
const ANNOTATION_HASH: &str = "mysql.baton.dev/service-options";
/// AWS's load balancer controller reads the first annotation. The legacy provider, which gets every Service that this
/// controller has not claimed at its creation, reads only the second, and defaults to a public load balancer.
const AWS_SCHEME: &str = "service.beta.kubernetes.io/aws-load-balancer-scheme";
const AWS_INTERNAL: &str = "service.beta.kubernetes.io/aws-load-balancer-internal";

/// The effect of [`apply`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Change {
    None,
    Options,
    /// An existing Service became a load balancer without a class, which another controller than intended may provide.
    LateLoadBalancer,
}

/// Creates `service` with its options, because admission webhooks choose the load balancer's controller only then. Creates
/// nothing if there are no options or Kubernetes refuses them. The caller applies `service` afterwards. Any other error is
/// returned, because a plain Service would miss those webhooks for good.
pub(super) async fn create(api: &Api<Service>, service: &Service, options: &ServiceOptions) -> Result<(), CallError> {
    if *options == ServiceOptions::default() {
        return Ok(());
    }
    // The options replace Baton's labels. The Service thus differs until Baton's field manager has applied its part, and
    // a later change of the options cannot remove that part.
    let mut wanted = with_options(json!(service), options);
    // With another hash, `apply` runs once more, and gives up the ports.
    wanted["metadata"]["annotations"][ANNOTATION_HASH] = json!("");
    match send(api, &service.name_any(), wanted).await {
        Err(error) if error.is_refusal() => Ok(()),
        result => result,
    }
}

/// Makes the Service `name` have exactly these options, once the cluster with this `uid` has created it.
pub(crate) async fn apply(
    api: &Api<Service>,
    uid: &str,
    name: &str,
    options: &ServiceOptions,
) -> Result<Change, CallError> {
    let is_created = |found: &Service| {
        found.owner_references().iter().any(|owner| owner.uid == uid) && found.labels().contains_key(LABEL_CLUSTER)
    };
    let Some(found) = call("read the Service", api.get_opt(name)).await?.filter(is_created) else {
        return Ok(Change::None);
    };
    // The UID keeps the request from creating a Service.
    let metadata = json!({ "name": name, "uid": found.uid() });
    let wanted = with_options(json!({ "apiVersion": "v1", "kind": "Service", "metadata": metadata }), options);
    let (found, hash) = (json!(found), |it: &Value| it["metadata"]["annotations"][ANNOTATION_HASH].clone());
    if hash(&found) == hash(&wanted) && includes(&found, &wanted) {
        return Ok(Change::None);
    }
    let is_balancer = |it: &Value| it["spec"]["type"] == "LoadBalancer";
    let is_late = is_balancer(&wanted) && !is_balancer(&found) && options.load_balancer_class.is_none();
    send(api, name, wanted).await?;
    Ok(if is_late { Change::LateLoadBalancer } else { Change::Options })
}

fn with_options(mut service: Value, options: &ServiceOptions) -> Value {
    if *options == ServiceOptions::default() {
        return service;
    }
    let (fields, mut annotations) = (json!(options), options.annotations.clone());
    annotations.insert(ANNOTATION_HASH.to_owned(), digest(&fields));
    if annotations.get(AWS_SCHEME).is_some_and(|scheme| scheme == "internal") {
        annotations.entry(AWS_INTERNAL.to_owned()).or_insert_with(|| "true".to_owned());
    }
    service["metadata"]["annotations"] = json!(annotations);
    service["metadata"]["labels"] = json!(options.labels);
    for (name, value) in fields.as_object().into_iter().flatten() {
        if !["labels", "annotations"].contains(&name.as_str()) {
            service["spec"][name] = value.clone();
        }
    }
    service
}

async fn send(api: &Api<Service>, name: &str, service: Value) -> Result<(), CallError> {
    let params = PatchParams::apply(FIELD_MANAGER).force();
    call("apply the options of the Service", api.patch(name, &params, &Patch::Apply(service))).await.map(drop)
}
