//! Runs one relocation, the recovery of a failed intermediate primary, from the creation of its `MysqlFailover` record
//! to its end.
//!
//! The moves are planned again in every reconcile pass. The state between passes is essentially the record and the
//! moves that must not be retried.

use std::collections::{BTreeMap, BTreeSet};

use super::{Fate, Plan, Tried, plan};
use crate::{
    diagnose::analysis::Analysis,
    failover::{
        hook,
        recovery::{Cause, Evidence, FailedRole, Outcome, Phase, Recovery, StepRecord, Timings, Verdict},
    },
    model::{
        action::{Action, ActionError, PlannedAction},
        hook::HookSpec,
        id::{Epoch, ServerAddr},
        observation::{Channel, Receiver},
        policy::Policy,
        snapshot::Snapshot,
        time::Mono,
        topology::Topology,
    },
};

/// Time limit of a relocation, in milliseconds. Replicas that remain are left to the next relocation.
const TIME_LIMIT_MS: u64 = 120_000;
/// Maximum time that replicas wait for their future source, another replica, to be moved first, in milliseconds.
const REGROUP_MS: u64 = 10_000;
/// Maximum wait for moved replicas to connect, in milliseconds.
const SETTLE_MS: u64 = 10_000;
/// Time without a failure diagnosis after which the intermediate primary counts as recovered, in milliseconds.
const RECOVERED_MS: u64 = 3000;
/// Maximum number of attempts to repoint one replica to one source.
const ATTEMPTS_MAX: u32 = 3;
/// Maximum number of replicas that a message names.
const NAMED_MAX: usize = 8;

/// The state of one running relocation.
#[derive(Debug, Clone)]
pub struct RelocationRun {
    record: Recovery,
    first_sign: Mono,
    since: Mono,
    /// The replicas that were to be moved when the relocation started.
    wanted: BTreeSet<ServerAddr>,
    tried: Tried,
    attempts: BTreeMap<(ServerAddr, ServerAddr), u32>,
    /// The running action of each replica, with its start time.
    in_flight: BTreeMap<ServerAddr, (Action, Mono)>,
    /// Replicas that were waiting for their future source, another replica, when the repoint of that replica began.
    waiting: BTreeSet<ServerAddr>,
    acted_at: Mono,
    /// Time since which the intermediate primary is no longer diagnosed as failed.
    back_since: Option<Mono>,
}

/// The inputs for starting a relocation.
#[derive(Debug)]
pub struct RelocationStart<'a> {
    /// Name of the `MysqlFailover` record.
    pub record: String,
    /// The current epoch.
    pub epoch: Epoch,
    /// Identity of this operator process.
    pub executor: &'a str,
    /// The diagnosis that triggered the relocation.
    pub analysis: &'a Analysis,
    /// The evidence of the diagnosis, in the format of the `MysqlFailover` record.
    pub evidence: Vec<Evidence>,
    /// Time of the first sign of the failure.
    pub first_sign: Mono,
    /// The hooks from the spec.
    pub hooks: &'a [HookSpec],
}

impl RelocationRun {
    /// Creates a relocation at `now`. It plans no action until its `MysqlFailover` record is persisted.
    pub fn new(now: Mono, snapshot: &Snapshot, plan: Plan, beginning: RelocationStart<'_>) -> Self {
        let RelocationStart { record, epoch, executor, analysis, evidence, first_sign, hooks } = beginning;
        let lost = analysis.server.clone();
        let cause = Cause { analysis: analysis.code.name().to_owned(), server: lost.clone(), reason: String::new() };
        let record = Recovery {
            record,
            evidence,
            pending_replicas: plan.movable().into_iter().collect(),
            candidates: plan.candidates,
            old_primary_uuid: snapshot.last(&lost).map(|seen| seen.identity.uuid.clone()),
            timings: Timings { detected: Some(now.since_ms(first_sign)), ..Timings::default() },
            hooks: hook::plan(hooks, FailedRole::IntermediatePrimary, &cause),
            ..Recovery::intent(FailedRole::IntermediatePrimary, epoch, executor, cause)
        };
        Self::build(record, first_sign, now)
    }

    /// Resumes a relocation that another process started. `wall_ms` is the wall-clock time that corresponds to `now`.
    pub fn resume(record: Recovery, now: Mono, wall_ms: u64) -> Self {
        let first_sign = Mono(now.0.saturating_sub(record.elapsed_ms(wall_ms)));
        Self::build(record, first_sign, now)
    }

