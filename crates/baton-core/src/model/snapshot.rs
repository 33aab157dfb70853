//! The known state of one cluster at one moment: each server's latest observation, the result of its latest probe, and
//! the time for which each replica has received nothing from its source.
//!
//! A snapshot is built by applying probe results in the order of their arrival. It distinguishes a server that was
//! never probed, a server that cannot be reached, and an observation that is old.

mod admitted;
pub mod awaited;
pub mod contact;
mod lag;
pub mod lost_transactions;
mod recreated;
pub mod scope;
mod scoping;
mod skipped;
mod source_test;
mod stall;
#[cfg(test)]
mod tests;
pub mod watermark;
pub mod workload;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use self::{
    awaited::Awaited,
    contact::SourceContact,
    lost_transactions::{LostTransactions, Outage},
    scope::Scope,
    watermark::{Checkpoints, Watermark},
    workload::Workload,
};
pub use self::{lag::Lag, source_test::TestStart, stall::Stall};
use super::{
    gtid::GtidSet,
    id::ServerAddr,
    membership::MembershipState,
    observation::{ApplyRate, Channel, Failure, FailureKind, Observation, ProbeResult, Receiver, SemiSyncSource},
    time::Mono,
    version::Flavor,
};
use crate::rules::{Rule, holds};

/// Minimum number of consecutive probes without a sign of life before a response counts as a return from an outage.
const OUTAGE_PROBES: u32 = 2;
/// Largest number of connections that a process can close or leave unanswered while it ends and starts again.
const TIMEOUTS_OF_A_CRASH: u32 = 3;
/// Longest time between two probes of a primary that responds, in milliseconds.
const PROBE_GAP_MS: u64 = 1500;

/// The known state of one server.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct ServerState {
    /// Whether the server has been listed in the spec or selected as a pod. Such a server leaves the cluster when it is
    /// no longer listed or selected.
    pub named: bool,
    /// The latest successful probe.
    pub last: Option<Observation>,
    /// The latest failed probe, if it is newer than the latest successful one.
    pub failure: Option<Failure>,
    /// Start of the current series of failed probes.
    pub failing_since: Option<Mono>,
    /// Number of consecutive failed probes.
    pub failures: u32,
    /// Time of the latest probe that showed a sign of the server's source: a heartbeat, a transaction or a new
    /// connection.
    pub heard_at: Option<Mono>,
    /// The history of each channel's contact with its source, by channel name.
    pub hearing: BTreeMap<String, SourceContact>,
    /// Start of the current series of probes without a sign of life. An error that only a running server can return
    /// ends the series.
    #[serde(rename = "mute_since")]
    pub unresponsive_since: Option<Mono>,
    /// Number of consecutive probes without a sign of life.
    #[serde(rename = "mute_looks")]
    pub unresponsive_probes: u32,
    /// Time at which the server last returned from an outage. Its replication errors may date from the time when it was
    /// cut off itself.
    pub back_at: Option<Mono>,
    /// Time of the latest sign of life: a successful probe, or an error that only a running server can return.
    pub alive_at: Option<Mono>,
    /// Time since which every probe has shown the server as not writable.
    pub closed_since: Option<Mono>,
    /// For a server that returned from an outage not writable: the time when it was last seen writable, and its
    /// source-side semi-sync settings then. Its commits were confirmed under those settings, whatever a restart has
    /// left of them.
    pub opened_with: Option<(Mono, Option<SemiSyncSource>)>,
    /// Time since which sessions have waited for semi-sync ACKs while no transaction was committed.
    pub stuck_since: Option<Mono>,
    /// Set while commits hang although none waits for a semi-sync ACK.
    pub stall: Option<Stall>,
    /// Errant transactions: those on this server that a later probe of the primary did not show.
    pub errant: GtidSet,
    /// Time since which the set of errant transactions is unchanged, or `None` if the server has not been compared with
    /// the primary.
    pub errant_since: Option<Mono>,
    /// Whether the server was seen writable without lossless semi-sync while it was not the primary, or may have shut
    /// down unseen. It may then have confirmed commits that no other server has.
    pub loose: bool,
    /// Semi-sync replicas that were connected before this server's outage and may still reconnect.
    pub awaited: Awaited,
    /// Set if the server lost transactions that it may have acknowledged, and has not caught up yet.
    pub forgot: Option<LostTransactions>,
    /// Whether discovery added the address only because a client at that host reads a binary log.
    #[serde(default)]
    pub listed: bool,
    /// The start of the server's source test. `None` if it has none, or had it at its first probe already.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub source_test: Option<TestStart>,
    /// Older transactions of the primary that this replica lacks, although it has received the newest ones.
    #[serde(default, skip_serializing_if = "GtidSet::is_empty")]
    pub skipped: GtidSet,
    /// Set while the primary does not list this semi-sync replica as connected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unlisted: Option<Watermark>,
    /// The lag behind the primary.
    #[serde(default)]
    pub lag: Lag,
    /// The recent GTID sets of a writable server.
    #[serde(default)]
    pub checkpoints: Checkpoints,
    /// Whether something other than a restart may have made the server read-only.
    #[serde(default)]
    pub closed_by_user: bool,
    /// Number of probes in the current outage that got no response, not even a refused connection. The first of them
    /// may be the connection that a dying process closed.
    #[serde(default)]
    pub timeouts: u32,
    /// Set after Baton failed to restart the running replication threads, and so may have left them stopped: the time by
    /// which its statements have ended on the server.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restart_ends_at: Option<Mono>,
}

