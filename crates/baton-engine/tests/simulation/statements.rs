//! Execution of one operator statement on a simulated server. The semantics are those of
//! `crates/baton-mysql/src/execute` and `crates/baton-mysql/src/dialect` on MySQL 9.7.4.
//!
//! Each statement is one step, so an action with several statements can be interrupted between them.

use baton_core::{
    maintain::rebuild::{Copying, Facts},
    model::{
        gtid::GtidSet,
        id::Epoch,
        observation::{Downstream, Observation, Receiver},
    },
    rules::{Rule, holds},
};

use super::{
    cloning::CloneStatement,
    feed::Change,
    fleet::Fleet,
    mariadb,
    server::{Channel, Commit, Server, Session, uuid},
    untuned::Temporary,
};

/// Lock wait timeout of Baton's sessions, in milliseconds. See `crates/baton-mysql/src/dialect`.
const LOCK_WAIT_MS: u64 = 3000;
/// Lock wait timeout for making a healthy primary read-only in a switchover, in milliseconds.
const BLOCK_WAIT_MS: u64 = 1000;
/// Time for which fencing waits for stalled commits, in milliseconds. See
/// `crates/baton-mysql/src/execute/promotion/fence.rs`.
const FENCE_WAIT_MS: u64 = 400;

#[derive(Debug, Clone)]
pub enum Statement {
    Connect(Option<Epoch>),
    Look,
    StopReceiver,
    StartReceiver,
    StartApplier,
    StopReplication,
    /// Waits until this GTID set is applied, for at most this many milliseconds.
    WaitApplied(GtidSet, u64),
    Offline(bool),
    ReadOnly,
    /// Makes the server read-only, waiting at most one second for running commits.
    BlockWrites,
    /// Makes a server in `offline_mode` read-only. If commits are stalled on the disk, `offline_mode` alone has to
    /// suffice.
    CloseOffline,
    AdministratorsOnly,
    EndClients,
    SemiSyncSource(bool, u32),
    /// Removes the timeout of semi-sync, and enables its source side with this number of ACKs.
    LosslessSemiSync(u32),
    SemiSyncReplica(bool),
    /// Kills the binlog dump thread of the replica with this UUID.
    KillDumpThread(String),
    NewestEpoch,
    /// Kills the other sessions that carry an epoch, unless one of them has a higher epoch.
    EndClaims(Epoch),
    /// Kills the session that holds the promotion lock, and takes the lock.
    TakeClaim,
    Mark,
    NoteDeadline(u64),
    HoldsClaim,
    WriteEpoch(Epoch),
    /// Commits a transaction that changes nothing but is written to the binary log.
    EmptyCommit,
    /// Commits an empty transaction for each of these GTIDs.
    InjectEmpty(GtidSet),
    /// Raises `max_connections`.
    AllowConnections,
    Unfence,
    GiveClaimBack,
    ForgetSource,
    /// Sets the replication source, given by its server index and pod generation.
    ChangeSource(usize, usize),
    Feed(Change),
    Clone(CloneStatement),
    Temporary(Temporary),
}

