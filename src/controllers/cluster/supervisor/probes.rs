//! Forwards probe results to the engine. Counts every probe in the metrics, and logs once when a server stops or
//! resumes responding.

use std::{collections::BTreeMap, sync::Arc};

use tokio::sync::mpsc;

use crate::{
    core::model::{
        id::{ClusterKey, ServerAddr},
        observation::{FailureKind, ProbeResult},
        time::Mono,
    },
    telemetry::{
        event::{
            Event,
            probe::{ProbeFailed, Probed, ServerBack},
        },
        metrics::Metrics,
    },
};

/// Forwards probe results until either channel is closed.
pub(super) async fn relay(
    key: ClusterKey,
    metrics: Arc<Metrics>,
    mut from: mpsc::Receiver<(ServerAddr, ProbeResult)>,
    to: mpsc::Sender<(ServerAddr, ProbeResult)>,
) {
    let mut failing = BTreeMap::new();
    while let Some((addr, result)) = from.recv().await {
        report(&key, &metrics, &mut failing, &addr, &result);
        if to.send((addr, result)).await.is_err() {
            return;
        }
    }
}

/// Unresponsive servers, each with the kind of its latest failure and the time of its first.
type Failing = BTreeMap<ServerAddr, (FailureKind, Mono)>;

fn report(cluster: &ClusterKey, metrics: &Metrics, failing: &mut Failing, server: &ServerAddr, result: &ProbeResult) {
    match result {
        Ok(observation) => {
            Probed { cluster, server, took_ms: observation.took_ms }.emit(metrics);
            if let Some((_, since)) = failing.remove(server) {
                ServerBack { cluster, server, down_ms: observation.at.since_ms(since) }.emit(metrics);
            }
        }
        Err(failure) => {
            let known = failing.get(server).copied();
            ProbeFailed { cluster, server, failure, before: known.map(|(kind, _)| kind) }.emit(metrics);
            failing.insert(server.clone(), (failure.kind, known.map_or(failure.at, |(_, since)| since)));
        }
    }
}
