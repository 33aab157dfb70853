//! Simulated replication: receivers that connect, receive and time out, semi-sync ACKs, and appliers.

use baton_core::model::{gtid::GtidSet, observation::Receiver};

use super::{
    fleet::{CONNECT_RETRY_MS, Event, Fleet, NET_TIMEOUT_MS},
    server::{Channel, Power},
};

/// MySQL error code of a receiver that cannot connect.
const NO_CONNECTION: u32 = 2003;
/// MySQL error code of a receiver whose source is in `offline_mode`.
const OFFLINE: u32 = 3032;
/// MySQL error code of a receiver whose source has no free connection.
const TOO_MANY_CONNECTIONS: u32 = 1040;

impl Fleet {
    fn channel(&mut self, index: usize) -> Option<&mut Channel> {
        self.servers[index].channel.as_mut()
    }

    /// Schedules the delivery of a server's new transactions to its replicas.
    pub fn spread(&mut self, source: usize) {
        self.replicas_of(source).into_iter().for_each(|replica| self.schedule_delivery(replica));
    }

    /// Schedules the delivery of its source's new transactions to one replica.
    pub fn schedule_delivery(&mut self, replica: usize) {
        let delay_ms = self.random.between(1, 3);
        let live = self.live(replica);
        if let Some(channel) = self.channel(replica).filter(|channel| live && !channel.delivering) {
            channel.delivering = true;
            self.after(delay_ms, Event::Deliver(replica));
        }
    }

    pub fn deliver(&mut self, replica: usize) {
        let live = self.live(replica);
        let Some(channel) = self.channel(replica) else { return };
        channel.delivering = false;
        if !live {
            return;
        }
        let (source, acks) = (channel.source, channel.acks);
        let log = self.servers[source].log();
        let executed = self.servers[replica].executed.clone();
        let Some(channel) = self.channel(replica) else { return };
        let new = log.subtract(&executed).subtract(&channel.received);
        if !new.is_empty() {
            channel.received = channel.received.union(&new);
            channel.position += 1;
        }
        let have = channel.received.union(&executed);
        self.filter_received(replica, source, &new);
        // A replica never sends an ACK for transactions that it had before it connected. The ACK for the next commit
        // covers all earlier ones.
        if acks && !new.is_empty() {
            let delay_ms = self.random.between(1, 3);
            self.after(delay_ms, Event::Ack { from: replica, to: source, set: have });
        }
        self.apply_soon(replica);
    }

    /// Delivers a semi-sync ACK, even if the receiver that sent it has stopped since.
    pub fn acknowledge(&mut self, from: usize, to: usize, set: GtidSet) {
        if !self.arrives(from, to) {
            return;
        }
        match self.servers[to].power {
            Power::Dead => {}
            // The frozen process reads the ACK when it resumes.
            Power::Frozen => self.after(5, Event::Ack { from, to, set }),
            Power::Running => {
                for commit in self.servers[to].waiting.iter_mut().filter(|commit| set.contains(&commit.set)) {
                    commit.acked_by.insert(from);
                }
                self.release(to);
                // Pass on the newly committed transactions, so that they also reach replicas of replicas.
                self.spread(to);
            }
        }
    }

    pub fn apply_soon(&mut self, replica: usize) {
        let server = &self.servers[replica];
        let lag_ms = server.lag_ms;
        let Some(channel) = server.channel.as_ref().filter(|channel| channel.applier && !channel.applying) else {
            return;
        };
        if !server.runs() || server.executed.contains(&channel.received) {
            return;
        }
        let set = channel.received.clone();
        let delay_ms = lag_ms + self.random.between(0, 3);
        if let Some(channel) = self.channel(replica) {
            channel.applying = true;
            self.after(delay_ms, Event::Apply(replica, set));
        }
    }

    pub fn apply(&mut self, replica: usize, set: &GtidSet) {
        let stalled = self.stalls(replica) || self.servers[replica].disk_stalls;
        let server = &mut self.servers[replica];
        let Some(channel) = &mut server.channel else { return };
        channel.applying = false;
        // Skip transactions whose relay log was discarded in the meantime.
        let set = set.subtract(&set.subtract(&channel.received));
        if server.power != Power::Running || !channel.applier || stalled {
            return;
        }
        if server.poisoned {
            (channel.applier, channel.applier_error) = (false, true);
            return;
        }
        server.executed = server.executed.union(&set);
        self.apply_soon(replica);
        self.spread(replica);
    }

