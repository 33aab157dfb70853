//! The faults of a run, and their scheduling. A fault's target is resolved when the fault starts, so "the primary" is
//! the primary at that time.
//!
//! The simulation omits faults that Baton cannot defend against:
//!
//! - A semi-sync replica that starts replication at boot during a failover. It must boot with `skip_replica_start`
//!   (`docs/design.md`, "Known limits").
//! - A semi-sync replica with `relay_log_recovery`, which discards transactions that it has sent ACKs for when it
//!   crashes (M7).
//! - Semi-sync replicas that neither Baton nor the primary can identify, and those that are replaced while no operator
//!   probes them.
//! - A user who starts replication during a failover.

use std::collections::BTreeMap;

use baton_core::{
    failover::recovery::FailedRole,
    model::{
        id::{Epoch, ServerAddr},
        observation::Receiver,
    },
};

use super::{
    fleet::Event,
    server::{Channel, Power, index_of},
    sim::State,
    statements::following,
    step_faults::StepFault,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Target {
    /// The primary according to the newest record.
    Primary,
    /// The server that the running recovery has chosen for promotion.
    Chosen,
    /// The old primary of the newest record.
    Old,
    /// A server other than the primary.
    Replica(usize),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Direction {
    Both,
    /// Traffic to the target is dropped.
    In,
    /// Traffic from the target is dropped.
    Out,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// SIGKILL. The server restarts when the fault ends.
    Kill(Target),
    /// SIGSTOP. The server resumes when the fault ends.
    Freeze(Target),
    /// The target's disk stalls. At the end, the disk recovers or, with `dies`, the process aborts and restarts.
    Stall {
        target: Target,
        dies: bool,
    },
    /// Network partition between the target and all operators, or only the leader.
    CutFromOperators {
        target: Target,
        way: Direction,
        leader_alone: bool,
    },
    /// Network partition between the target and the other servers.
    CutFromServers(Target, Direction),
    /// Network partition between the target and all operators and other servers.
    Isolate(Target),
    /// Network partition that separates the primary, some replicas and some operators from the rest. The bit mask
    /// selects those on the primary's side.
    Split(u64),
    Lag(Target, u64),
    /// The target's applier stops with an error, which a user later fixes.
    Poison(Target),
    /// The target's clock jumps by this many milliseconds.
    SetClock(Target, i64),
    KillLeader,
    FreezeLeader,
    /// The API server is unreachable for all operators. The next variants make it unreachable for the leader only,
    /// slow, flaky, or late with watch events.
    ApiOut,
    ApiOutForLeader,
    ApiSlow(u64),
    Flaky(u64),
    WatchesLate(u64),
    /// Watches replay an old state before they deliver the current one.
    WatchesReplay,
    /// The API server rejects this percentage of calls with 429 or 500, without executing them.
    ApiRefuses(u64),
    /// The API server executes this percentage of writes but responds with 500.
    ApiFails(u64),
    /// This percentage of watch events is lost. Each kind of resource has its own watch.
    WatchesLose(u64),
    /// A replica restarts without its data.
    Wipe(Target),
    /// A user writes an errant transaction on a replica.
    Stray(Target),
    /// A user forces a failover, optionally to a specific server.
    Force(Option<usize>),
    /// A user requests a switchover, optionally to a specific server.
    SwitchOver(Option<usize>),
    /// The leader is asked to shut down gracefully.
    StopLeader,
    /// The leader is partitioned from all servers.
    CutOff,
    /// All operators restart and lose their in-memory state.
    KillOperators,
    /// A user deletes the record of the running recovery.
    DeleteRecord,
    /// A user stops replication on the replica under maintenance.
    StopReplica,
    /// A step of a recovery fails, until all faults are healed at the latest.
    Step(StepFault),
    /// The target has no free connection for a replica.
    Full(Target),
}

#[derive(Debug, Clone, Copy)]
pub enum When {
    At(u64),
    /// At the nth statement, counting only statements sent while a recovery is running.
    Statement(u64),
    /// Right after a server is made writable for the nth time in the run, before the executor receives the response.
    Opening(u64),
    /// This many milliseconds after the first rebuild is persisted as running.
    Rebuild(u64),
    /// Right after the first epoch row is written to the binary log of a chosen server.
    EpochWritten,
}

#[derive(Debug, Clone, Copy)]
pub struct Fault {
    pub when: When,
    pub kind: Kind,
    pub for_ms: u64,
}

/// Time after the end of a fault during which it still justifies a failover, in milliseconds.
const CAUSE_MS: u64 = 15_000;

#[derive(Debug, Default)]
pub struct Faults {
    pub plan: Vec<Fault>,
    /// Active faults, each with its index in `plan` and the affected servers and operators.
    pub begun: Vec<(usize, Vec<usize>, Vec<usize>)>,
    statements: u64,
    /// Value of `Fleet::openings` when fault triggers were last checked.
    openings: u64,
    /// Whether an epoch row had been written when fault triggers were last checked.
    epoch_written: bool,
    pub steps: Vec<StepFault>,
    /// Executor that last began each recovery, by record name.
    pub recoveries: BTreeMap<String, String>,
    /// Time until which a failover counts as justified.
    pub cause_until: u64,
}

impl Faults {
    pub fn planned(plan: Vec<Fault>) -> Self {
        Self { plan, ..Self::default() }
    }
}

impl State {
    /// Schedules the faults that the statement just executed triggers.
    pub fn stepped(&mut self) {
        if self.healed || self.api.unfinished().is_none() {
            return;
        }
        self.faults.statements += 1;
        let number = self.faults.statements;
        let opened = std::mem::replace(&mut self.faults.openings, self.fleet.openings) < self.fleet.openings;
        let chosen = self.api.unfinished().is_some_and(|record| record.new_primary.is_some());
        let written = chosen && !self.fleet.epochs.is_empty();
        let first_epoch = written && !std::mem::replace(&mut self.faults.epoch_written, written);
        let due = |fault: &Fault| match fault.when {
            When::At(_) | When::Rebuild(_) => false,
            When::Statement(at) => at == number,
            When::EpochWritten => first_epoch,
            When::Opening(at) => opened && at == self.fleet.openings,
        };
        let due: Vec<_> = (0..self.faults.plan.len()).filter(|it| due(&self.faults.plan[*it])).collect();
        due.into_iter().for_each(|fault| self.fleet.after(0, Event::Fault(fault)));
    }

    pub fn primary(&self) -> usize {
        let promoted = self.api.records.values().filter_map(|stored| stored.status.as_ref());
        let newest = promoted
            .filter(|record| record.part == FailedRole::Primary && record.phase.promoted())
            .max_by_key(|record| record.epoch);
        let first = self.standby.map_or(0, |standby| standby.head);
        let unrecorded = self.opened_unrecorded(newest.map_or(Epoch(0), |record| record.epoch));
        unrecorded.unwrap_or_else(|| newest.and_then(|record| record.new_primary.as_ref()).map_or(first, index_of))
    }

    fn target(&self, target: Target) -> usize {
        let index = |addr: Option<&ServerAddr>| addr.map(index_of);
        let primary = self.primary();
        match target {
            Target::Primary => primary,
            Target::Chosen => {
                index(self.api.unfinished().and_then(|record| record.new_primary.as_ref())).unwrap_or(primary)
            }
            Target::Old => index(self.api.newest().map(|record| &record.old_primary)).unwrap_or(primary),
            Target::Replica(number) => {
                let known = |it: &usize| *it != primary && !self.fleet.servers[*it].hidden;
                let others: Vec<_> = (0..self.fleet.servers.len()).filter(known).collect();
                others[number % others.len()]
            }
        }
    }

    fn leader(&self) -> usize {
        self.operators.iter().position(|operator_state| operator_state.leads).unwrap_or_default()
    }

    pub fn inject(&mut self, number: usize) {
        if self.healed {
            return;
        }
        let Fault { kind, for_ms, .. } = self.faults.plan[number];
        let all_operators: Vec<_> = (0..self.operators.len()).collect();
        let (servers, operators) = match kind {
            Kind::Kill(target) | Kind::Freeze(target) | Kind::Lag(target, _) => (vec![self.target(target)], Vec::new()),
            Kind::Poison(target) | Kind::SetClock(target, _) | Kind::Wipe(target) | Kind::Stray(target) => {
                (vec![self.target(target)], Vec::new())
            }
            Kind::CutFromOperators { target, leader_alone: true, .. } => {
                (vec![self.target(target)], vec![self.leader()])
            }
            Kind::CutFromOperators { target, .. } | Kind::Isolate(target) => (vec![self.target(target)], all_operators),
            Kind::CutFromServers(target, _) | Kind::Stall { target, .. } | Kind::Full(target) => {
                (vec![self.target(target)], Vec::new())
            }
            Kind::Split(bits) => self.sides(bits),
            Kind::KillLeader | Kind::FreezeLeader | Kind::ApiOutForLeader | Kind::StopLeader => {
                (Vec::new(), vec![self.leader()])
            }
            Kind::CutOff => ((0..self.fleet.servers.len()).collect(), vec![self.leader()]),
            Kind::KillOperators => (Vec::new(), all_operators),
            Kind::DeleteRecord | Kind::StopReplica | Kind::Step(_) => (Vec::new(), Vec::new()),
            Kind::ApiOut | Kind::ApiSlow(_) | Kind::Flaky(_) => (Vec::new(), Vec::new()),
            Kind::WatchesLate(_) | Kind::WatchesReplay | Kind::Force(_) | Kind::SwitchOver(_) => {
                (Vec::new(), Vec::new())
            }
            Kind::ApiRefuses(_) | Kind::ApiFails(_) | Kind::WatchesLose(_) => (Vec::new(), Vec::new()),
        };
        self.log_event(|| format!("FAULT {kind:?} for {for_ms} ms: servers {servers:?}, operators {operators:?}"));
        if self.standby.is_none() {
            self.note_readiness_claim(kind, &servers);
        }
        let chosen = self.target(Target::Chosen);
        let important = servers.iter().any(|it| *it == chosen || *it == self.primary());
        let cause = match kind {
            Kind::Kill(_) | Kind::Freeze(_) | Kind::Isolate(_) => important,
            Kind::CutFromServers(..) | Kind::Stall { .. } => important,
            Kind::Split(_) => true,
            _ => false,
        };
        if cause {
            let until = self.fleet.now + for_ms + CAUSE_MS;
            self.faults.cause_until = self.faults.cause_until.max(until);
        }
        // A stall must be reported in the status while it lasts, so the deadline for reporting starts now.
        let unreported_ms = if matches!(kind, Kind::Stall { .. }) { 0 } else { for_ms };
        self.trouble_at = self.trouble_at.max(self.fleet.now + unreported_ms);
        self.apply_fault(kind, &servers, &operators);
        self.faults.begun.push((number, servers, operators));
        self.fleet.settle();
        self.fleet.after(for_ms, Event::Undo(number));
    }

    /// Returns the servers and operators on the primary's side of a network partition.
    fn sides(&self, bits: u64) -> (Vec<usize>, Vec<usize>) {
        let primary = self.primary();
        let with = |index: &usize| bits >> index & 1 == 1;
        let with_it = |it: &usize| *it == primary || with(it) || self.fleet.servers[*it].hidden;
        let servers = (0..self.fleet.servers.len()).filter(with_it).collect();
        let operators = (0..self.operators.len()).filter(|it| with(&(it + 8))).collect();
        (servers, operators)
    }

    pub fn boot(&mut self, server: usize) {
        if self.fleet.servers[server].power != Power::Dead {
            return;
        }
        let by_itself = !self.fleet.servers[server].config.skip_replica_start;
        let replicates = by_itself && self.api.unfinished().is_none();
        self.log_event(|| format!("server {server} starts, replication too: {replicates}"));
        self.fleet.boot(server, replicates);
    }

    /// Ends all faults. Dead servers restart in random order.
    pub fn heal(&mut self) {
        self.log_event(|| "HEALED".to_owned());
        self.healed = true;
        self.trouble_at = self.fleet.now;
        self.replay = false;
        self.end_maintenance();
        (self.api_out, self.api_slow_ms, self.watch_late_ms, self.flaky) = (false, 0, 0, 0);
        (self.api_refuses, self.api_fails, self.watch_loses) = (0, 0, 0);
        self.reconnect(|_| true);
        for server in 0..self.fleet.servers.len() {
            (self.fleet.servers[server].lag_ms, self.fleet.servers[server].full) = (0, false);
            self.repair_applier(server);
            self.fleet.heal_disk(server);
            let delay_ms = self.random.below(500);
            self.fleet.freeze(server, false);
            self.fleet.after(delay_ms, Event::Boot(server));
        }
        for operator_state in &mut self.operators {
            operator_state.cut_from_api = false;
            operator_state.gate.thaw();
        }
        self.fleet.settle();
    }

    /// Simulates a user who starts replication on replicas that booted without it. The user does nothing during a
    /// recovery.
    pub fn intervene(&mut self) {
        if self.api.unfinished().is_some() {
            return;
        }
        self.repoint_lost_replicas();
        let primary = self.primary();
        self.restart_crashed_feed(primary);
        let life = self.fleet.servers[primary].life;
        for server in 0..self.fleet.servers.len() {
            let ordinary = server != primary && !self.is_rebuilding(server);
            let found = &mut self.fleet.servers[server];
            if ordinary && found.runs() && found.channel.is_none() && found.log().is_empty() {
                found.channel = Some(Channel { life, ..following(primary) });
                found.idle = true;
            }
        }
        for server in self.user_managed_replicas(primary) {
            // The user leaves replicas that Baton stopped to Baton. Baton restarts the receivers that it stopped, but
            // not an applier that it found stopped.
            let found = &self.fleet.servers[server];
            let half =
                |channel: &Channel| channel.receiver != Receiver::Stopped && !channel.applier && !channel.applier_error;
            if found.runs() && !self.is_rebuilding(server) && (found.idle || found.channel.as_ref().is_some_and(half)) {
                self.fleet.start_receiver(server);
                self.fleet.start_applier(server);
            }
        }
    }
}
