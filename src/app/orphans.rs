//! What people ask of clusters that do not exist, or that cannot be served: they are told
//! so, by the leader, once it is sure.

use std::time::Duration;

use jiff::Timestamp;
use kube::Api;
use tokio::time::sleep;

use super::{
    Shared,
    feed::{self, Objects},
};
use crate::{
    api::MysqlCluster,
    core::{
        id::ClusterKey,
        operation::{Operation, Phase, Report},
        switchover::Checked,
    },
    engine::{facts::History, ports::JournalError},
    k8s::{deadline::call, operations::Operations, records::Records, switchovers::Switchovers},
};

/// A cluster and what is asked of it may be applied together and seen in either order.
const PATIENCE: Duration = Duration::from_secs(2);
/// Pause before it is tried again, and between questions whether this process leads.
const RETRY: Duration = Duration::from_secs(1);

/// Refuses what is asked of a cluster that nobody has told us of.
pub(super) async fn watch(shared: Shared, key: ClusterKey, objects: Objects) {
    let clusters = Api::<MysqlCluster>::namespaced(shared.client.clone(), &key.namespace);
    sleep(PATIENCE).await;
    loop {
        if shared.leads() {
            match call("read the MysqlCluster", clusters.get_opt(&key.name)).await {
                Ok(Some(_)) => return,
                Ok(None) => {
                    let reason = format!("there is no MysqlCluster {} in namespace {}", key.name, key.namespace);
                    // Also what is to begin later: nobody looks here again then.
                    if refuse(&shared, &key, &feed::history_at(&objects, &key, Timestamp::MAX), &reason).await {
                        return;
                    }
                }
                Err(error) => tracing::debug!("{error}"),
            }
        }
        sleep(RETRY).await;
    }
}

/// Refuses everything that is asked of a cluster. True: it is done.
pub(super) async fn refuse(shared: &Shared, key: &ClusterKey, asked_for: &History, reason: &str) -> bool {
    let journal = Records::new(&shared.client, key.clone());
    let asked = Switchovers::new(&shared.client, &key.namespace);
    let mut done = true;
    for request in &asked_for.requests {
        let refused = match request.switchover {
            Some(_) => asked.checked(request, &Checked::refused("ClusterServed", reason)).await,
            None => journal.refuse(&request.record, reason).await,
        };
        if let Err(error) = refused {
            tracing::warn!(cluster = %key, recovery = request.record, "{key}: {} is not refused yet: {error}", request.record);
            done = false;
        }
    }
    let operations = Operations::new(&shared.client, &key.namespace);
    for Operation { name, uid, .. } in asked_for.operations.iter().flatten() {
        let (name, uid) = (name.clone(), uid.clone());
        let report =
            Report { name, uid, phase: Phase::Refused, message: reason.to_owned(), steps: Vec::new(), kept: None };
        match operations.report(&report).await {
            Ok(()) | Err(JournalError::Lost(_)) => {}
            Err(error) => {
                tracing::warn!(cluster = %key, operation = report.name, "{key}: {} is not refused yet: {error}", report.name);
                done = false;
            }
        }
    }
    done
}
