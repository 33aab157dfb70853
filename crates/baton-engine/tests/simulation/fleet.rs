//! The simulated servers and the network between them: commits, confirmations to clients, freezes, crashes and
//! restarts.
//!
//! Nothing in this module waits. Anything that happens later is an [`Event`] in a queue, which a single task processes.

use std::collections::{BTreeMap, BTreeSet};

use baton_core::model::{gtid::GtidSet, id::Epoch, observation::Receiver};

use super::{
    coverage::Coverage,
    feed::{Change, Upstream},
    random::Random,
    server::{Channel, Commit, Power, Server, one},
    unanswered::Unanswered,
};

/// Time without traffic after which a receiver drops its connection (`replica_net_timeout`), in milliseconds.
pub const NET_TIMEOUT_MS: u64 = 2000;
/// Pause between two connection attempts of a receiver, in milliseconds.
pub const CONNECT_RETRY_MS: u64 = 1000;

/// An event that is scheduled for a later time.
#[derive(Debug, Clone)]
pub enum Event {
    /// The source's new transactions arrive at this replica.
    Deliver(usize),
    /// A replica's semi-sync ACK arrives at its source.
    Ack {
        from: usize,
        to: usize,
        set: GtidSet,
    },
    /// A replica finishes applying these transactions.
    Apply(usize, GtidSet),
    /// A replica's receiver tries to connect, if its generation is still this one.
    Connect(usize, u64),
    /// A replica's receiver checks for a network timeout, if its generation is still this one.
    Silence(usize, u64),
    /// A client's write arrives at this server.
    Write(usize),
    /// The next client chooses a server to write to.
    Client,
    /// The source of the outside feed commits a transaction.
    Feed,
    /// The clone into this server takes its next step.
    Clone(usize),
    /// The fault with this index in the plan starts. `Undo` ends it.
    Fault(usize),
    Undo(usize),
    Boot(usize),
    /// All faults end, and dead servers restart.
    Heal,
}

/// A commit that was confirmed to a client.
#[derive(Debug, Clone, Copy)]
pub struct Confirmation {
    pub at: u64,
    pub server: usize,
    /// The server's value of [`Server::opened`] at that time.
    pub opened: u64,
}

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent options")]
pub struct Fleet {
    pub now: u64,
    pub servers: Vec<Server>,
    /// Broken network links. Traffic from the first server to the second is dropped.
    pub cut: BTreeSet<(usize, usize)>,
    pub heartbeat_ms: u64,
    /// Whether the servers can run source tests and defer syncing.
    pub untuned: bool,
    /// Whether servers report their connected replicas, which enables discovery.
    pub lists_replicas: bool,
    /// Whether lossless semi-sync is in effect, so that no confirmed commit may be lost.
    pub semi_sync: bool,
    /// Whether Baton turns semi-sync off while no replica can send ACKs.
    pub lowers: bool,
    pub queue: BTreeMap<(u64, u64), Event>,
    pub random: Random,
    sequence: u64,
    pub sessions: u64,
    /// The transactions that wrote an epoch row, each with its epoch.
    pub epochs: Vec<(GtidSet, Epoch)>,
    /// Errant transactions that users wrote on replicas.
    pub strays: GtidSet,
    /// Server and time of the last errant write.
    pub stray_at: Option<(usize, u64)>,
    pub acknowledged: GtidSet,
    pub unanswered: Unanswered,
    /// Transactions that clients have read on a routed server.
    pub read: GtidSet,
    pub last_confirmed: Option<Confirmation>,
    pub confirmed_count: u64,
    /// Number of times that a server became writable as the primary.
    pub openings: u64,
    /// Description of the first invariant violation.
    pub broken: Option<String>,
    /// The source of the outside feed, if there is one.
    pub upstream: Option<Upstream>,
    /// Number of binlog readers.
    pub readers: usize,
    /// Transactions that Baton wrote: epoch rows and empty commits.
    pub own: GtidSet,
    pub coverage: Coverage,
}

