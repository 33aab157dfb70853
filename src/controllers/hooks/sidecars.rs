//! Deletes the Job of a finished hook if only a sidecar keeps it running. Kubernetes would end its pod at the hook's
//! timeout, count that as a failure, and repeat a hook that has retries.

use std::time::Duration;

use kube::Api;
use tokio::time::sleep;

use super::HookContext;
use crate::{
    k8s::{
        deadline::call,
        jobs::{Jobs, diagnostics::has_only_sidecars},
    },
    v1alpha1::{
        MysqlFailover,
        mysql_failover::status::{HookOutcome, HookStatus},
    },
};

/// Time in which the sidecar can end by itself, and the hook's result reaches the record and the other operator replicas.
const GRACE: Duration = Duration::from_secs(10);

/// Deletes the Job `name` after [`GRACE`], if the `MysqlFailover` `record` has its result by then. Without that result,
/// only the Job shows the next leader that the hook has run (I10).
///
/// The task is detached, because the hook task is dropped as soon as the record has all results.
pub(super) fn delete_later(context: &HookContext, record: &str, name: String, uid: String) {
    let Some(settings) = context.shared.jobs.as_ref().filter(|_| !record.is_empty()) else { return };
    let (client, key, record) = (&context.shared.client, context.key.clone(), record.to_owned());
    let jobs = Jobs::new(client, settings.setup.clone());
    let records = Api::<MysqlFailover>::namespaced(client.clone(), &key.namespace);
    tokio::spawn(async move {
        sleep(GRACE).await;
        let has_result = |hook: &HookStatus| {
            hook.job.as_ref() == Some(&name) && matches!(hook.outcome, HookOutcome::Succeeded | HookOutcome::Failed)
        };
        let stored = Box::pin(call("read the MysqlFailover", records.get(&record))).await;
        if stored.is_ok_and(|stored| stored.status.is_some_and(|status| status.hooks.iter().any(has_result)))
            && Box::pin(jobs.newest_pod(&key.namespace, &uid))
                .await
                .is_some_and(|pod| pod.as_ref().is_ok_and(has_only_sidecars))
            && let Err(error) = Box::pin(jobs.delete(&key.namespace, &name)).await
        {
            tracing::debug!(cluster = %key, job = name, %error, "failed to end the Job of a hook");
        }
    });
}
