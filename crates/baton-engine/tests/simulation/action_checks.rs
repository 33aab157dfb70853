//! Invariant checks that run when an operator acts: when it starts a failover, writes an epoch, makes a server
//! writable, repoints a server, or reports a healthy status.

use baton_core::{
    diagnose::analysis::Code,
    failover::recovery::{FailedRole, Phase, Recovery},
    model::{
        gtid::GtidSet,
        id::{Epoch, ServerAddr},
    },
    report::status::ClusterView,
};
use baton_engine::ports::JournalError;

use super::{
    api::is_job,
    check::leader_view,
    fleet::Fleet,
    server::{Power, index_of, uuid},
    sim::State,
    statements::{Response, Statement},
};

/// Time for which a replica must have received the primary's traffic to prove that the primary is alive, in
/// milliseconds.
const WITNESS_MS: u64 = 4000;
/// Time after a server's death during which an operator may still consider it dead, in milliseconds.
const GONE_MS: u64 = 10_000;
/// Number of failovers within the cooldown after which the next one must wait, whatever its cause.
const FAILOVERS_MAX: usize = 3;
/// Tolerance for the age of records, which operators learn with a delay, in milliseconds.
const AGE_SLACK_MS: u64 = 3000;
/// Time within which the status must report why clients cannot write (I6), in milliseconds.
const SHOWN_MS: u64 = 5000;

/// Time that a new leader needs to reach a steady state, in milliseconds. A receiver may take a second to retry its
/// connection.
const SETTLES_MS: u64 = 2000;
/// Longest time from a probe to the action that is based on it, in milliseconds.
const UNSEEN_MS: u64 = 150;

impl State {
    /// Checks whether a server belongs to a majority of servers that became unreachable for an operator at the same
    /// time.
    pub fn is_isolated(&self, operator: usize, server: &ServerAddr) -> bool {
        self.operators[operator].isolated.contains(&index_of(server))
    }

    /// Checks that a recovery that has just begun is justified (I7) and has evidence (I11). Another executor may begin
    /// an unfinished recovery again.
    ///
    /// `isolated` is whether the operator was cut off from most servers when it decided, which may be seconds ago.
    pub fn began(&mut self, operator: usize, isolated: bool, recovery: &Recovery, result: &Result<(), JournalError>) {
        let (record, executor) = (recovery.record.clone(), recovery.executor.clone());
        self.log_event(|| format!("{executor} begins {record} for {}: {result:?}", recovery.old_primary));
        if result.is_err() || recovery.part == FailedRole::IntermediatePrimary {
            return;
        }
        if recovery.phase != Phase::Pending {
            // The record was deleted during the recovery and is being recreated.
            self.faults.recoveries.insert(record, executor);
            return;
        }
        let before = self.faults.recoveries.insert(record.clone(), executor.clone());
        if before == Some(executor) {
            self.fleet.fail(|| format!("I7: recovery {record} was started twice by the same executor"));
        }
        if before.is_some() || recovery.cause.is_forced() || recovery.cause.is_switchover() {
            return;
        }
        let old = index_of(&recovery.old_primary);
        if recovery.cause.reopens() {
            if self.fleet.servers[old].open() {
                self.fleet
                    .fail(|| format!("I7: recovery {record} started to make server {old} writable, but it already is"));
            }
            return;
        }
        let idle = self.fleet.replicas_of(old).into_iter().all(|it| self.fleet.servers[it].idle);
        if idle && self.fleet.servers[old].runs() && self.fleet.now > self.faults.cause_until {
            self.fleet.fail(|| {
                format!("I7: failover {record} started although no replica had tried to connect to the primary")
            });
        }
        if let Some(witness) = self.witness(operator, old).filter(|_| self.fleet.now > self.faults.cause_until) {
            self.fleet
                .fail(|| format!("I7: failover {record} started while replica {witness} receives from the primary"));
        }
        if isolated && self.is_isolated(operator, &recovery.old_primary) {
            self.fleet
                .fail(|| format!("I7: failover {record} started although the operator lost most servers at once"));
        }
        if self.blocked(recovery) {
            self.fleet.fail(|| format!("I7: failover {record} started during the cooldown"));
        }
        if recovery.evidence.is_empty() {
            self.fleet.fail(|| format!("I11: failover {record} started without evidence"));
        }
    }