impl Fleet {
    pub fn new(servers: Vec<Server>, heartbeat_ms: u64, random: Random, semi_sync: bool) -> Self {
        Self {
            now: 0,
            servers,
            cut: BTreeSet::new(),
            heartbeat_ms,
            untuned: false,
            lists_replicas: false,
            semi_sync,
            lowers: false,
            queue: BTreeMap::new(),
            random,
            sequence: 0,
            sessions: 0,
            epochs: Vec::new(),
            strays: GtidSet::default(),
            stray_at: None,
            acknowledged: GtidSet::default(),
            unanswered: Unanswered::default(),
            read: GtidSet::default(),
            last_confirmed: None,
            confirmed_count: 0,
            openings: 0,
            broken: None,
            upstream: None,
            readers: 0,
            own: GtidSet::default(),
            coverage: Coverage::default(),
        }
    }

    pub fn after(&mut self, ms: u64, event: Event) {
        self.sequence += 1;
        self.queue.insert((self.now + ms, self.sequence), event);
    }

    pub fn arrives(&self, from: usize, to: usize) -> bool {
        !self.cut.contains(&(from, to))
    }

    /// Records an invariant violation. Only the first one is kept.
    pub fn fail(&mut self, reason: impl FnOnce() -> String) {
        if self.broken.is_none() {
            self.broken = Some(reason());
        }
    }

    pub fn replicas_of(&self, source: usize) -> Vec<usize> {
        let follows = |server: &&Server| server.channel.as_ref().is_some_and(|channel| channel.source == source);
        self.servers.iter().filter(follows).map(|server| server.index).collect()
    }

    /// Checks whether a channel's source is running at the address configured on the replica.
    pub fn finds(&self, channel: &Channel) -> bool {
        let source = &self.servers[channel.source];
        source.runs() && source.life == channel.life
    }

    /// Checks whether a replica's receiver is connected and gets its source's traffic.
    pub fn live(&self, replica: usize) -> bool {
        let server = &self.servers[replica];
        let running = |channel: &&Channel| channel.receiver == Receiver::Running;
        server.runs()
            && server
                .channel
                .as_ref()
                .filter(running)
                .is_some_and(|channel| self.finds(channel) && self.arrives(channel.source, replica))
    }

    /// Returns the replicas that a source counts as connected semi-sync replicas.
    pub fn semi_sync_replicas(&self, source: usize) -> BTreeSet<usize> {
        let acks = |index: &usize| {
            let channel = self.servers[*index].channel.as_ref().filter(|it| it.life == self.servers[source].life);
            channel.is_some_and(|channel| channel.acks && channel.receiver == Receiver::Running)
        };
        self.replicas_of(source).into_iter().filter(acks).collect()
    }

    /// Checks whether a commit on this server would be confirmed to its client now.
    pub fn acknowledges(&self, index: usize) -> bool {
        let server = &self.servers[index];
        let reaches = |replica: &usize| self.live(*replica) && self.arrives(*replica, index);
        server.runs()
            && server.open()
            && self.semi_sync_replicas(index).iter().filter(|it| reaches(it)).count() >= server.waits_for()
    }

    /// Returns the highest epoch whose row this server has committed.
    pub fn newest_epoch(&self, index: usize) -> Epoch {
        let executed = &self.servers[index].executed;
        let found = self.epochs.iter().filter(|(set, _)| executed.contains(set));
        found.map(|(_, epoch)| *epoch).max().unwrap_or_default()
    }

    /// Writes a new transaction to the binary log. It commits once enough replicas have sent a semi-sync ACK.
    pub fn commit(&mut self, index: usize, client: bool) -> GtidSet {
        let server = &mut self.servers[index];
        server.written += 1;
        let set = one(index, server.written);
        if !client {
            self.own = self.own.union(&set);
        }
        let commit = Commit { set: set.clone(), client, acked_by: BTreeSet::new() };
        if server.disk_stalls {
            server.hung.push((self.now, commit));
            return set;
        }
        server.waiting.push(commit);
        self.release(index);
        self.spread(index);
        set
    }

    /// Commits the row for `epoch`, and checks that the server has no equal or higher epoch (I8).
    pub fn commit_epoch(&mut self, index: usize, epoch: Epoch) {
        let newest = self.newest_epoch(index);
        if newest >= epoch {
            self.fail(|| format!("I8: epoch {epoch} is written on server {index}, which already has epoch {newest}"));
        }
        // Register the transaction before it can commit, so that its epoch is found immediately.
        let set = one(index, self.servers[index].written + 1);
        self.epochs.push((set, epoch));
        self.commit(index, false);
    }