#[derive(Debug)]
pub enum Response {
    Done,
    Session(u64),
    Epoch(Epoch),
    Holds(bool),
    Seen(Box<Observation>),
    Facts(Box<Facts>),
    CloneStatus(Option<Copying>),
    Refused(u16, &'static str),
    /// The connection was closed or refused.
    Gone,
    /// The statement is still executing.
    Wait,
}

impl Fleet {
    /// Executes or continues a statement. `since` is the time for which it has been executing, in milliseconds.
    pub fn execute(&mut self, index: usize, session: u64, statement: &Statement, since: u64) -> Response {
        if let Statement::Connect(epoch) = statement {
            self.sessions += 1;
            let fresh = Session { epoch: *epoch, ..Session::default() };
            self.servers[index].sessions.insert(self.sessions, fresh);
            return Response::Session(self.sessions);
        }
        if !self.servers[index].sessions.contains_key(&session) {
            return Response::Gone;
        }
        if self.servers[index].disk_stalls && statement.writes_metadata() {
            return Response::Wait;
        }
        match statement {
            Statement::Look => Response::Seen(Box::new(self.look(index))),
            Statement::StopReceiver => self.done(|fleet| fleet.stop_receiver(index)),
            Statement::StartReceiver => self.done(|fleet| fleet.start_receiver(index)),
            Statement::StartApplier => self.done(|fleet| fleet.start_applier(index)),
            Statement::StopReplication => self.stop_replication(index),
            Statement::WaitApplied(set, wait_ms) => match self.has_applied(index, set) {
                false if since < *wait_ms => Response::Wait,
                _ => Response::Done,
            },
            Statement::Temporary(change) => self.done(|fleet| fleet.change_temporarily(index, change)),
            Statement::Feed(change) => self.change_feed(index, *change),
            Statement::Clone(statement) => self.execute_clone(index, session, statement),
            Statement::Offline(on) => self.offline(index, *on),
            Statement::ReadOnly => self.read_only(index, since),
            Statement::BlockWrites => self.read_only(index, since + LOCK_WAIT_MS - BLOCK_WAIT_MS),
            Statement::CloseOffline if since >= FENCE_WAIT_MS && !self.servers[index].hung.is_empty() => Response::Done,
            Statement::CloseOffline => self.read_only(index, since),
            Statement::EndClients => self.done(|fleet| fleet.cut_off_clients(index)),
            Statement::SemiSyncSource(on, wait_count) => self.semi_sync_source(index, *on, *wait_count),
            Statement::LosslessSemiSync(acks) => {
                self.servers[index].has_default_timeout = false;
                self.semi_sync_source(index, true, *acks)
            }
            Statement::ForgetSource | Statement::ChangeSource(..) => self.change_source(index, statement),
            Statement::WriteEpoch(epoch) => self.write_epoch(index, *epoch, since > 0),
            Statement::KillDumpThread(replica) => self.done(|fleet| fleet.kill_dump_thread(index, replica)),
            Statement::EmptyCommit => self.empty_commit(index, session),
            Statement::InjectEmpty(set) => self.inject_empty(index, set),
            Statement::AllowConnections => self.done(|fleet| fleet.servers[index].full = false),
            Statement::SemiSyncReplica(on) => {
                self.servers[index].replica_side = *on;
                Response::Done
            }
            Statement::AdministratorsOnly => {
                (self.servers[index].read_only, self.servers[index].super_read_only) = (true, false);
                self.servers[index].read_only_since_boot = false;
                Response::Done
            }
            _ => self.claim(index, session, statement),
        }
    }

    fn done(&mut self, change: impl FnOnce(&mut Self)) -> Response {
        change(self);
        Response::Done
    }

    fn has_applied(&self, index: usize, set: &GtidSet) -> bool {
        let server = &self.servers[index];
        if server.mariadb {
            server.executed.contains(&mariadb::transactions(set))
        } else {
            server.executed.contains(set)
        }
    }

    pub fn look(&self, index: usize) -> Observation {
        let mut seen = self.servers[index].observe(self.now, &self.semi_sync_replicas(index), self.heartbeat_ms);
        if self.lists_replicas {
            let listed = self.replicas_of(index).into_iter().filter(|it| self.live(*it) && !self.servers[*it].hidden);
            let host = |it: usize| self.servers[it].addr().host().to_owned();
            let below = |it| Downstream { host: host(it), port: None, server_id: None, uuid: Some(uuid(it)) };
            seen.downstream = listed.map(below).chain(self.readers_of(index)).collect();
        }
        self.show_feed(index, &mut seen);
        self.show_temporary(index, &mut seen);
        self.servers[index].show_filters(&mut seen);
        if self.servers[index].mariadb {
            self.servers[index].show_as_mariadb(&mut seen);
        }
        seen
    }

    /// Stops the receiver and the applier. This blocks while the applier waits for semi-sync ACKs (M10).
    pub fn stop_replication(&mut self, index: usize) -> Response {
        let server = &self.servers[index];
        let Some(channel) = &server.channel else { return Response::Done };
        if channel.applier && self.stalls(index) && !server.executed.contains(&channel.received) {
            return Response::Wait;
        }
        self.stop_receiver(index);
        if let Some(channel) = &mut self.servers[index].channel {
            channel.applier = false;
        }
        Response::Done
    }

