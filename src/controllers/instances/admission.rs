//! Asks the API server whether it would admit a new pod, before the operator deletes the pod that it replaces.

use k8s_openapi::api::core::v1::Pod;
use kube::{Api, api::PostParams};

use super::failure::{Denial, Failure};
use crate::k8s::deadline::call;

/// Creates `pod` in a dry run, which passes through validation, Pod Security and all admission webhooks.
pub(super) async fn check(api: &Api<Pod>, pod: &Pod) -> Result<(), Failure> {
    let params = PostParams { dry_run: true, ..PostParams::default() };
    match Box::pin(call("create a pod in a dry run", api.create(&params, pod))).await {
        // The pod to be replaced still holds the name and its share of the ResourceQuota, so neither error counts.
        Err(error) if error.is_already_exists() || Denial::of(&error) == Some(Denial::QuotaExceeded) => Ok(()),
        result => Ok(result.map(drop)?),
    }
}