    fn build(record: Recovery, first_sign: Mono, now: Mono) -> Self {
        Self {
            wanted: record.pending_replicas.iter().cloned().collect(),
            record,
            first_sign,
            since: now,
            tried: Tried::default(),
            attempts: BTreeMap::new(),
            in_flight: BTreeMap::new(),
            waiting: BTreeSet::new(),
            acted_at: now,
            back_since: None,
        }
    }

    /// Returns the current state of the `MysqlFailover` record.
    pub fn record(&self) -> &Recovery {
        &self.record
    }

    /// Notes that the `MysqlFailover` record is persisted, so that actions may start.
    pub fn recorded(&mut self, now: Mono) {
        self.since = now;
        self.record.timings.recorded.get_or_insert(now.since_ms(self.first_sign));
        self.record.phase = Phase::Completing;
    }

    /// Ends the relocation as refused, because a hook vetoed it after its `MysqlFailover` record was persisted.
    pub fn vetoed(&mut self, now: Mono, reason: String) {
        self.record.timings.completed = Some(now.since_ms(self.first_sign));
        self.record.message = reason;
        self.record.phase = Phase::Refused;
    }

    /// Returns whether the relocation has ended.
    pub fn finished(&self) -> bool {
        self.record.phase.finished()
    }

    /// Returns the relocation's actions that are due. `called_for` is whether the intermediate primary is still
    /// diagnosed as failed.
    pub fn pass(
        &mut self,
        snapshot: &Snapshot,
        topology: &Topology,
        policy: &Policy,
        called_for: bool,
    ) -> Vec<PlannedAction> {
        if self.finished() || self.record.phase == Phase::Pending {
            return Vec::new();
        }
        let now = snapshot.at;
        self.tried.direct = now.since_ms(self.since) >= REGROUP_MS;
        self.track_moves(snapshot, topology);
        let plan = plan(snapshot, topology, policy, &self.record.old_primary, &self.tried);
        self.back_since = if called_for { None } else { self.back_since.or(Some(now)) };
        let back = self.back_since.is_some_and(|since| now.since_ms(since) >= RECOVERED_MS);
        let idle = plan.movable().is_empty() && (self.settled(snapshot) || now.since_ms(self.acted_at) >= SETTLE_MS);
        let late = now.since_ms(self.since) >= TIME_LIMIT_MS;
        if self.in_flight.is_empty() && (idle || late || back && self.tried.astray.is_empty()) {
            self.finish(snapshot, &plan, now);
            return Vec::new();
        }
        // Keep the waiting set while a repoint runs. The moving replica has both threads stopped, so it would not be
        // recognized as the future source of the others.
        if !self.in_flight.values().any(|(action, _)| matches!(action, Action::Repoint { .. })) {
            let waits = plan.orphans.iter().filter(|(_, fate)| matches!(fate, Fate::Waits(_)));
            self.waiting = waits.map(|(addr, _)| addr.clone()).collect();
        }
        let may = |addr: &ServerAddr| (called_for || self.tried.astray.contains(addr)) && !self.waiting.contains(addr);
        let due = plan.due.into_iter().filter(|(addr, ..)| may(addr) && !self.in_flight.contains_key(addr));
        due.map(|(server, action, reason)| PlannedAction { server, action, reason }).collect()
    }

    /// Records the start of an action that [`Self::pass`] returned.
    pub fn started(&mut self, now: Mono, server: &ServerAddr, action: Action) {
        self.in_flight.insert(server.clone(), (action, now));
    }

    /// Records the result of an action.
    pub fn acted(&mut self, now: Mono, server: &ServerAddr, error: Option<&ActionError>) {
        let Some((action, started)) = self.in_flight.remove(server) else { return };
        self.acted_at = now;
        let step = StepRecord {
            step: action.name().to_owned(),
            server: server.clone(),
            started_ms: started.since_ms(self.first_sign),
            took_ms: now.since_ms(started),
            outcome: error.map_or(Outcome::Done, |error| Outcome::Failed(error.to_string())),
        };
        self.record.note_attempt(step, error);
        if let (Action::Repoint { source, .. }, Some(error)) = (action, error) {
            let key = (server.clone(), source);
            let attempts = self.attempts.entry(key.clone()).or_default();
            *attempts = attempts.saturating_add(1);
            if matches!(error, ActionError::Refused { .. }) || *attempts >= ATTEMPTS_MAX {
                self.tried.in_vain.insert(key);
            }
        }
    }

