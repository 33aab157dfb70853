//! Asks the API server whether it would admit a pod, before a running pod depends on that.

use k8s_openapi::api::core::v1::Pod;
use kube::{Api, api::PostParams};

use super::steps::Failure;
use crate::k8s::deadline::call;

/// Creates `pod` in a dry run, which passes through validation, Pod Security and all admission webhooks.
pub(super) async fn check(api: &Api<Pod>, pod: &Pod) -> Result<(), Failure> {
    let params = PostParams { dry_run: true, ..PostParams::default() };
    match Box::pin(call("create a pod in a dry run", api.create(&params, pod))).await {
        // The pod to be replaced still has the name, and its share of a quota.
        Err(error) if error.is_already_exists() || error.to_string().contains("exceeded quota") => Ok(()),
        result => Ok(result.map(drop)?),
    }
}