    /// Returns a replica that this operator can reach and that has received the primary's traffic for at least
    /// `WITNESS_MS`.
    fn witness(&self, operator: usize, primary: usize) -> Option<usize> {
        let operator_state = &self.operators[operator];
        let receives = |replica: &usize| {
            let channel = self.fleet.servers[*replica].channel.as_ref();
            let since = channel.and_then(|channel| channel.live_since);
            let asked = !operator_state.responses_dropped.contains(replica)
                && !operator_state.requests_dropped.contains(replica);
            asked && self.fleet.live(*replica) && since.is_some_and(|since| since + WITNESS_MS <= self.fleet.now)
        };
        self.fleet.replicas_of(primary).into_iter().filter(|it| !self.fleet.servers[*it].hidden).find(receives)
    }

    /// Checks whether the cooldown forbids this failover. It does after a recent failover, unless the primary's process
    /// is provably dead. After `FAILOVERS_MAX` recent failovers it always does.
    ///
    /// A stall after a death, or a death after a stall, counts as a different failure and is allowed once.
    fn blocked(&self, begun: &Recovery) -> bool {
        let recent = |created: u64| self.fleet.now - created + AGE_SLACK_MS < self.block_ms;
        let stored = self.api.records.values().filter(|stored| recent(stored.created));
        let all = stored.filter_map(|stored| stored.status.as_ref());
        let promoted =
            all.filter(|record| record.phase.promoted() && !record.cause.reopens() && !record.cause.is_switchover());
        let promoted: Vec<_> = promoted.collect();
        let server = &self.fleet.servers[index_of(&begun.old_primary)];
        let gone = server.power == Power::Dead || server.died_at.is_some_and(|at| at + GONE_MS > self.fleet.now);
        let stalled = |record: &Recovery| record.cause.analysis == Code::StalledPrimary.name();
        match promoted[..] {
            [] => false,
            [only] if !only.cause.is_forced() && stalled(only) != stalled(begun) => false,
            _ => promoted.len() >= FAILOVERS_MAX || !gone,
        }
    }

    /// Checks the invariants for a statement that a server has started to execute. `answer` is its first response.
    pub fn check_statement(&mut self, operator: usize, server: usize, statement: &Statement, answer: &Response) {
        match (statement, answer) {
            (Statement::SemiSyncReplica(true), Response::Done) => self.check_replica_is_persisted(server),
            (Statement::StartReceiver, Response::Done) => self.check_receiver_start(server),
            (Statement::WriteEpoch(epoch), Response::Wait | Response::Done) if *epoch > self.api.epoch => {
                self.fleet.fail(|| format!("I8: epoch {epoch} is written on server {server} before it is persisted"));
            }
            (Statement::Unfence, Response::Done) => {
                self.check_old_primary_is_fenced(server);
                self.check_promoter_is_current(operator, server);
                self.check_semi_sync_cannot_time_out(server);
            }
            _ => {}
        }
    }

    pub fn manages_semi_sync(&self) -> bool {
        self.jobs.as_ref().is_some_and(|policy| policy.semi_sync.is_some())
    }

    /// Checks that a replica is persisted as a semi-sync replica before semi-sync is enabled on it. This applies if
    /// Baton manages semi-sync and no recovery is running.
    fn check_replica_is_persisted(&mut self, server: usize) {
        let mut ackers = self.api.members.iter().flat_map(|members| &members.ackers);
        let written = ackers.any(|acker| index_of(acker) == server);
        if self.manages_semi_sync() && !written && self.under_way().is_none() {
            self.fleet
                .fail(|| format!("semi-sync: ACKs are enabled on server {server}, which is not in status.semiSync"));
        }
    }

