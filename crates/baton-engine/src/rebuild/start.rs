//! Decides whether to rebuild a quarantined server, persists the intent, and starts the clone (design.md, "Rebuilding",
//! rules 1 to 3).

use std::{
    collections::{BTreeMap, BTreeSet},
    panic::AssertUnwindSafe,
    sync::Arc,
};

use futures::{FutureExt, future::join_all};

use super::{CloneError, Controller, EVALUATE_INTERVAL_MS, Pass, Preconditions, RebuildPort, Spec, StartedClone};
use crate::ports::JournalError;
use baton_core::{
    maintain::rebuild::{self, CloneProbe, DecisionInputs, Plan, Rebuild, Refusal},
    model::{id::ServerAddr, quarantine::Quarantined, time::Mono},
};

/// Limit for the exponential backoff between probes for a blocked rebuild. The delay starts at
/// [`EVALUATE_INTERVAL_MS`] and doubles for up to this many attempts, because each attempt opens a session on every
/// server.
const DOUBLINGS_MAX: u32 = 6;
/// Timeout for the cluster's task to observe a rebuild that was just persisted in the status, in milliseconds.
const OBSERVE_TIMEOUT_MS: u64 = 10_000;
/// Time by which the timeout of the clone's session exceeds `failover.rebuildTimeout`, in milliseconds. That timeout is for
/// a server that does not respond. A longer clone goes on without its session, as it does after a change of the leader.
const CLONE_GRACE_MS: u64 = 60_000;

/// Consecutive attempts to rebuild one server that started no rebuild.
#[derive(Clone, Copy)]
pub(super) struct Backoff {
    last: Mono,
    attempts: u32,
}

impl<P: RebuildPort> Controller<P> {
    /// Decides whether to rebuild one server, and either starts the rebuild or persists why not. Returns whether a
    /// start was attempted.
    pub(super) async fn evaluate(&mut self, pass: &Pass<P>, entry: &Quarantined, persisted: Option<&Rebuild>) -> bool {
        let approved = match self.completed_export(pass, entry) {
            Ok(_) if !self.begin_attempt(&entry.server) => return false,
            Ok(job) => self.approve(pass, entry).await.map(|plan| (plan, job)),
            Err(refusal) => Err(refusal),
        };
        match approved {
            Ok((plan, job)) => {
                self.backoffs.remove(&entry.server);
                self.begin(pass, entry, &plan, job, persisted).await;
                true
            }
            Err(refusal) => {
                if let (Refusal::Doubt(reason), Some(record)) = (&refusal, &entry.record)
                    && let Err(error) = self.ports.persist_possibly_confirmed(&entry.server, record, reason).await
                {
                    tracing::warn!(
                        server = %entry.server, %error,
                        "failed to persist that errant transactions may have been confirmed"
                    );
                }
                self.persist_refusal(&entry.server, persisted, &refusal).await;
                false
            }
        }
    }

    /// Records a new attempt to rebuild the server, unless the probe backoff for this server is still running. Returns
    /// whether it did.
    fn begin_attempt(&mut self, addr: &ServerAddr) -> bool {
        let backoff = self.backoffs.get(addr).copied();
        let delay_ms = |attempts: u32| EVALUATE_INTERVAL_MS << attempts.saturating_sub(1);
        if backoff.is_some_and(|backoff| self.elapsed_ms(backoff.last) < delay_ms(backoff.attempts)) {
            return false;
        }
        let attempts = backoff.map_or(1, |backoff| (backoff.attempts + 1).min(DOUBLINGS_MAX));
        self.backoffs.insert(addr.clone(), Backoff { last: self.ports.now(), attempts });
        true
    }

    /// Returns the name of the Job that exported the server's errant transactions, or a refusal if the status does not
    /// record that export as complete. This is checked before any server is probed.
    fn completed_export(&self, pass: &Pass<P>, entry: &Quarantined) -> Result<String, Refusal> {
        let spec = pass.spec();
        if !spec.exports {
            return Err(waits("a rebuild requires an export of the errant transactions; set spec.failover.export"));
        }
        let check = |saved| rebuild::check_eligibility(&DecisionInputs { saved, ..unprobed(spec, entry) });
        check(true)?;
        let job = self.ports.export_job(&pass.desired, entry);
        let job = job.ok_or_else(|| waits(format!("the errant transactions on {} may still grow", entry.server)))?;
        check(spec.exported.get(&entry.server) == Some(&job))?;
        Ok(job)
    }