/// The reachability of a server according to its latest probe.
#[derive(Debug, Clone, PartialEq)]
pub enum Reach<'a> {
    /// The server has not been probed yet.
    Unknown,
    /// The latest probe succeeded.
    Answering(&'a Observation),
    /// The latest probe failed. Any earlier observation may be old.
    Failing(&'a Failure),
}

impl ServerState {
    /// Returns the result of the latest probe.
    pub fn reach(&self) -> Reach<'_> {
        match (&self.failure, &self.last) {
            (Some(failure), _) => Reach::Failing(failure),
            (None, Some(observation)) => Reach::Answering(observation),
            (None, None) => Reach::Unknown,
        }
    }

    /// Whether the address is that of a binlog reader: a client there reads a binary log, and no MySQL server ever
    /// responded there.
    pub fn is_binlog_reader(&self) -> bool {
        let no_server = |failure: &Failure| !failure.kind.alive() || failure.kind == FailureKind::NotMysql;
        self.listed && !self.named && self.last.is_none() && self.failure.as_ref().is_some_and(no_server)
    }

    /// Returns the latest observation, provided that the latest probe succeeded.
    pub fn answering(&self) -> Option<&Observation> {
        match self.reach() {
            Reach::Answering(observation) => Some(observation),
            Reach::Unknown | Reach::Failing(_) => None,
        }
    }

    /// Applies one probe result. A result is ignored if it ended or began before the latest known one. The probe that
    /// follows an action can overtake a periodic probe, which then shows the state from before the action.
    pub fn apply(&mut self, probe: ProbeResult) {
        let at = probe.as_ref().map_or_else(|failure| failure.at, |seen| seen.at);
        let overtaken = |seen: &Observation| self.last.as_ref().is_some_and(|last| seen.began() < last.began());
        if self.probed_at() > Some(at) || probe.as_ref().is_ok_and(|seen| overtaken(seen)) {
            return;
        }
        match probe {
            Ok(mut observation) => {
                observation.apply_rate = ApplyRate::after(self.last.as_ref(), &observation);
                let returned = self.unresponsive_probes > 0;
                if self.last.as_ref().is_none_or(|last| shows_contact(last, &observation)) {
                    self.heard_at = Some(observation.at);
                }
                self.hearing = SourceContact::all(&self.hearing, self.last.as_ref(), &observation);
                self.track_source_test(&observation);
                let closed = !observation.settings.writable();
                self.closed_since = closed.then(|| self.closed_since(&observation));
                self.opened_with = self.opened_with(closed, returned);
                self.closed_by_user = closed && self.is_closed_by_user(&observation, returned);
                self.checkpoints.fold(&observation);
                self.awaited.fold(self.last.as_ref(), &observation, returned);
                self.stuck_since = self.stuck_with(&observation);
                self.stall = Stall::fold(self.stall, self.last.as_ref(), &observation);
                let outage = self.outage();
                self.forgot = LostTransactions::fold(self.forgot.take(), self.last.as_ref(), &observation, outage);
                self.timeouts = 0;
                self.proved_alive(observation.at);
                self.last = Some(*observation);
                self.failure = None;
                self.failing_since = None;
                self.failures = 0;
            }
            Err(failure) => {
                self.closed_since = None;
                self.failing_since.get_or_insert(failure.at);
                self.failures = self.failures.saturating_add(1);
                let is_silent = !failure.kind.alive() && failure.kind != FailureKind::Refused;
                self.timeouts = self.timeouts.saturating_add(u32::from(is_silent));
                if failure.kind.alive() {
                    self.proved_alive(failure.at);
                } else {
                    self.unresponsive_since.get_or_insert(failure.at);
                    self.unresponsive_probes = self.unresponsive_probes.saturating_add(1);
                }
                self.failure = Some(failure);
            }
        }
    }

    /// Notes that another process promoted this server. The stored observation still shows a replica, so the server
    /// would otherwise appear to have a source and to have been read-only for a long time.
    pub fn made_primary(&mut self) {
        self.last.iter_mut().for_each(|seen| seen.channels.clear());
        self.closed_since = None;
    }

    /// Returns what the failed probes since the last successful one have shown.
    fn outage(&self) -> Outage {
        match (self.unresponsive_probes, self.timeouts) {
            (0, _) => Outage::None,
            (_, ..=TIMEOUTS_OF_A_CRASH) => Outage::Process,
            _ => Outage::Host,
        }
    }

    /// Checks whether the server's process is gone: its host refuses connections.
    pub(crate) fn refuses_connections(&self) -> bool {
        self.failure.as_ref().is_some_and(|failure| failure.kind == FailureKind::Refused)
    }

    /// Checks whether the server's process ended right after its last successful probe, so that this probe shows its
    /// last state.
    pub(crate) fn died_after_last_probe(&self) -> bool {
        let gap_ms = self.failing_since.zip(self.last.as_ref()).map(|(since, last)| since.since_ms(last.at));
        self.refuses_connections() && self.outage() == Outage::Process && gap_ms.is_some_and(|ms| ms <= PROBE_GAP_MS)
    }

    /// Checks whether a writable server went silent, and is not known to be the same process now. A clean shutdown confirms
    /// the commits that wait for an ACK (M1).
    fn may_have_shut_down_unseen(&self, now: &Observation) -> bool {
        let has_restarted = |last: &Observation| !lost_transactions::is_same_process(last, now);
        self.outage() == Outage::Host
            && self.last.as_ref().is_some_and(|last| last.settings.writable() && has_restarted(last))
            && holds(Rule::UnseenShutdown)
    }

    fn is_closed_by_user(&self, now: &Observation, returned: bool) -> bool {
        let Some(last) = &self.last else { return now.channels.is_empty() && !now.setup.is_unwritten };
        let has_run_since = !returned || lost_transactions::is_same_process(last, now);
        match last.settings.writable() {
            true => has_run_since,
            // `offline_mode` alone prepares a shutdown, and ends with it.
            false => self.closed_by_user && (has_run_since || last.settings.read_only),
        }
    }

    fn proved_alive(&mut self, at: Mono) {
        if self.unresponsive_probes >= OUTAGE_PROBES {
            self.back_at = Some(at);
        }
        self.alive_at = Some(at);
        self.unresponsive_since = None;
        self.unresponsive_probes = 0;
    }

    /// Restarts the time for which the server counts as read-only at `now`.
    pub fn count_closed_from(&mut self, now: Mono) {
        self.closed_since = self.closed_since.map(|since| since.max(now));
    }

    /// Returns the time since which a server that is not writable counts as such. A replica is read-only on purpose, so
    /// the time restarts when its channel is removed.
    fn closed_since(&self, now: &Observation) -> Mono {
        let left = now.channels.is_empty() && self.last.as_ref().is_some_and(|last| !last.channels.is_empty());
        self.closed_since.filter(|_| !left).unwrap_or(now.at)
    }

    /// Returns the semi-sync settings with which the server was last seen writable, for the field `opened_with`. They
    /// are kept only after an outage. Without an outage, a change of the semi-sync settings between two probes may have
    /// been made while the server was still writable.
    fn opened_with(&mut self, closed: bool, returned: bool) -> Option<(Mono, Option<SemiSyncSource>)> {
        let open = self.last.as_ref().filter(|last| returned && last.settings.writable());
        let just_closed = open.map(|last| (last.at, last.semi_sync.source.clone()));
        if closed { just_closed.or(self.opened_with.take()) } else { None }
    }

    fn stuck_with(&self, now: &Observation) -> Option<Mono> {
        let unchanged = self.last.as_ref().is_some_and(|last| last.executed == now.executed);
        let waiting = now.semi_sync.source.as_ref().is_some_and(|source| source.waiting > 0);
        waiting.then(|| self.stuck_since.filter(|_| unchanged).unwrap_or(now.at))
    }

    /// Returns the end time of the latest probe, whether it succeeded or failed.
    pub fn probed_at(&self) -> Option<Mono> {
        let failed = self.failure.as_ref().map(|failure| failure.at);
        failed.max(self.last.as_ref().map(|seen| seen.at))
    }

    /// Returns the time for which this replica has shown no sign of its source, in milliseconds. The interval lies
    /// between two probes, so the silence is observed and not assumed. Returns `None` if the replica does not respond.
    pub(crate) fn silence_ms(&self) -> Option<u64> {
        let observation = self.answering()?;
        Some(observation.began().since_ms(self.heard_at.unwrap_or(observation.at)))
    }
}

