//! Injection and removal of each kind of fault.

use std::collections::BTreeSet;

use baton_core::{
    failover::switchover::SwitchoverOptions,
    model::{gtid::GtidSet, id::ServerAddr},
};

use super::{
    faults::{Direction, Kind},
    server::{Power, one},
    sim::State,
};

impl State {
    pub fn apply_fault(&mut self, kind: Kind, servers: &[usize], operators: &[usize]) {
        let first = servers.first().copied().unwrap_or_default();
        match kind {
            Kind::Kill(_) => self.kill(first),
            Kind::Freeze(_) => self.fleet.freeze(first, true),
            Kind::Stall { .. } => self.fleet.stall_disk(first),
            Kind::CutFromOperators { way, .. } => self.cut_operators(first, operators, way),
            Kind::CutFromServers(_, way) => self.cut_servers(first, way),
            Kind::Isolate(_) => {
                self.cut_operators(first, operators, Direction::Both);
                self.cut_servers(first, Direction::Both);
            }
            Kind::Split(_) => self.split(servers, operators),
            Kind::Lag(_, lag_ms) => self.fleet.servers[first].lag_ms = lag_ms,
            Kind::Poison(_) => self.fleet.servers[first].poisoned = true,
            Kind::SetClock(_, by_ms) => {
                self.fleet.servers[first].clock_offset_ms += by_ms;
                self.fleet.servers[first].clock_was_set = true;
            }
            Kind::KillLeader => self.operators[operators[0]].gate.killed.notify_one(),
            Kind::FreezeLeader => self.operators[operators[0]].gate.freeze(),
            Kind::ApiOut => self.api_out = true,
            Kind::ApiOutForLeader => self.operators[operators[0]].cut_from_api = true,
            Kind::ApiSlow(slow_ms) => self.api_slow_ms = slow_ms,
            Kind::Flaky(percent) => self.flaky = percent,
            Kind::WatchesLate(late_ms) => self.watch_late_ms = late_ms,
            Kind::WatchesReplay => self.replay = true,
            Kind::ApiRefuses(percent) => self.api_refuses = percent,
            Kind::ApiFails(percent) => self.api_fails = percent,
            Kind::WatchesLose(percent) => self.watch_loses = percent,
            Kind::Wipe(_) => self.wipe(first),
            Kind::Stray(_) => self.stray(first),
            Kind::Force(candidate) => {
                let candidate = self.asked(candidate);
                self.api.ask(candidate, None);
            }
            Kind::SwitchOver(candidate) => {
                let wish = SwitchoverOptions { dry_run: false, max_block_ms: 2000, patience_ms: 3000 };
                let candidate = self.asked(candidate);
                self.api.ask(candidate, Some(wish));
            }
            Kind::StopLeader => self.operators[operators[0]].gate.stopped.notify_one(),
            Kind::CutOff => {
                self.note_isolation(servers, operators);
                servers.iter().for_each(|server| self.cut_operators(*server, operators, Direction::Both));
            }
            Kind::KillOperators if self.is_known_only_to_executor() => {}
            Kind::KillOperators => {
                operators.iter().for_each(|operator| self.operators[*operator].gate.killed.notify_one());
            }
            Kind::DeleteRecord => self.delete_record(),
            Kind::StopReplica => self.stop_replica(),
            Kind::Step(fault) => self.faults.steps.push(fault),
            Kind::Full(_) => self.fleet.servers[first].full = true,
        }
    }

    /// Returns the address of the candidate that a user's request names.
    fn asked(&self, number: Option<usize>) -> Option<ServerAddr> {
        let servers = &self.fleet.servers;
        number.map(|number| servers[number % servers.len()].addr())
    }

    /// Kills a replica and gives it an empty disk. From `BARE_FROM` on, about half of these replicas also lose their
    /// replication configuration, as with a new data directory.
    fn wipe(&mut self, server: usize) {
        let replica = self.fleet.servers[server].channel.is_some() && self.fleet.servers[server].runs();
        if self.api.unfinished().is_some() || !replica || server == self.primary() {
            return;
        }
        self.kill(server);
        self.fleet.servers[server].executed = GtidSet::default();
        if self.bare_wipes && self.fleet.now.is_multiple_of(2) {
            self.fleet.servers[server].channel = None;
        } else if let Some(channel) = &mut self.fleet.servers[server].channel {
            channel.received = GtidSet::default();
        }
    }

    /// Writes an errant transaction on a replica. Does nothing during a recovery, even if its record was deleted.
    fn stray(&mut self, server: usize) {
        let replica = self.fleet.servers[server].channel.is_some() && self.fleet.servers[server].runs();
        if self.under_way().is_none() && replica && server != self.primary() {
            let found = &mut self.fleet.servers[server];
            found.written += 1;
            let set = one(server, found.written);
            found.executed = found.executed.union(&set);
            self.fleet.strays = self.fleet.strays.union(&set);
            self.fleet.stray_at = Some((server, self.fleet.now));
        }
    }