    /// Plans the rebuild, and then checks the export Job. That is the last check before the rebuild is persisted.
    async fn approve(&self, pass: &Pass<P>, entry: &Quarantined) -> Result<Plan, Refusal> {
        let plan = self.plan(pass, entry).await?;
        self.ports.check_export(&pass.desired, entry).await.map_err(Refusal::Waits)?;
        Ok(plan)
    }

    /// Probes all servers, the primary last, and plans the rebuild of a server whose errant transactions have been
    /// exported.
    async fn plan(&self, pass: &Pass<P>, entry: &Quarantined) -> Result<Plan, Refusal> {
        let (spec, view) = (pass.spec(), &pass.view);
        let recovery = self.pending_recovery(view);
        let ackers: BTreeSet<_> = spec.semi_sync.iter().flat_map(|members| members.ackers.iter().cloned()).collect();
        let last = self.inputs.history.borrow().last.clone().filter(|last| Some(&last.record) == entry.record.as_ref());
        let inputs = DecisionInputs {
            saved: true,
            replaced: last.as_ref().and_then(|last| last.old_primary_uuid.as_deref().zip(last.promoted_set.as_ref())),
            open: recovery.as_deref(),
            primary: view.primary.as_ref().map(|addr| (addr, view.primary_accepts_clients())),
            ackers: &ackers,
            ..unprobed(spec, entry)
        };
        rebuild::check_eligibility(&inputs)?;
        let verify = self.ports.verifies_certificates();
        let servers = view.servers.iter().map(|server| &server.addr);
        let (primary, others): (Vec<_>, Vec<_>) = servers.partition(|addr| view.primary.as_ref() == Some(*addr));
        let mut probes = BTreeMap::new();
        for group in [others, primary] {
            let results = join_all(group.iter().map(|addr| self.inspect(addr, entry))).await;
            probes.extend(group.into_iter().cloned().zip(results));
        }
        rebuild::plan(&DecisionInputs {
            probe_results: &probes,
            verify,
            account: self.ports.has_replication_account(),
            ..inputs
        })
    }

    async fn inspect(&self, addr: &ServerAddr, entry: &Quarantined) -> Result<CloneProbe, String> {
        let errant = entry.extra.as_ref().filter(|_| entry.server == *addr);
        let mut session = self.ports.connect(addr).await?;
        self.ports.inspect(&mut session, errant).await
    }

    /// Persists the intent to rebuild, and then tries to start the clone.
    async fn begin(
        &mut self,
        pass: &Pass<P>,
        entry: &Quarantined,
        plan: &Plan,
        job: String,
        persisted: Option<&Rebuild>,
    ) {
        let (Some(primary), Some(record)) = (pass.view.primary.clone(), entry.record.clone()) else { return };
        let (generation, epoch) = (pass.spec().generation, pass.view.epoch);
        let preconditions = Preconditions { generation, epoch, primary, record, job, errant: plan.extra.clone() };
        let (addr, running) = (&entry.server, Rebuild::running(plan, self.ports.wall_ms()));
        match self.ports.persist(addr, persisted, Some(&running), Some(&preconditions)).await {
            Ok(()) => {}
            Err(JournalError::Lost(reason)) => return self.persist_refusal(addr, persisted, &waits(reason)).await,
            // The status write may have been applied anyway. In that case the leader that tracks the rebuild finds that
            // no clone started.
            Err(error) => {
                tracing::warn!(server = %addr, %error, "failed to persist the rebuild state");
                return;
            }
        }
        if let Err(refusal) = self.start(entry, plan, &preconditions, &running).await {
            self.persist_refusal(addr, Some(&running), &refusal).await;
        }
    }