    /// Commits the waiting transactions that have enough semi-sync ACKs, in order, and confirms them to the clients
    /// that are still connected.
    pub fn release(&mut self, index: usize) {
        let needed = self.servers[index].waits_for();
        while self.servers[index].waiting.first().is_some_and(|commit| commit.acked_by.len() >= needed) {
            let server = &mut self.servers[index];
            let commit = server.waiting.remove(0);
            server.ack_proven |= needed > 0;
            server.executed = server.executed.union(&commit.set);
            if commit.client {
                self.acknowledged = self.acknowledged.union(&commit.set);
                self.confirmed_count += 1;
                self.record_confirmation(index, &commit.set);
            }
        }
    }

    /// Records a confirmed commit, and checks I3 from the clients' point of view. Once a newer primary has confirmed a
    /// commit, an older one may confirm only in-flight commits that the newer one has too.
    fn record_confirmation(&mut self, index: usize, set: &GtidSet) {
        let confirmation = Confirmation { at: self.now, server: index, opened: self.servers[index].opened };
        if self.semi_sync
            && self.last_confirmed.is_some_and(|before| before.opened == confirmation.opened && before.server != index)
        {
            self.fail(|| format!("I3: server {index} confirmed {set} but was never promoted"));
        }
        let Some(before) = self.last_confirmed.filter(|before| before.opened > confirmation.opened) else {
            self.last_confirmed = Some(confirmation);
            return;
        };
        if self.semi_sync && !self.servers[before.server].log().contains(set) {
            self.fail(|| {
                format!("I3: server {index} confirmed {set}, which the newer primary {} lacks", before.server)
            });
        }
    }

    /// Disconnects a server's clients. They never learn the outcome of their pending commits.
    pub fn cut_off_clients(&mut self, index: usize) {
        self.leave_unanswered(index);
        let Server { waiting, hung, .. } = &mut self.servers[index];
        let under_way = waiting.iter_mut().chain(hung.iter_mut().map(|(_, commit)| commit));
        under_way.for_each(|commit| commit.client = false);
    }

    pub fn kill(&mut self, index: usize) {
        if self.servers[index].power != Power::Dead {
            self.leave_unanswered(index);
            self.lose_hung(index);
            self.servers[index].crash();
            self.discard_relay_logs(index);
            self.servers[index].died_at = Some(self.now);
            self.settle();
        }
    }

    pub fn boot(&mut self, index: usize, replicates: bool) {
        self.servers[index].boot();
        self.note_writable_boot(index);
        self.servers[index].idle = !replicates;
        if replicates {
            self.start_receiver(index);
            self.start_applier(index);
            self.change_feed(index, Change::Start);
        }
        self.settle();
    }

    /// Counts a server as promoted if it boots writable and has a higher epoch than the last promoted server. Baton
    /// does not have to make it writable.
    fn note_writable_boot(&mut self, index: usize) {
        let newest = self.newest_epoch(index);
        let last = self.servers.iter().max_by_key(|server| server.opened).map_or(newest, |last| last.writable_epoch);
        if !self.servers[index].read_only && newest > last {
            self.openings += 1;
            (self.servers[index].opened, self.servers[index].writable_epoch) = (self.openings, newest);
        }
    }

    pub fn freeze(&mut self, index: usize, frozen: bool) {
        let server = &mut self.servers[index];
        server.power = match (server.power, frozen) {
            (Power::Running, true) => Power::Frozen,
            (Power::Frozen, false) => Power::Running,
            (power, _) => power,
        };
        self.settle();
        if !frozen {
            self.write_hung(index);
            self.spread(index);
            self.schedule_delivery(index);
            self.apply_soon(index);
            let generation = self.servers[index].channel.as_ref().map_or(0, |channel| channel.generation);
            self.after(NET_TIMEOUT_MS, Event::Silence(index, generation));
        }
    }

    /// Starts a client write if the server accepts it. Returns whether it did.
    pub fn write(&mut self, index: usize) -> bool {
        let server = &self.servers[index];
        // Limit the pending commits, because clients are few and eventually stop waiting.
        let open = server.runs() && server.open() && server.under_way().count() < 8;
        if open {
            self.commit(index, true);
        }
        open
    }
}
