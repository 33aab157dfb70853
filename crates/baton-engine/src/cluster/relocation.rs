//! Relocation of the replicas of a failed intermediate primary. One relocation runs at a time: it creates a
//! MysqlFailover record, moves the replicas, and writes the outcome.
//!
//! A relocation pauses for any work that concerns the primary, and then continues from the current state of the
//! servers.

use std::sync::Arc;

use futures::{FutureExt, future::BoxFuture};

use super::{
    Cluster, Completion,
    maintenance::{Driver, Exit, MaintenanceTask, Stage, Write},
};
use crate::{
    decide,
    ports::{ClusterPorts, JournalError},
    repair_plan::RepairPlan,
};
use baton_core::{
    diagnose::analysis::Analysis,
    failover::recovery::{Phase, Recovery},
    maintain::relocation::{
        Plan,
        cooldown::{Earlier, next_number},
        record_name,
        run::{RelocationRun, RelocationStart},
    },
    model::{
        action::{Action, ActionError, PlannedAction},
        id::ServerAddr,
        time::Mono,
        topology::Topology,
    },
};

impl MaintenanceTask for RelocationRun {
    /// If the outcome is not persisted within this time, the next process that reads the relocation's MysqlFailover
    /// record finishes it.
    const OUTCOME_RETRY_MS: u64 = 30_000;

    fn driver<W>(cluster: &mut Cluster<W>) -> &mut Driver<Self> {
        &mut cluster.relocations.driver
    }

    fn persist<W: ClusterPorts>(&self, write: Write, ports: Arc<W>) -> BoxFuture<'static, Completion> {
        let record = self.record().clone();
        let persist = async move {
            let result = match write {
                Write::Start => ports.begin(&record).await,
                Write::Outcome => ports.save(&record).await,
            };
            Completion::Relocation(write, result)
        };
        persist.boxed()
    }

    fn required_write(&self, _: &[PlannedAction]) -> Option<Write> {
        self.finished().then_some(Write::Outcome)
    }

    fn start_persisted(&mut self, now: Mono) {
        self.recorded(now);
    }

    fn action_started(&mut self, now: Mono, server: &ServerAddr, action: Action) {
        self.started(now, server, action);
    }

    fn action_finished(&mut self, now: Mono, server: &ServerAddr, error: Option<&ActionError>) {
        self.acted(now, server, error);
    }
}

/// In-memory state of a cluster's replica relocations.
#[derive(Debug, Default)]
pub(super) struct Relocations {
    pub(super) driver: Driver<RelocationRun>,
    /// The last relocation that this process finished, and when. It is used until a read shows its MysqlFailover record
    /// as finished.
    ended: Option<(Earlier, Mono)>,
    /// Highest number in the name of a relocation record that was found taken. The next relocation uses a higher one.
    conflicted_number: u64,
}

impl Relocations {
    /// Returns all relocations known at `now`: those in `read`, and the one that this process has just finished.
    pub(super) fn known(&self, read: &[Earlier], now: Mono) -> Vec<Earlier> {
        let not_yet_read = |(past, _): &&(Earlier, Mono)| {
            read.iter().all(|known| known.record != past.record || !known.phase.finished())
        };
        let own = self
            .ended
            .as_ref()
            .filter(not_yet_read)
            .map(|(past, at)| Earlier { age_ms: past.age_ms.saturating_add(now.since_ms(*at)), ..past.clone() });
        let others = read.iter().filter(|past| own.as_ref().is_none_or(|own| own.record != past.record));
        others.cloned().chain(own.clone()).collect()
    }
}

impl<W: ClusterPorts> Cluster<W> {
    /// Starts, takes over or advances the relocation for a failed intermediate primary.
    pub(super) fn relocate(&mut self, now: Mono, until: Mono, repair_plan: &RepairPlan) {
        if !repair_plan.free || !self.relocations.driver.may_start(now) {
            return self.advance_task(now, until, repair_plan.free, |cluster, relocation: &mut RelocationRun| {
                let called_for = repair_plan.lost.contains(&relocation.record().old_primary);
                relocation.pass(
                    &cluster.snapshot,
                    &Topology::of(&cluster.snapshot),
                    &cluster.desired.policy,
                    called_for,
                )
            });
        }
        match (self.history.relocating.clone(), &repair_plan.begin) {
            (Some(record), _) if !self.finished_here(&record) => self.take_over(record),
            (_, Some((analysis, plan))) => self.begin_relocation(self.new_relocation(now, analysis, plan.clone())),
            _ => {}
        }
    }