    /// Checks whether a replica's applier is blocked. That happens if source-side semi-sync is enabled on the replica
    /// and it has too few semi-sync replicas of its own (M10).
    pub fn stalls(&self, replica: usize) -> bool {
        self.semi_sync_replicas(replica).len() < self.servers[replica].waits_for()
    }

    pub fn start_applier(&mut self, replica: usize) {
        self.discard_relay_logs(replica);
        if let Some(channel) = self.channel(replica) {
            (channel.applier, channel.applier_error) = (true, false);
            self.apply_soon(replica);
        }
    }

    /// Makes a stopped receiver start connecting.
    pub fn start_receiver(&mut self, replica: usize) {
        self.servers[replica].idle = false;
        self.discard_relay_logs(replica);
        if let Some(channel) = self.channel(replica).filter(|channel| channel.receiver == Receiver::Stopped) {
            channel.receiver = Receiver::Connecting;
            channel.generation += 1;
            channel.attempts = 0;
            let generation = channel.generation;
            self.after(1, Event::Connect(replica, generation));
        }
    }

    pub fn stop_receiver(&mut self, replica: usize) {
        if let Some(channel) = self.channel(replica) {
            channel.receiver = Receiver::Stopped;
            channel.generation += 1;
            channel.receiver_error = None;
        }
        self.settle();
    }

    pub fn connect(&mut self, replica: usize, generation: u64) {
        let acks = self.servers[replica].replica_side;
        let runs = self.servers[replica].power;
        let Some(channel) = self.channel(replica) else { return };
        if channel.generation != generation || channel.receiver != Receiver::Connecting {
            return;
        }
        let source = channel.source;
        if runs != Power::Running {
            self.after(CONNECT_RETRY_MS, Event::Connect(replica, generation));
            return;
        }
        let found = self.servers[replica].channel.as_ref().is_some_and(|channel| self.finds(channel));
        let there = found && self.arrives(source, replica) && self.arrives(replica, source);
        let (offline, full) = (self.servers[source].offline, self.servers[source].full);
        let Some(channel) = self.channel(replica) else { return };
        if there && !offline && !full {
            (channel.receiver, channel.met, channel.acks) = (Receiver::Running, true, acks);
            (channel.receiver_error, channel.beats) = (None, channel.beats + 1);
            channel.generation += 1;
            self.servers[replica].last_source = Some(source);
            self.settle();
            self.schedule_delivery(replica);
        } else {
            channel.attempts += 1;
            let refusal = if offline { OFFLINE } else { TOO_MANY_CONNECTIONS };
            let code = if there { refusal } else { NO_CONNECTION };
            channel.receiver_error = Some((code, channel.attempts));
            self.after(CONNECT_RETRY_MS, Event::Connect(replica, generation));
        }
    }

    /// Makes a running receiver lose its connection and start reconnecting.
    pub fn disconnect(&mut self, replica: usize) {
        if let Some(channel) = self.channel(replica).filter(|channel| channel.receiver == Receiver::Running) {
            channel.receiver = Receiver::Connecting;
            channel.generation += 1;
            channel.attempts = 0;
            let generation = channel.generation;
            self.after(1, Event::Connect(replica, generation));
        }
    }

    pub fn fall_silent(&mut self, replica: usize, generation: u64) {
        let now = self.now;
        let quiet = self.channel(replica).is_some_and(|channel| {
            let quiet = channel.live_since.is_none() && now >= channel.quiet_since + NET_TIMEOUT_MS;
            quiet && channel.generation == generation
        });
        if quiet && self.servers[replica].runs() {
            self.disconnect(replica);
        }
    }

    /// Recomputes which replicas receive traffic from their sources. Call this after anything that may change that.
    pub fn settle(&mut self) {
        self.advance_source_tests();
        for replica in 0..self.servers.len() {
            let (live, now, heartbeat_ms) = (self.live(replica), self.now, self.heartbeat_ms);
            let runs = self.servers[replica].runs();
            let Some(channel) = self.channel(replica) else { continue };
            let (source, generation) = (channel.source, channel.generation);
            match (channel.live_since, live) {
                (None, true) => channel.live_since = Some(now),
                (Some(since), false) => {
                    channel.beats += (now - since) / heartbeat_ms;
                    channel.live_since = None;
                    channel.quiet_since = now;
                    self.after(NET_TIMEOUT_MS, Event::Silence(replica, generation));
                }
                _ => {}
            }
            let reset = self.servers[source].power == Power::Dead && self.arrives(source, replica);
            if reset && runs {
                self.disconnect(replica);
            }
        }
    }
}
