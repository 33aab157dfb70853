//! The work on running servers that follows the steps of a plan: role labels, repairs, accounts and binary logs.

use std::{collections::BTreeSet, time::Duration};

use jiff::Timestamp;
use tokio::time::Instant;

use super::{
    accounts::Generated, binary_logs, engine_view::EngineView, failure::Failure, healing::Healing, repairs::Repairs,
    restore, rewind, role_labels, steps::Executor,
};
use crate::{
    core::instances::{
        protocol::{self, Accounts, Report},
        state::{Instance, Membership, State},
    },
    k8s::deadline::CallError,
};

/// Interval at which old binary logs are purged.
const PURGE_INTERVAL: Duration = Duration::from_secs(600);
/// Interval at which binary logs are purged while a volume is nearly full.
const URGENT_PURGE_INTERVAL: Duration = Duration::from_secs(5);
/// Interval at which a running restore gets the current credentials.
const RENEWAL: Duration = Duration::from_secs(5);

/// The state of the upkeep between reconciliations.
pub(super) struct Upkeep {
    /// The API server's 403 error for the pods' role labels. It is only a warning in the status.
    pub(super) label_refusal: Option<String>,
    repairs: Repairs,
    healing: Healing,
    renewed_at: Instant,
    purged_at: Instant,
    ages: binary_logs::Ages,
}

impl Upkeep {
    pub(super) fn new() -> Self {
        Self {
            label_refusal: None,
            repairs: Repairs::default(),
            healing: Healing::default(),
            renewed_at: Instant::now(),
            purged_at: Instant::now(),
            ages: binary_logs::Ages::new(),
        }
    }

    /// Labels the pods, starts repairs, purges binary logs and updates the accounts. If one of these fails, the others
    /// still run.
    pub(super) async fn run(
        &mut self,
        executor: &Executor<'_>,
        view: Option<&EngineView>,
        accounts: Option<&mut Generated>,
    ) -> Result<(), Failure> {
        if let Err(error) = Box::pin(rewind::record_all(executor)).await {
            tracing::debug!(%error, "failed to record a rewind");
        }
        let labeled = role_labels::update(executor).await;
        self.label_refusal = labeled.err().filter(CallError::is_forbidden).map(|error| error.to_string());
        self.repairs.publish(executor);
        if let Err(error) = Box::pin(self.healing.advance(executor)).await {
            tracing::debug!(%error, "failed to end the failover cooldown");
        }
        if self.renewed_at.elapsed() >= RENEWAL {
            self.renewed_at = Instant::now();
            if let Err(error) = Box::pin(restore::renew(executor)).await {
                tracing::debug!(%error, "failed to renew the credentials of the restore");
            }
        }
        // Repairs also run during a recovery, which may be waiting for a server on which Baton cannot log in.
        Box::pin(self.repairs.request(executor, rewind::is_allowed(executor, view))).await;
        if executor.state.spec.paused || view.is_some_and(EngineView::is_recovering) {
            return Ok(());
        }
        let purged = match view {
            Some(view) => self.purge(executor, view).await,
            None => Ok(()),
        };
        match accounts {
            Some(accounts) => update_accounts(executor, view, accounts).await.and(purged),
            None => purged,
        }
    }

    /// Purges the binary logs that the servers no longer need, if a purge is due.
    async fn purge(&mut self, executor: &Executor<'_>, view: &EngineView) -> Result<(), Failure> {
        let (state, cluster) = (executor.state, executor.cluster);
        let urgent = state.instances.iter().any(|instance| binary_logs::is_urgent(binary_logs::volume(instance)));
        let interval = if urgent { URGENT_PURGE_INTERVAL } else { PURGE_INTERVAL };
        // While a full volume gives up logs step by step, each reconciliation takes a step.
        if self.ages.is_empty() && self.purged_at.elapsed() < interval {
            return Ok(());
        }
        self.purged_at = Instant::now();
        let archived = cluster.object.spec.backup.as_ref().map(|_| executor.shared.registry.archived(&cluster.key));
        let needs = binary_logs::Needs {
            state,
            snapshot: &view.state.snapshot,
            rebuilding: &view.state.policy.rebuilding,
            archived: archived.as_ref(),
            keep_s: cluster.spec.keep_binary_logs.map_or(binary_logs::KEEP_S, |keep| keep.as_ms() / 1000),
        };
        for (number, request) in needs.requests(&mut self.ages) {
            executor.send(number, protocol::PURGE, &request).await?;
        }
        Ok(())
    }
}

/// Returns the only writable member and its manager's report. This works without the engine, which cannot log in while
/// Baton's accounts are missing.
pub(super) fn writable(state: &State) -> Option<(&Instance, &Report)> {
    let members = state.instances.iter().filter(|instance| instance.record.membership == Membership::Member);
    let mut writable =
        members.filter_map(|instance| Some((instance, instance.report.as_ref().filter(|it| it.writable)?)));
    let only = writable.next().filter(|_| writable.next().is_none())?;
    (state.primary().is_none() || only.0.is_primary()).then_some(only)
}

/// Makes the accounts on the primary match the Secrets, and advances a rotation.
async fn update_accounts(
    executor: &Executor<'_>,
    view: Option<&EngineView>,
    generated: &mut Generated,
) -> Result<(), Failure> {
    let Some((primary, report)) = writable(executor.state) else { return Ok(()) };
    let servers = view.iter().flat_map(|view| view.state.snapshot.servers.values());
    let channels = servers.filter_map(|state| state.answering()).flat_map(|seen| &seen.channels);
    let mut in_use: BTreeSet<_> = channels.filter_map(|channel| channel.setup.user.clone()).collect();
    if executor.state.primary().is_none() {
        in_use.extend(report.accounts.keys().cloned());
    }
    let changes = generated.changes(report, &in_use, Timestamp::now());
    if changes != Accounts::default() {
        return executor.send(primary.number, protocol::ACCOUNTS, &changes).await;
    }
    // A replica that is down gets the new accounts through replication.
    let working = executor.state.instances.iter().filter(|instance| instance.works());
    let reports: Vec<_> = working.filter_map(|instance| instance.report.as_ref()).chain([report]).collect();
    generated.switch(&executor.api(), executor.cluster, &reports).await
}