    /// Waits until the cluster's task stops acting on the server, repeats the decision, and starts the clone.
    async fn start(
        &mut self,
        entry: &Quarantined,
        planned: &Plan,
        preconditions: &Preconditions,
        running: &Rebuild,
    ) -> Result<(), Refusal> {
        let addr = &entry.server;
        let Some(pass) = self.await_exclusion(addr).await else {
            return Err(waits(format!("the operator did not see the rebuild of {addr} in the status in time")));
        };
        if !pass.view.quarantined.contains(entry) || pass.spec().generation != preconditions.generation {
            return Err(waits(format!("the spec or the quarantine of {addr} changed before the clone started")));
        }
        let plan = self.plan(&pass, entry).await?;
        if plan.donor != planned.donor || plan.uuid != planned.uuid || plan.extra != planned.extra {
            return Err(waits(format!(
                "the donor, or the UUID or errant transactions of {addr}, changed before the clone"
            )));
        }
        let session = self.ports.connect(addr).await.map_err(Refusal::Waits)?;
        let first_attempt = self.ports.persist_rebuilt(addr, &preconditions.record, running).await;
        first_attempt.map_err(|error| match error {
            JournalError::Lost(reason) => waits(reason),
            error => waits(format!("failed to set status.rebuilt: {error}")),
        })?;
        let until =
            self.leader_until().ok_or_else(|| waits("the operator lost leadership before the clone started"))?;
        let (server, donor) = (addr, &plan.donor);
        tracing::warn!(
            server = %server, donor = %donor, extra = %plan.extra,
            "overwriting the server with a clone of the donor; its errant transactions are exported"
        );
        let budget_ms = pass.spec().policy.failover.rebuild_timeout_ms.saturating_add(CLONE_GRACE_MS);
        let (clone, result) = clone_instance(Arc::clone(&self.ports), session, plan, until, budget_ms).remote_handle();
        // The channel's receiving end lives as long as this controller, so sending cannot fail.
        drop(self.background.unbounded_send(clone.boxed()));
        self.clone = Some(StartedClone { server: addr.clone(), started: self.ports.now(), result });
        Ok(())
    }

    /// Waits until the cluster's task reports the server as being rebuilt, after which that task no longer acts on it.
    /// Returns the inputs at that time, or `None` on timeout.
    async fn await_exclusion(&mut self, addr: &ServerAddr) -> Option<Box<Pass<P>>> {
        let deadline = self.ports.now().plus_ms(OBSERVE_TIMEOUT_MS);
        while self.ports.now() < deadline {
            if let Some(pass) = self.read_inputs()
                && pass.view.servers.iter().any(|server| server.addr == *addr && server.rebuilding)
                && pass.spec().policy.rebuilding.contains(addr)
            {
                return Some(pass);
            }
            tokio::select! {
                biased;
                Ok(()) = self.inputs.view.changed() => {}
                Ok(()) = self.inputs.desired.changed() => {}
                () = self.ports.sleep_ms(deadline.since_ms(self.ports.now())) => {}
            }
        }
        None
    }
}

/// Runs the clone. A panic in the adapter counts as a failed clone, so that the rebuild is still tracked to its end.
async fn clone_instance<P: RebuildPort>(
    ports: Arc<P>,
    session: P::Session,
    plan: Plan,
    until: Mono,
    budget_ms: u64,
) -> Result<(), CloneError> {
    let result = AssertUnwindSafe(ports.clone_instance(session, &plan, until, budget_ms)).catch_unwind().await;
    result.unwrap_or_else(|_| Err(CloneError::Failed("the operator's clone session panicked".to_owned())))
}

fn waits(reason: impl Into<String>) -> Refusal {
    Refusal::Waits(reason.into())
}

/// Returns the inputs of a decision for which only the spec, the status and the quarantine entry are known.
fn unprobed<'a>(spec: Spec<'a>, entry: &'a Quarantined) -> DecisionInputs<'a> {
    static NO_REPLICAS: BTreeSet<ServerAddr> = BTreeSet::new();
    static NO_PROBES: BTreeMap<ServerAddr, Result<CloneProbe, String>> = BTreeMap::new();
    DecisionInputs {
        policy: spec.policy,
        one: entry,
        replaced: None,
        saved: false,
        rebuilt: spec.rebuilt.is_some() && spec.rebuilt == entry.record.as_deref(),
        account: false,
        open: None,
        primary: None,
        ackers: &NO_REPLICAS,
        probe_results: &NO_PROBES,
        verify: false,
    }
}