/// Returns whether the probe of the primary began after the probe `seen` ended. GTID sets only grow, so only this order
/// proves that a transaction in `seen` is errant.
pub fn in_order(seen: &Observation, primary: &Observation) -> bool {
    primary.began() >= seen.at
}

/// Returns the transactions of `seen` that `primary` lacks.
///
/// Returns `None` if the probes are not [`in_order`], if the flavors differ, or if MariaDB's binary log settings make
/// the comparison impossible. On MariaDB the result is keyed by domain and server ID, and its intervals may include
/// sequence numbers that other servers used.
pub fn extra(seen: &Observation, primary: &Observation) -> Option<GtidSet> {
    let flavor = |seen: &Observation| seen.identity.version.flavor;
    match (flavor(seen), flavor(primary)) {
        _ if !in_order(seen, primary) => None,
        (Flavor::MySql, Flavor::MySql) => Some(seen.executed.subtract(&primary.executed)),
        // The primary must log replicated transactions, or it would appear to lack them.
        (Flavor::MariaDb, Flavor::MariaDb)
            if seen.settings.log_bin && primary.settings.log_bin && primary.settings.log_replica_updates =>
        {
            Some(seen.written.binlog_extra(&primary.written))
        }
        _ => None,
    }
}

/// Returns whether any channel shows a sign of a live source since `before`.
fn shows_contact(before: &Observation, now: &Observation) -> bool {
    let contact_on = |channel: &Channel| match before.channels.iter().find(|old| old.name == channel.name) {
        Some(old) => channel.heard_since(old),
        None => channel.receiver == Receiver::Running,
    };
    now.channels.iter().any(contact_on)
}