    /// Checks that a server with managed semi-sync is not made writable while its commits would stop waiting for ACKs
    /// after a timeout (I1).
    fn check_semi_sync_cannot_time_out(&mut self, server: usize) {
        let found = &self.fleet.servers[server];
        if self.manages_semi_sync() && found.open() && found.source_side && found.has_default_timeout {
            self.fleet.fail(|| format!("I1: server {server} is made writable with the default semi-sync timeout"));
        }
    }

    /// Checks that a forced failover without semi-sync does not leave a reachable old primary writable (I3).
    fn check_old_primary_is_fenced(&mut self, server: usize) {
        let forced = self.api.unfinished().filter(|record| record.cause.is_forced());
        let Some(old) = forced.map(|record| index_of(&record.old_primary)).filter(|old| *old != server) else { return };
        let found = &self.fleet.servers[old];
        let lives = self.fleet.now > self.faults.cause_until && found.runs() && found.open() && found.waits_for() == 0;
        if lives && self.fleet.servers[server].open() {
            self.fleet.fail(|| format!("I3: server {server} is made writable while the old primary {old} still is"));
        }
    }

    /// Checks that a process does not make a server writable after another one has become the leader or executor (I3).
    fn check_promoter_is_current(&mut self, operator: usize, server: usize) {
        let executor = self.under_way().map(|record| record.executor.clone()).unwrap_or_default();
        let of_job = self.jobs.is_some() && operator + 1 == self.operators.len();
        let late = self.fleet.servers[server].open() && !self.fleet.servers[server].clock_was_set;
        if late && of_job != is_job(&executor) {
            let message =
                format!("I3: operator {operator} made server {server} writable while {executor:?} is the executor");
            self.fleet.fail(|| message);
        }
        if of_job {
            return;
        }
        let leads = |operator_state: &super::sim::OperatorState| {
            operator_state.process.as_ref().is_some_and(|it| it.leads(self.fleet.now))
        };
        let other = (0..self.operators.len()).find(|it| *it != operator && leads(&self.operators[*it]));
        let found = &self.fleet.servers[server];
        // Setting a server's clock back extends the promotion lock, which is a known limit.
        if let Some(other) = other.filter(|_| found.open() && !found.clock_was_set) {
            self.fleet
                .fail(|| format!("I3: operator {operator} made server {server} writable while operator {other} leads"));
        }
    }

    /// Checks that the status reports in time why clients cannot write (I6). This applies only if a leader has had time
    /// to notice.
    pub fn check_outage_is_reported(&mut self) {
        let confirmed_at = self.fleet.last_confirmed.map_or(0, |confirmed| confirmed.at);
        let quiet_since = confirmed_at.max(self.trouble_at);
        let healthy_since = self.healthy_since.take();
        let quiet = !self.clients_stopped && self.fleet.now > quiet_since + SHOWN_MS;
        if !quiet
            || self
                .operators
                .iter()
                .any(|operator_state| operator_state.leads && operator_state.led_since + SHOWN_MS > self.fleet.now)
        {
            return;
        }
        let Some(view) = leader_view(self) else { return };
        let healthy = view.writable.value == Some(true) && view.analyses.is_empty();
        // The status may have only just become healthy, so measure how long it stays so.
        self.healthy_since = healthy.then(|| healthy_since.unwrap_or(self.fleet.now));
        if self.healthy_since.is_some_and(|since| self.fleet.now > since + SHOWN_MS) {
            self.fleet.fail(|| "I6: no write was confirmed for 5 s, but the status is healthy".to_owned());
        }
    }

    /// Checks that nothing is written to the API server between the leader's startup and the first fault (I12).
    pub fn check_idle_writes(&mut self) {
        if self.trouble_at > 0 {
            return;
        }
        let (now, writes, before) = (self.fleet.now, self.api.writes, self.idle_writes);
        if before.is_some_and(|before| writes > before) {
            self.fleet.fail(|| "I12: an idle cluster wrote to the API server before the first fault".to_owned());
        }
        let settled = self
            .operators
            .iter()
            .any(|operator_state| operator_state.leads && operator_state.led_since + SETTLES_MS < now);
        self.idle_writes = before.or_else(|| settled.then_some(writes));
    }