    /// Records, for each operator, which of these servers are about to become unreachable, if they are a majority.
    fn note_isolation(&mut self, servers: &[usize], operators: &[usize]) {
        for operator in operators {
            let operator_state = &self.operators[*operator];
            let known = self.fleet.servers.iter().filter(|server| !server.hidden).count();
            let audible = |server: &&usize| {
                let found = &self.fleet.servers[**server];
                found.runs()
                    && !found.hidden
                    && !operator_state.responses_dropped.contains(*server)
                    && !operator_state.requests_dropped.contains(*server)
            };
            let silent: BTreeSet<_> = servers.iter().filter(audible).copied().collect();
            if silent.len() * 2 > known {
                self.operators[*operator].isolated = silent;
            }
        }
    }

    fn cut_operators(&mut self, server: usize, operators: &[usize], way: Direction) {
        for operator in operators {
            if way != Direction::Out {
                self.operators[*operator].requests_dropped.insert(server);
            }
            if way != Direction::In {
                self.operators[*operator].responses_dropped.insert(server);
            }
        }
    }

    fn cut_servers(&mut self, server: usize, way: Direction) {
        let hidden = |index: usize| self.fleet.servers[index].hidden;
        let others: Vec<_> =
            (0..self.fleet.servers.len()).filter(|other| *other != server && !hidden(*other)).collect();
        for other in others {
            if way != Direction::Out {
                self.fleet.cut.insert((other, server));
            }
            if way != Direction::In {
                self.fleet.cut.insert((server, other));
            }
        }
    }

    fn split(&mut self, servers: &[usize], operators: &[usize]) {
        let others: Vec<_> = (0..self.fleet.servers.len()).filter(|it| !servers.contains(it)).collect();
        for (one, other) in servers.iter().flat_map(|one| others.iter().map(move |other| (*one, *other))) {
            self.fleet.cut.extend([(one, other), (other, one)]);
        }
        for operator in 0..self.operators.len() {
            let away = if operators.contains(&operator) { &others } else { servers };
            self.note_isolation(away, &[operator]);
            self.operators[operator].requests_dropped.extend(away.iter().copied());
            self.operators[operator].responses_dropped.extend(away.iter().copied());
        }
    }

    pub fn undo(&mut self, number: usize) {
        let Some(at) = self.faults.begun.iter().position(|(begun, ..)| *begun == number) else { return };
        let (_, servers, operators) = self.faults.begun.remove(at);
        let kind = self.faults.plan[number].kind;
        self.log_event(|| format!("fault {kind:?} ends"));
        match kind {
            Kind::Kill(_) | Kind::Wipe(_) => self.boot(servers[0]),
            Kind::Freeze(_) => self.fleet.freeze(servers[0], false),
            Kind::Stall { dies, .. } => self.end_stall(servers[0], dies),
            Kind::CutFromOperators { .. }
            | Kind::CutFromServers(..)
            | Kind::Isolate(_)
            | Kind::Split(_)
            | Kind::CutOff => {
                let concerned: BTreeSet<_> = servers.into_iter().collect();
                self.reconnect(|server| matches!(kind, Kind::Split(_)) || concerned.contains(&server));
            }
            Kind::Lag(..) => self.fleet.servers[servers[0]].lag_ms = 0,
            Kind::Poison(_) => self.repair_applier(servers[0]),
            Kind::FreezeLeader => self.operators[operators[0]].gate.thaw(),
            Kind::ApiOut => self.api_out = false,
            Kind::ApiOutForLeader => self.operators[operators[0]].cut_from_api = false,
            Kind::ApiSlow(_) => self.api_slow_ms = 0,
            Kind::Flaky(_) => self.flaky = 0,
            Kind::WatchesLate(_) => self.watch_late_ms = 0,
            Kind::WatchesReplay => self.replay = false,
            Kind::ApiRefuses(_) => self.api_refuses = 0,
            Kind::ApiFails(_) => self.api_fails = 0,
            Kind::WatchesLose(_) => self.watch_loses = 0,
            Kind::SetClock(..) | Kind::KillLeader | Kind::StopLeader | Kind::Stray(_) => {}
            Kind::Force(_) | Kind::SwitchOver(_) => {}
            Kind::KillOperators | Kind::DeleteRecord | Kind::StopReplica | Kind::Step(_) => {}
            Kind::Full(_) => self.fleet.servers[servers[0]].full = false,
        }
        self.fleet.settle();
    }

    pub fn reconnect(&mut self, concerns: impl Fn(usize) -> bool) {
        self.fleet.cut.retain(|(one, other)| !concerns(*one) && !concerns(*other));
        for operator_state in &mut self.operators {
            operator_state.requests_dropped.retain(|server| !concerns(*server));
            operator_state.responses_dropped.retain(|server| !concerns(*server));
            operator_state.isolated.retain(|server| !concerns(*server));
            // The servers that are still unreachable are no longer a majority.
            if operator_state.isolated.len() * 2 <= self.fleet.servers.iter().filter(|server| !server.hidden).count() {
                operator_state.isolated.clear();
            }
        }
        (0..self.fleet.servers.len()).for_each(|server| self.fleet.schedule_delivery(server));
    }

    pub fn repair_applier(&mut self, server: usize) {
        let found = &mut self.fleet.servers[server];
        found.poisoned = false;
        if found.power != Power::Dead && found.channel.as_ref().is_some_and(|channel| channel.applier_error) {
            self.fleet.start_applier(server);
        }
    }
}