/// The known state of one cluster at one moment.
#[derive(Debug, Clone, PartialEq, Default, Serialize, Deserialize)]
pub struct Snapshot {
    /// Time of the snapshot.
    pub at: Mono,
    /// Every server of the cluster by the address Baton uses for it.
    pub servers: BTreeMap<ServerAddr, ServerState>,
    /// The server that was last seen writable with this cluster's replicas, or that a recovery promoted.
    pub primary: Option<ServerAddr>,
    /// Start of uninterrupted monitoring: the time when the operator began to probe, or resumed after a pause of its
    /// own process.
    pub watching_since: Mono,
    /// The persisted semi-sync membership.
    pub ledger: MembershipState,
    /// Which channels, transactions and filters are the cluster's own. Already applied to all stored observations.
    #[serde(default)]
    pub scope: Scope,
    /// The scheduled events and the replication channels from outside the cluster, which move with the primary.
    #[serde(default)]
    pub workload: Workload,
}

impl Snapshot {
    /// Applies one probe result. A result for a server that is not a member is ignored.
    pub fn apply(&mut self, addr: &ServerAddr, mut probe: ProbeResult) {
        if let Ok(seen) = &mut probe {
            self.scope.apply(addr, seen);
        }
        let (responded, first) = (probe.is_ok(), self.last(addr).is_none());
        // The manager of an instance lets no shutdown confirm a commit.
        let is_unguarded = self.primary.as_ref() != Some(addr) && !self.scope.instances.contains(addr);
        if let Some(server) = self.servers.get_mut(addr) {
            server.loose |= is_unguarded && probe.as_ref().is_ok_and(|seen| server.may_have_shut_down_unseen(seen));
            server.apply(probe);
        }
        let primary_failed = !responded && self.primary.as_ref() == Some(addr);
        self.workload.unreachable |= primary_failed;
        self.ledger.progress.raised.take_if(|_| primary_failed);
        if responded && first {
            self.check_replaced_pod(addr);
        }
        match responded && self.primary.is_some() {
            true if self.primary.as_ref() == Some(addr) => self.compare_with_primary(addr),
            true => {
                self.note_unsafe_writes(addr);
                self.note_skipped(addr);
            }
            false => {}
        }
    }