    /// Checks that every condition, analysis and quarantine in the status has an explanation (I11).
    pub fn check_explanations(&mut self, view: &ClusterView) {
        self.check_members(view);
        let answers = [&view.writable, &view.replicating, &view.durable, &view.ready, &view.paused];
        let silent = answers.iter().any(|answer| answer.reason.is_empty() || answer.message.is_empty())
            || view.analyses.iter().any(|analysis| analysis.message.is_empty())
            || view.quarantined.iter().any(|it| it.reason.is_empty());
        if silent {
            self.fleet.fail(|| format!("I11: the status lacks a reason or message: {view:?}"));
        }
    }

    /// Checks that no two processes consider themselves the leader at the same time.
    pub fn check_single_leader(&mut self) {
        let now = self.fleet.now;
        let sure = self
            .operators
            .iter()
            .filter_map(|operator_state| operator_state.process.as_ref())
            .filter(|process| process.leads(now));
        let sure: Vec<_> = sure.map(|process| process.identity.clone()).collect();
        if sure.len() > 1 {
            self.fleet.fail(|| format!("leadership: {sure:?} are the leader at the same time"));
        }
    }
}

impl Fleet {
    /// Checks the invariants when a server is made writable under a promotion lock for the epoch `writable_epoch`.
    pub fn check_promotion(&mut self, index: usize, writable_epoch: Epoch) {
        self.check_rows(index);
        if self.servers[index].has_partial_clone() {
            self.fail(|| format!("rebuild: server {index} has an incomplete clone and is made writable"));
        }
        let newest = self.newest_epoch(index);
        // A rollback without replicas does not wait for its epoch row. Commits wait until the protection is lowered.
        let will_lower = self.lowers && self.servers[index].waits_for() > 0 && newest <= writable_epoch;
        if newest != writable_epoch && !will_lower {
            self.fail(|| {
                format!("I8: server {index} is made writable in epoch {writable_epoch} but has epoch {newest}")
            });
        }
        // In a switchover between two servers, the ACKs start only when the old primary has rejoined.
        if self.servers.len() > 2
            && self.servers[index].waits_for() > 0
            && !self.servers[index].ack_proven
            && !will_lower
        {
            self.fail(|| format!("I6: server {index} is made writable before a commit on it got an ACK"));
        }
        let written = |server: &super::server::Server| !server.executed.is_empty();
        let epochs = self.epochs.iter().fold(GtidSet::default(), |set, (row, _)| set.union(row));
        let empty = self.servers[index].executed.subtract(&epochs).is_empty();
        if empty && self.servers.iter().any(|it| it.index != index && written(it)) {
            self.fail(|| format!("I1: server {index} is made writable while it is empty and other servers have data"));
        }
        let strays = self.strays.subtract(&self.strays.subtract(&self.servers[index].log()));
        if !strays.is_empty() {
            self.fail(|| format!("I5: server {index} is made writable with errant transactions {strays}"));
        }
    }

    /// Checks that a server with errant transactions is not made a replica (I5). An existing replica may follow its
    /// source to a new address.
    pub fn check_new_source(&mut self, index: usize, source: usize) {
        let life = self.servers[source].life;
        if self.servers[index].channel.as_ref().is_some_and(|it| it.source == source && it.life != life) {
            return;
        }
        let all = |server: usize| {
            let found = &self.servers[server];
            found.channel.iter().fold(found.log(), |set, channel| set.union(&channel.received))
        };
        let own: GtidSet = all(index).subtract(&all(source));
        let own = own.subtract(&own.of_source(&uuid(source)));
        // An errant write between the probe and this statement can only be detected by the next probe.
        let unseen = self.stray_at.is_some_and(|(server, at)| server == index && self.now < at + UNSEEN_MS);
        if !own.is_empty() && !unseen {
            self.fail(|| format!("I5: server {index} becomes a replica of {source} with errant transactions {own}"));
        }
    }
}
