//! Writes the numbers of moved and closed connections to the record of each recovery.

use std::{collections::BTreeMap, convert::Infallible, time::Duration};

use baton_proxy::control::{Counts, Report};
use kube::Api;
use tokio::time::Instant;

use super::Proxies;
use crate::{
    core::model::id::Epoch,
    k8s::{
        deadline::{CALL, CallError},
        status,
    },
    v1alpha1::{MysqlFailover, MysqlFailoverStatus, mysql_cluster::proxy::ConnectionsStatus},
};

/// Interval at which the counts are written although connections have not left the old primary yet.
const PENDING_MAX: Duration = Duration::from_secs(10);

/// The progress of writing the counts, by epoch.
#[derive(Debug, Default)]
pub(super) struct Recorded {
    written: BTreeMap<Epoch, Counts>,
    /// The time of the last write, or else of the first update after the recovery.
    ended: BTreeMap<Epoch, Instant>,
}

fn sum(counts: &Counts) -> u64 {
    counts.moved + counts.closed.values().sum::<u64>()
}

impl Recorded {
    /// Writes the counts that have grown. The caller ensures that no recovery runs, because it would conflict with this.
    pub(super) async fn update(&mut self, proxies: &Proxies) {
        let (context, records) = (&proxies.0.context, proxies.0.records.borrow().clone());
        let contacts = proxies.0.contacts.borrow().clone();
        let reports: Vec<&Report> = contacts.values().filter_map(|contact| contact.result.as_ref().ok()).collect();
        let is_settled = contacts.values().all(|it| it.target == *proxies.0.target.borrow())
            && reports.iter().all(|it| it.pending == 0);
        self.written.retain(|epoch, _| records.contains_key(epoch));
        self.ended.retain(|epoch, _| records.contains_key(epoch));
        for (epoch, name) in records {
            let since = *self.ended.entry(epoch).or_insert_with(Instant::now);
            let (parts, mut counts) =
                (Vec::from_iter(reports.iter().filter_map(|it| it.changes.get(&epoch.0))), Counts::default());
            parts.iter().for_each(|part| counts.add(part));
            // The sum shrinks when a proxy restarts.
            let has_grown =
                !parts.is_empty() && self.written.get(&epoch).is_none_or(|written| sum(&counts) > sum(written));
            if has_grown && (is_settled || since.elapsed() >= PENDING_MAX) {
                let api = Api::namespaced(context.shared.low_priority_client.clone(), &context.key.namespace);
                match Box::pin(write(&api, &name, &counts)).await {
                    Err(error) if !error.is_not_found() => {
                        tracing::warn!(record = name, %error, "failed to record the connections of the proxy; retrying");
                    }
                    _ => drop((self.written.insert(epoch, counts), self.ended.insert(epoch, Instant::now()))),
                }
            }
        }
    }
}

async fn write(api: &Api<MysqlFailover>, name: &str, counts: &Counts) -> Result<(), CallError> {
    let connections = Some(ConnectionsStatus { moved: counts.moved, closed: counts.closed.clone() });
    let change = |record: &MysqlFailover| {
        Ok::<_, Infallible>(
            record.status.clone().map(|before| MysqlFailoverStatus { connections: connections.clone(), ..before }),
        )
    };
    Ok(status::update(api, name, CALL, change).await.map(drop)?)
}
