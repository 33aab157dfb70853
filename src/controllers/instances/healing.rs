//! Ends the failover cooldown early once all instances have worked for a while. The cooldown guards against an unstable
//! network, and a complete, steady cluster shows that the network is stable. A longer cooldown would only leave the
//! cluster unprotected against the loss of a node.

use std::time::Duration;

use baton_client::records::translate::recovery_of;
use jiff::Timestamp;
use kube::ResourceExt;
use tokio::time::Instant;

use super::steps::Executor;
use crate::{
    core::instances::state::Instance,
    k8s::deadline::CallError,
    v1alpha1::{MysqlFailover, mysql_cluster::instances::names::ANNOTATION_HEALED_AT},
};

/// Time for which every instance must have worked before the cooldown ends.
const STEADY: Duration = Duration::from_secs(30);

/// The epoch, and the time since which every instance has worked in it.
#[derive(Debug, Default)]
pub(super) struct Healing(Option<(Option<i64>, Instant)>);

impl Healing {
    /// Ends the cooldown by annotating the past `MysqlFailover`s, once the cluster has been healthy for `STEADY`.
    pub(super) async fn advance(&mut self, executor: &Executor<'_>) -> Result<(), CallError> {
        let (state, epoch) = (executor.state, executor.cluster.status.epoch);
        let working = state.instances.iter().filter(|instance| Instance::works(instance)).count();
        let whole = state.spec.standalone && state.is_serving() && working >= state.spec.count;
        self.0 = whole.then(|| self.0.filter(|(before, _)| *before == epoch).unwrap_or((epoch, Instant::now())));
        if self.0.is_none_or(|(_, since)| since.elapsed() < STEADY) || !executor.shared.leads() {
            return Ok(());
        }
        let blocks = |record: &&MysqlFailover| {
            let unmarked = !record.acknowledged() && !record.annotations().contains_key(ANNOTATION_HEALED_AT);
            let past = |number: u64| i64::try_from(number).ok() <= epoch;
            unmarked
                && recovery_of(record).is_ok_and(|it| it.phase.promoted() && !it.cause.reopens() && past(it.epoch.0))
        };
        for record in executor.resources.objects.records.iter().filter(blocks) {
            executor.annotate(record, ANNOTATION_HEALED_AT, &format!("{:.0}", Timestamp::now())).await?;
        }
        Ok(())
    }
}
