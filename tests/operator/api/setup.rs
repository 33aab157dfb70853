//! Connects to the test's Kubernetes cluster and installs the CRDs.

use baton::api::crds;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube::{
    Api, Client, Config, ResourceExt,
    api::{Patch, PatchParams},
    config::{KubeConfigOptions, Kubeconfig},
    runtime::{conditions::is_crd_established, wait::await_condition},
};
use std::time::Duration;

/// Returns a client for the cluster in `KUBECONFIG`. Never falls back to the default kubeconfig or the in-cluster
/// configuration.
pub async fn client() -> Client {
    let path = std::env::var("KUBECONFIG").expect(
        "KUBECONFIG is not set: start a control plane with `dev/kubernetes/up.sh --control-plane` and run \
         `dev/kubernetes/enter.sh cargo test --test operator api::`",
    );
    let kubeconfig = Kubeconfig::read_from(&path).unwrap_or_else(|error| panic!("{path}: {error}"));
    let config = Config::from_custom_kubeconfig(kubeconfig, &KubeConfigOptions::default()).await.unwrap();
    Client::try_from(config).unwrap()
}

/// Installs the custom resource definitions of this version and waits until they are served.
pub async fn with_resources() -> Client {
    let client = client().await;
    let api = Api::<CustomResourceDefinition>::all(client.clone());
    let mut newest = None;
    for crd in crds::definitions().unwrap() {
        let name = crd.name_any();
        let apply = PatchParams::apply("baton-test").force();
        api.patch(&name, &apply, &Patch::Apply(&crd)).await.unwrap();
        let established = await_condition(api.clone(), &name, is_crd_established());
        let crd = tokio::time::timeout(Duration::from_secs(120), established).await.expect("established within 120 s");
        let conditions = crd.unwrap().unwrap().status.unwrap().conditions.unwrap();
        newest = newest.max(conditions.into_iter().filter_map(|it| it.last_transition_time).map(|time| time.0).max());
    }
    // The API server delays each creation by 2 s during the first 5 s of a definition.
    let age = jiff::Timestamp::now().duration_since(newest.unwrap()).unsigned_abs();
    tokio::time::sleep(Duration::from_secs(5).saturating_sub(age)).await;
    client
}