    /// Sets the primary. If it has changed, the errant sets of the other servers are computed again against it. If the
    /// new primary has never been seen, the old sets stay until it is.
    pub fn follow(&mut self, primary: Option<ServerAddr>) {
        let changed = primary != self.primary;
        self.primary = primary;
        self.ledger.progress.raised.take_if(|_| changed);
        if let Some(addr) = self.primary.clone().filter(|addr| changed && self.last(addr).is_some()) {
            self.compare_with_primary(&addr);
        }
    }

    /// Records whether a server other than the primary is writable without lossless semi-sync.
    fn note_unsafe_writes(&mut self, addr: &ServerAddr) {
        let Some(state) = self.servers.get_mut(addr) else { return };
        let alone = |seen: &Observation| !seen.semi_sync.source.as_ref().is_some_and(SemiSyncSource::lossless);
        state.loose |= state.last.as_ref().is_some_and(|seen| seen.settings.writable() && alone(seen));
    }

    /// Adds the servers from the spec, and marks new and existing ones as listed in the spec (`named`).
    pub fn adopt<'a>(&mut self, named: impl IntoIterator<Item = &'a ServerAddr>) {
        for addr in named {
            self.servers.entry(addr.clone()).or_default().named = true;
        }
    }

    /// Updates each server's errant set from the primary's latest probe. A server is compared only if that probe began
    /// after the server's own probe ended, because GTID sets grow between probes.
    fn compare_with_primary(&mut self, addr: &ServerAddr) {
        let Some(own) = self.servers.remove(addr) else { return };
        if let Some(primary) = &own.last {
            self.workload.observe(primary);
            self.advance_watermarks(primary);
        }
        let empty = |state: &ServerState| state.last.as_ref().is_none_or(|seen| seen.executed.is_empty());
        let all_empty = empty(&own) && self.servers.values().all(empty);
        for state in self.servers.values_mut() {
            if let (Some(forgot), Some(primary)) = (&mut state.forgot, &own.last) {
                forgot.owe(primary, all_empty);
            }
            match state.last.as_ref().zip(own.last.as_ref()) {
                Some((seen, primary)) => {
                    state.lag.fold(seen, primary);
                    if let Some(extra) = extra(seen, primary)
                        && (extra != state.errant || state.errant_since.is_none())
                    {
                        (state.errant, state.errant_since) = (extra, Some(primary.at));
                    }
                }
                None => state.errant = GtidSet::default(),
            }
        }
        let own = ServerState {
            errant: GtidSet::default(),
            errant_since: None,
            loose: false,
            forgot: None,
            unlisted: None,
            lag: Lag::default(),
            ..own
        };
        self.servers.insert(addr.clone(), own);
    }

    /// Returns the server's latest observation, if the server responds.
    pub fn answering(&self, addr: &ServerAddr) -> Option<&Observation> {
        self.servers.get(addr)?.answering()
    }

    /// Returns the server's latest observation, even if the server does not respond now.
    pub fn last(&self, addr: &ServerAddr) -> Option<&Observation> {
        self.servers.get(addr)?.last.as_ref()
    }

    /// Returns whether a replication account is available for a server. That is so if the server has a channel, if the
    /// Secret has an account (`named`), or if Baton can read one from any member. A member that has not been checked
    /// yet is assumed to have one.
    pub fn has_account(&self, addr: &ServerAddr, named: bool) -> bool {
        let replicates = self.last(addr).is_some_and(|seen| !seen.channels.is_empty());
        let shows = |state: &ServerState| state.last.as_ref().is_some_and(|seen| !seen.no_account);
        named || replicates || self.servers.values().any(shows)
    }

    /// Returns Baton's address for a server that another server refers to by `addr` or by UUID.
    pub fn resolve(&self, addr: Option<&ServerAddr>, uuid: Option<&str>) -> Option<&ServerAddr> {
        let by_uuid = |(_, state): &(&ServerAddr, &ServerState)| {
            uuid.is_some() && state.last.as_ref().map(|seen| seen.identity.uuid.as_str()) == uuid
        };
        let by_uuid = self.servers.iter().find(by_uuid).map(|(key, _)| key);
        let by_addr = || addr.and_then(|addr| self.servers.get_key_value(addr)).map(|(key, _)| key);
        let by_report = || {
            let reports =
                |state: &ServerState| state.last.as_ref().and_then(|seen| seen.identity.reported.as_ref()) == addr;
            self.servers.iter().find(|(_, state)| addr.is_some() && reports(state)).map(|(key, _)| key)
        };
        by_uuid.or_else(by_addr).or_else(by_report)
    }

    /// Returns Baton's address for the source of a channel.
    pub fn source_of<'a>(&'a self, channel: &Channel) -> Option<&'a ServerAddr> {
        self.resolve(channel.source.as_ref(), channel.source_uuid.as_deref())
    }

    /// Returns whether `from` is `to` or replicates from it, directly or indirectly, according to the latest
    /// observations.
    pub fn leads_to(&self, from: &ServerAddr, to: &ServerAddr) -> bool {
        let sources = |addr: &ServerAddr| {
            let channels = self.last(addr).into_iter().flat_map(|seen| &seen.channels);
            channels.filter_map(|channel| self.source_of(channel)).collect::<Vec<_>>()
        };
        let (mut open, mut known) = (vec![from], BTreeSet::from([from]));
        while let Some(addr) = open.pop() {
            open.extend(sources(addr).into_iter().filter(|source| known.insert(source)));
        }
        known.contains(to)
    }

    /// Returns the direct replicas of a server that do not respond, each with the reason.
    pub(crate) fn absent_replicas_of(&self, source: &ServerAddr) -> BTreeMap<ServerAddr, String> {
        let replicas = self.replicas_of(source).into_iter();
        let absent = replicas.filter_map(|(addr, state)| Some((addr, state.failure.as_ref()?)));
        absent
            .map(|(addr, failure)| (addr.clone(), format!("the server does not respond: {}", failure.shown())))
            .collect()
    }

    /// Returns the direct replicas of a server according to their last known channels, whether or not they respond.
    pub fn replicas_of(&self, source: &ServerAddr) -> Vec<(&ServerAddr, &ServerState)> {
        let follows = |state: &ServerState| {
            let channels = state.last.iter().flat_map(|seen| &seen.channels);
            channels.filter_map(|channel| self.source_of(channel)).any(|found| found == source)
        };
        self.servers.iter().filter(|(addr, state)| *addr != source && follows(state)).collect()
    }
}