    /// Sets `offline_mode`. Enabling it disconnects replicas and clients, without confirming the clients' waiting
    /// commits (M3).
    pub fn offline(&mut self, index: usize, on: bool) -> Response {
        self.servers[index].offline = on;
        if on {
            self.cut_off_clients(index);
            self.replicas_of(index).into_iter().for_each(|replica| {
                if self.live(replica) {
                    self.disconnect(replica);
                }
            });
            self.settle();
        }
        Response::Done
    }

    /// Sets `super_read_only`. This blocks while any commit is unfinished, for example waiting for a semi-sync ACK
    /// (M4), and fails after the lock wait timeout.
    fn read_only(&mut self, index: usize, since: u64) -> Response {
        let waits = self.servers[index].under_way().next().is_some();
        if waits && since < LOCK_WAIT_MS {
            return Response::Wait;
        }
        if waits {
            return Response::Refused(1205, "lock wait timeout exceeded");
        }
        (self.servers[index].read_only, self.servers[index].super_read_only) = (true, true);
        self.servers[index].read_only_since_boot = false;
        Response::Done
    }

    /// Enables or disables source-side semi-sync. Disabling it confirms all waiting commits to their clients (M2).
    fn semi_sync_source(&mut self, index: usize, on: bool, wait_count: u32) -> Response {
        self.servers[index].source_side = on;
        if on {
            self.servers[index].wait_count = wait_count;
        }
        self.release(index);
        self.apply_soon(index);
        Response::Done
    }

    fn change_source(&mut self, index: usize, statement: &Statement) -> Response {
        let Some(channel) = self.servers[index].channel.clone() else {
            if let Statement::ChangeSource(source, life) = statement {
                self.check_new_source(index, *source);
                self.servers[index].channel = Some(Channel { life: *life, ..following(*source) });
            }
            return Response::Done;
        };
        if channel.receiver != Receiver::Stopped {
            return Response::Refused(3021, "this operation cannot be performed with a running replica io thread");
        }
        if let Statement::ChangeSource(source, _) = statement {
            self.check_new_source(index, *source);
        }
        // Changing the source discards the relay logs if the applier is stopped too.
        let kept = if channel.applier { channel.received.clone() } else { GtidSet::default() };
        let server = &self.servers[index];
        let lost = channel.received.subtract(&kept).subtract(&server.executed);
        let lost = lost.subtract(&lost.subtract(&self.acknowledged));
        if !lost.is_empty() {
            self.fail(|| format!("I1: relay logs with confirmed writes {lost} are discarded on {}", uuid(index)));
        }
        let generation = channel.generation + 1;
        self.servers[index].channel = match statement {
            Statement::ChangeSource(source, life) => {
                Some(Channel { generation, life: *life, ..fresh(*source, kept, channel.applier) })
            }
            _ => None,
        };
        Response::Done
    }

    /// Inserts the epoch row. `again` is true if the row was already inserted and its commit is waiting.
    fn write_epoch(&mut self, index: usize, epoch: Epoch, again: bool) -> Response {
        if self.newest_epoch(index) == epoch {
            return Response::Done;
        }
        let server = &self.servers[index];
        let is_row = |set: &GtidSet| self.epochs.iter().any(|(row, of)| *of == epoch && row == set);
        let waits = server.under_way().any(|commit| is_row(&commit.set));
        if waits || again {
            return Response::Wait;
        }
        if server.super_read_only {
            return Response::Refused(1290, "the server is running with --super-read-only");
        }
        self.commit_epoch(index, epoch);
        Response::Wait
    }

    /// Commits an empty transaction, which waits for semi-sync ACKs like any other commit.
    fn empty_commit(&mut self, index: usize, session: u64) -> Response {
        let server = &self.servers[index];
        if let Some(wrote) = &server.sessions[&session].wrote {
            return if server.executed.contains(wrote) { Response::Done } else { Response::Wait };
        }
        if server.super_read_only {
            return Response::Refused(1290, "the server is running with --super-read-only");
        }
        let set = self.commit(index, false);
        self.servers[index].sessions.get_mut(&session).unwrap().wrote = Some(set);
        Response::Wait
    }

