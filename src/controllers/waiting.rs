//! Waiting Jobs: Jobs that run before they have work, so that no pod has to start during an outage. See ADR 17.
//!
//! A *pool* is the set of equal waiting Jobs in one namespace. Every operator replica that needs a pool keeps it filled,
//! and sends its Jobs a heartbeat. A Job without heartbeats ends by itself, and any pool deletes one that a sidecar keeps
//! running.

pub(crate) mod pod;
mod pool;
pub(crate) mod protocol;

use std::{sync::Arc, time::Duration};

use futures::{StreamExt, stream::FuturesUnordered};
use k8s_openapi::api::core::v1::PodTemplateSpec;
use kube::Client;
use reqwest::Method;
use serde::{Serialize, de::DeserializeOwned};

use self::protocol::{Heartbeat, Status};
use super::{
    control::ControlClient,
    model::digest,
    tasks::{Published, SharedTasks},
};
use crate::k8s::{deadline::extended, jobs::pod::Setup};

/// Timeout of a request to a waiting Job, on a machine that is not overloaded.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// A pool, which is kept filled as long as this handle exists.
pub(crate) type Pool = Arc<Published<PoolState>>;

/// The observed state of a pool.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct PoolState {
    /// The Jobs that answered the last heartbeat. Those that are about to be replaced come last.
    pub(crate) ready: Vec<Arc<WaitingJob>>,
    /// The reason why no Job is ready, unless they are only starting.
    pub(crate) problem: Option<String>,
    /// Whether that reason keeps any such pod from starting, such as a taint or a missing image.
    pub(crate) blocks_pods: bool,
}

/// The description of a pool.
pub(crate) struct PoolSpec<'a> {
    pub(crate) namespace: &'a str,
    /// The readable start of the Jobs' names.
    pub(crate) name: &'a str,
    pub(crate) pod: PodTemplateSpec,
}

impl SharedTasks<PoolState> {
    /// Returns the pool for `spec`, or `None` if waiting Jobs are disabled.
    pub(crate) fn pool(&self, client: &Client, setup: &Setup, spec: PoolSpec<'_>) -> Option<Pool> {
        let size = Some(setup.waiting()).filter(|size| *size > 0)?;
        let id = format!("{}-{}", spec.name, digest(&serde_json::json!([protocol::VERSION, size, spec.pod])));
        let key = format!("{}/{id}", spec.namespace);
        Some(self.get(key, |state| pool::Controller::new(client, setup, spec, id).run(state)))
    }
}

impl Published<PoolState> {
    pub(crate) fn state(&self) -> PoolState {
        self.latest.borrow().clone().unwrap_or_default()
    }

    /// Returns the Job that answers first now. The outage may have taken another one with it.
    pub(crate) async fn fastest(&self) -> Option<(Arc<WaitingJob>, Status)> {
        let ask = |job: Arc<WaitingJob>| async move { (job.heartbeat(false).await, job) };
        let mut answers: FuturesUnordered<_> = self.state().ready.into_iter().map(ask).collect();
        loop {
            if let (Ok(status @ Status { closing: false, .. }), job) = answers.next().await? {
                return Some((job, status));
            }
        }
    }
}

/// The client of one waiting Job.
#[derive(derive_more::Debug)]
pub(crate) struct WaitingJob {
    pub(crate) name: String,
    #[debug(skip)]
    client: ControlClient,
}

impl PartialEq for WaitingJob {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl WaitingJob {
    pub(crate) async fn heartbeat(&self, retire: bool) -> Result<Status, String> {
        self.post(protocol::HEARTBEAT, &Heartbeat { retire }).await
    }

    pub(crate) async fn post<T: DeserializeOwned>(&self, path: &str, body: &impl Serialize) -> Result<T, String> {
        let body = serde_json::to_string(body).map_err(|error| error.to_string())?;
        let send = || self.client.request(Method::POST, path, body.clone(), extended(REQUEST_TIMEOUT));
        let sent = tokio::time::Instant::now();
        let result = match send().await {
            // The Job may just have closed a kept connection. Every request can be repeated.
            Err(_) if sent.elapsed() < REQUEST_TIMEOUT => send().await,
            result => result,
        };
        result.map_err(|error| format!("the request to the waiting Job {} failed: {error}", self.name))
    }
}
