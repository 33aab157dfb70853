//! Runs the hooks for an outage for which no failover can start, and which therefore has no MysqlFailover.

use std::time::Duration;

use baton_client::render::cluster::condition;
use kube::Api;
use tokio::time::timeout;

use super::{Attempts, Hooks, job::job_may_have_expired, lock, unrecorded::event_id};
use crate::{
    core::{
        diagnose::analysis::Code,
        failover::{
            hook,
            recovery::{Cause, Phase, Recovery},
        },
        model::{hook::Event, id::Epoch},
        report::status::{AnalysisView, ClusterView},
    },
    engine::ports::Clock,
    k8s::deadline::call,
    v1alpha1::MysqlCluster,
};

/// Time after which an outage without progress counts as one that Baton does not end.
pub(super) const UNRESOLVED_AFTER: Duration = Duration::from_secs(10);

/// The analyses of a primary that takes no writes, or that clients may not reach.
const OUTAGES: [Code; 12] = [
    Code::DeadPrimary,
    Code::DeadPrimaryAndReplicas,
    Code::DeadPrimaryAndSomeReplicas,
    Code::DeadPrimaryWithoutReplicas,
    Code::DeadCoPrimary,
    Code::DeadCoPrimaryAndSomeReplicas,
    Code::StalledPrimary,
    Code::NoWritablePrimary,
    Code::LockedSemiSyncPrimary,
    Code::UnreachablePrimary,
    Code::UnreachablePrimaryWithLaggingReplicas,
    Code::UnreachableCoPrimary,
];

/// Returns the analysis of an outage that no recovery is working on.
fn outage(view: &ClusterView) -> Option<&AnalysisView> {
    let of_primary = view.analyses.iter().filter(|analysis| view.primary.as_ref() == Some(&analysis.server));
    let mut outages = of_primary.filter(|analysis| OUTAGES.iter().any(|code| code.name() == analysis.code));
    outages.next().filter(|_| view.recovering.is_none() && !view.is_standby() && view.writable.value != Some(true))
}

impl Hooks {
    /// Reports each lasting outage once. Returns when the cluster's engine stops.
    pub(crate) async fn run_outage_hooks(self) {
        let mut views = self.context.view.clone();
        let is_writable = |view: &Option<ClusterView>| view.as_ref().is_none_or(|it| it.writable.value == Some(true));
        while let Ok(epoch) = views.wait_for(|view| !is_writable(view)).await.map(|it| it.as_ref().map(|it| it.epoch)) {
            let mut reported = None;
            while timeout(UNRESOLVED_AFTER, views.wait_for(is_writable)).await.is_err() {
                let view = views.borrow().clone();
                // A recovery that has taken an epoch without replacing the primary has run the hooks itself.
                let is_unreported = |view: &ClusterView| Some(view.epoch) == epoch || view.held_back.is_some();
                if let Some(view) = view.filter(|view| reported.is_none() && is_unreported(view)) {
                    reported = Box::pin(self.report_outage(&view)).await;
                }
            }
            *lock(&self.context.attempts) = Attempts::default();
            reported.inspect(|name| self.forget(name));
            if views.has_changed().is_err() {
                return;
            }
        }
    }

    /// Starts the hooks if the view shows an outage, and returns the name of their task.
    async fn report_outage(&self, view: &ClusterView) -> Option<String> {
        let (analysis, desired) = (outage(view)?, self.desired());
        let is_read_only = analysis.code == Code::NoWritablePrimary.name();
        let is_starting = view.epoch == Epoch(0) && desired.policy.is_instance(&analysis.server);
        let hooks = hook::runs(&desired.policy.hooks, |event| match event {
            _ if is_starting || is_read_only && view.readiness.unwanted() => false,
            Event::OnFailureDetection => view.held_back.is_none(),
            Event::PostUnsuccessfulFailover => !view.readiness.unwanted(),
            _ => false,
        });
        if hooks.is_empty() {
            return None;
        }
        let cause = Cause { analysis: analysis.code.clone(), server: analysis.server.clone(), reason: String::new() };
        let reason = if is_read_only || view.readiness.ready { &analysis.message } else { &view.readiness.message };
        let recovery = Recovery {
            hooks,
            phase: Phase::Refused,
            message: format!("{}, and no failover starts: {reason}", view.writable.message),
            began_ms: Some(self.outage_start_ms().await?),
            ..self.unrecorded(cause, Event::OnFailureDetection)
        };
        let name = event_id(&recovery);
        if !job_may_have_expired(&recovery, Event::OnFailureDetection, self.context.shared.clock.wall_ms()) {
            self.follow(&name, &recovery, None);
        }
        Some(name)
    }

    /// Reads the start of the outage from the status. It is the same for every leader, and differs for the next outage.
    async fn outage_start_ms(&self) -> Option<u64> {
        let clusters = Api::<MysqlCluster>::namespaced(self.context.shared.client.clone(), &self.context.key.namespace);
        let cluster = call("read the MysqlCluster", clusters.get(&self.context.key.name)).await.ok()?;
        let writable = condition(&cluster, "Writable").filter(|it| it.status != "True")?;
        writable.last_transition_time.0.as_millisecond().try_into().ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::diagnose::analysis::code::Severity;

    #[test]
    fn every_dead_or_unreachable_primary_counts_as_an_outage() {
        let is_down = |code: &&Code| ["Dead", "Unreachable"].iter().any(|start| code.name().starts_with(start));
        for code in Code::ALL.iter().filter(is_down).filter(|code| code.row().severity == Severity::Critical) {
            assert!(OUTAGES.contains(code), "{code:?}");
        }
    }
}