    /// Commits the GTIDs of `set` that the server lacks. They wait for semi-sync ACKs like any other commit.
    fn inject_empty(&mut self, index: usize, set: &GtidSet) -> Response {
        let missing = set.subtract(&self.servers[index].log());
        if !missing.is_empty() {
            self.coverage.adopted = true;
            self.servers[index].waiting.push(Commit { set: missing, client: false, acked_by: Default::default() });
            self.release(index);
            self.spread(index);
        }
        if self.servers[index].executed.contains(set) { Response::Done } else { Response::Wait }
    }

    fn claim(&mut self, index: usize, session: u64, statement: &Statement) -> Response {
        let now = self.now;
        let newest = self.newest_epoch(index);
        let server = &mut self.servers[index];
        let clock = server.clock(now);
        let own = server.sessions.get_mut(&session).unwrap();
        match statement {
            Statement::NewestEpoch => return Response::Epoch(newest),
            Statement::EndClaims(epoch) => {
                if !holds(Rule::ClaimEnds) {
                    return Response::Done;
                }
                let higher = server.sessions.values().filter_map(|other| other.epoch).find(|other| other > epoch);
                if let Some(higher) = higher {
                    return Response::Epoch(higher);
                }
                server.sessions.retain(|id, other| *id == session || other.epoch.is_none());
                server.lock = server.lock.filter(|holder| server.sessions.contains_key(holder));
            }
            Statement::TakeClaim if !holds(Rule::ClaimEnds) => {}
            Statement::TakeClaim => {
                if let Some(holder) = server.lock.filter(|holder| *holder != session) {
                    server.sessions.remove(&holder);
                }
                (server.lock, server.ack_proven) = (Some(session), false);
            }
            Statement::Mark => own.mark = clock,
            Statement::NoteDeadline(valid_ms) => own.deadline = Some(own.mark + i64::try_from(*valid_ms).unwrap()),
            Statement::HoldsClaim => return Response::Holds(server.lock == Some(session) || !holds(Rule::ClaimEnds)),
            Statement::Unfence
                if own.deadline.is_some_and(|deadline| clock < deadline || !holds(Rule::ServerDeadline)) =>
            {
                let writable_epoch = own.epoch.unwrap_or_default();
                (server.read_only, server.super_read_only, server.offline) = (false, false, false);
                (server.writable_epoch, server.read_only_since_boot) = (writable_epoch, false);
                self.openings += 1;
                server.opened = self.openings;
                if server.sync_deferred {
                    self.fail(|| format!("I1: server {index} is writable and does not sync its binary log"));
                }
                self.check_single_writer(index, writable_epoch);
                self.check_promotion(index, writable_epoch);
            }
            Statement::GiveClaimBack => server.lock = server.lock.filter(|holder| *holder != session),
            _ => {}
        }
        Response::Done
    }

    /// Checks that no other server without semi-sync is still writable in the same epoch (I3).
    fn check_single_writer(&mut self, index: usize, writable_epoch: Epoch) {
        let beside = |other: &&Server| {
            other.index != index && other.open() && other.writable_epoch == writable_epoch && other.waits_for() == 0
        };
        if let Some(other) = self.servers.iter().find(beside).map(|other| other.index) {
            self.fail(|| format!("I3: servers {index} and {other} are both writable in epoch {writable_epoch}"));
        }
    }

    /// Ends a session on the server, and releases its promotion lock.
    pub fn close_session(&mut self, index: usize, session: u64) {
        let server = &mut self.servers[index];
        server.sessions.remove(&session);
        server.lock = server.lock.filter(|holder| *holder != session);
    }
}

fn fresh(source: usize, received: GtidSet, applier: bool) -> Channel {
    Channel {
        source,
        life: 0,
        met: false,
        receiver: Receiver::Stopped,
        acks: false,
        generation: 0,
        received,
        applier,
        applier_error: false,
        receiver_error: None,
        attempts: 0,
        beats: 0,
        live_since: None,
        quiet_since: 0,
        position: 4,
        delivering: false,
        applying: false,
    }
}

/// Returns a new, stopped channel that points to the source's initial address.
pub fn following(source: usize) -> Channel {
    fresh(source, GtidSet::default(), false)
}