    /// Determines from the snapshot which replicas have been moved, and which of them cannot replicate from their new
    /// source.
    fn track_moves(&mut self, snapshot: &Snapshot, topology: &Topology) {
        let orphans: BTreeSet<_> = topology.replicas(&self.record.old_primary).cloned().collect();
        self.tried.astray.clear();
        self.tried.moved.clear();
        for addr in &self.wanted {
            let Some(seen) = snapshot.answering(addr) else { continue };
            let Some((channel, source)) = seen.channels.iter().find_map(|one| Some((one, snapshot.source_of(one)?)))
            else {
                continue;
            };
            if orphans.contains(addr) {
                continue;
            }
            // A receiver that stopped with an error was rejected by the source, and a retry would be rejected too.
            let refused = channel.receiver == Receiver::Stopped && channel.receiver_error.is_some();
            if refused {
                self.tried.in_vain.insert((addr.clone(), source.clone()));
                self.tried.astray.insert(addr.clone());
            } else {
                self.tried.moved.insert(addr.clone());
            }
        }
    }

    /// Returns whether every moved replica is connected to its new source.
    fn settled(&self, snapshot: &Snapshot) -> bool {
        let connected = |channel: &Channel| channel.receiver == Receiver::Running;
        self.tried.moved.iter().all(|addr| {
            let seen = snapshot.answering(addr);
            seen.is_some_and(|seen| seen.channels.iter().all(connected))
        })
    }

    fn finish(&mut self, snapshot: &Snapshot, plan: &Plan, now: Mono) {
        let left: Vec<_> = plan.orphans.iter().collect();
        let of = |lost: bool| {
            let wanted = |(_, fate): &&(&ServerAddr, &Fate)| matches!(fate, Fate::Lost(_)) == lost;
            left.iter().filter(wanted).map(|(addr, _)| (*addr).clone()).collect::<Vec<_>>()
        };
        (self.record.lost_replicas, self.record.pending_replicas) = (of(true), of(false));
        let sources = self.sources(snapshot);
        self.record.candidates.clone_from(&plan.candidates);
        for candidate in self.record.candidates.iter_mut().filter(|listed| sources.contains_key(&listed.server)) {
            candidate.verdict = Verdict::Chosen;
        }
        // Report the source with the most moved replicas. On a tie prefer a replica that was moved first, because users
        // regard it as the successor.
        let key = |(addr, count): &(&ServerAddr, &usize)| (**count, self.tried.moved.contains(*addr));
        self.record.new_primary = sources.iter().max_by_key(key).map(|(addr, _)| addr.clone());
        self.record.timings.completed = Some(now.since_ms(self.first_sign));
        self.record.message = not_moved_message(&left);
        let nothing = self.tried.moved.is_empty() && !left.is_empty();
        self.record.phase = if nothing { Phase::Failed } else { Phase::Succeeded };
    }

    /// Returns the current sources of the moved replicas, with the number of replicas for each.
    fn sources(&self, snapshot: &Snapshot) -> BTreeMap<ServerAddr, usize> {
        let mut counts: BTreeMap<ServerAddr, usize> = BTreeMap::new();
        let channels = self.tried.moved.iter().filter_map(|addr| snapshot.last(addr)?.channels.first());
        for source in channels.filter_map(|channel| snapshot.source_of(channel)) {
            let count = counts.entry(source.clone()).or_default();
            *count = count.saturating_add(1);
        }
        counts
    }
}

/// Formats the message that lists the replicas that were not moved, with the reasons.
fn not_moved_message(left: &[(&ServerAddr, &Fate)]) -> String {
    let one = |(addr, fate): &(&ServerAddr, &Fate)| match fate.reason() {
        Some(reason) => format!("{addr} ({reason})"),
        None => addr.to_string(),
    };
    let named: Vec<_> = left.iter().take(NAMED_MAX).map(one).collect();
    let more = left.len().saturating_sub(NAMED_MAX);
    match (named.is_empty(), more) {
        (true, _) => String::new(),
        (false, 0) => format!("replicas not moved: {}", named.join(", ")),
        (false, more) => format!("replicas not moved: {}, and {more} more", named.join(", ")),
    }
}