    fn finished_here(&self, record: &str) -> bool {
        self.relocations.ended.as_ref().is_some_and(|(past, _)| past.record == record)
    }

    fn new_relocation(&self, now: Mono, analysis: &Analysis, plan: Plan) -> RelocationRun {
        let first_sign = self.snapshot.servers.get(&analysis.server).and_then(|state| state.failing_since);
        let first_sign = first_sign.unwrap_or(now);
        let known = self.relocations.known(&self.history.relocations, now);
        let number = next_number(&known).max(self.relocations.conflicted_number.saturating_add(1));
        let beginning = RelocationStart {
            record: record_name(&self.key.name, number),
            epoch: self.epoch(),
            executor: &self.executor,
            analysis,
            evidence: decide::evidence(analysis, first_sign),
            first_sign,
            hooks: &self.desired.policy.hooks,
        };
        RelocationRun::new(now, &self.snapshot, plan, beginning)
    }

    fn begin_relocation(&mut self, relocation: RelocationRun) {
        let record = relocation.record();
        tracing::warn!(
            recovery = record.record,
            analysis = record.cause.analysis,
            server = %record.old_primary,
            "relocating the replicas of a failed intermediate primary"
        );
        self.persist_start(Box::new(relocation));
    }

    fn take_over(&mut self, record: String) {
        let (ports, executor) = (Arc::clone(&self.ports), self.executor.clone());
        self.relocations.driver.stage = Stage::Claiming;
        let claim =
            async move { Completion::RelocationClaim(ports.claim(&record, &executor, None).await.map(Box::new)) };
        self.background.push(claim.boxed());
    }

    /// Handles the result of taking over a relocation that another process started.
    pub(super) fn relocation_claimed(&mut self, now: Mono, result: Result<Box<Recovery>, JournalError>) {
        if !matches!(self.relocations.driver.stage, Stage::Claiming) {
            return;
        }
        self.relocations.driver.stage = Stage::Idle;
        match result {
            Ok(record) if record.phase.finished() => self.relocation_ended(now, &record),
            // Begin again, because it is unknown whether the hooks that can veto the relocation have finished.
            Ok(record) if record.phase == Phase::Pending => {
                self.begin_relocation(RelocationRun::resume(*record, now, self.ports.wall_ms()));
            }
            Ok(record) => {
                let mut relocation = RelocationRun::resume(*record, now, self.ports.wall_ms());
                relocation.recorded(now);
                self.relocations.driver.stage = Stage::Running(Box::new(relocation));
            }
            Err(error) => self.relocation_failed(now, &error),
        }
    }

    /// Handles the result of a write to a relocation's MysqlFailover record.
    pub(super) fn relocation_persisted(&mut self, now: Mono, write: Write, result: Result<(), JournalError>) {
        match self.relocations.driver.persisted(now, write, result) {
            Some(Exit::NotStarted(mut relocation, JournalError::Vetoed(reason))) => {
                tracing::warn!(
                    recovery = relocation.record().record,
                    reason,
                    "a hook vetoed the relocation of replicas"
                );
                relocation.vetoed(now, reason);
                self.persist_outcome(relocation, now);
            }
            Some(Exit::NotStarted(relocation, error)) => {
                if matches!(error, JournalError::Lost(_)) {
                    let number = relocation.record().record.rsplit('-').next().and_then(|number| number.parse().ok());
                    self.relocations.conflicted_number = number.unwrap_or(self.relocations.conflicted_number);
                }
                self.relocation_failed(now, &error);
            }
            Some(Exit::Finished(relocation)) => self.relocation_ended(now, relocation.record()),
            None => {}
        }
    }

    fn relocation_failed(&mut self, now: Mono, error: &JournalError) {
        self.relocations.driver.back_off(now);
        tracing::warn!(%error, "failed to start or resume the relocation of replicas; retrying");
    }

    fn relocation_ended(&mut self, now: Mono, record: &Recovery) {
        let left = record.pending_replicas.iter().chain(&record.lost_replicas);
        let past = Earlier {
            record: record.record.clone(),
            lost: record.old_primary.clone(),
            phase: record.phase,
            age_ms: record.timings.completed.unwrap_or_default(),
            acknowledged: record.acknowledged,
            left: left.cloned().collect(),
        };
        self.relocations.ended = Some((past, now));
    }
}
