//! Simulation of a stalled disk. Reads continue, as does replication of transactions that are already in the binary
//! log. All writes block, including commits and changes of the replication configuration.
//!
//! `tests/mysql/stall.rs` checks how probes and fencing behave on a real server with a stalled disk.

use baton_core::model::observation::{Commits, Receiver};

use super::{
    fleet::{Event, Fleet},
    server::{Commit, Server},
    sim::State,
    statements::Statement,
};

/// Time after which a probe counts a commit as waiting, in milliseconds. See `crates/baton-mysql/src/dialect/probe.rs`.
const LONG_MS: u64 = 1000;
/// Time after which a process that aborted on a stalled disk restarts, in milliseconds.
const DOWN_MS: u64 = 1000;

impl Server {
    /// Returns the unfinished commits, which wait for semi-sync ACKs or for the disk.
    pub fn under_way(&self) -> impl Iterator<Item = &Commit> {
        self.waiting.iter().chain(self.hung.iter().map(|(_, commit)| commit))
    }

    /// Returns what a probe of the primary reports about stalled commits.
    pub fn commits(&self, now: u64) -> Commits {
        let long = self.hung.iter().filter(|(began, _)| began + LONG_MS <= now).count();
        // Add one for the write of the binary log's header.
        let binlog_writes = (long > 0).then(|| self.log().count() + 1);
        Commits { waiting: u32::try_from(long).unwrap(), binlog_writes }
    }
}

impl Statement {
    /// Checks whether the statement writes replication metadata to disk, so that it blocks on a stalled disk.
    pub fn writes_metadata(&self) -> bool {
        matches!(self, Self::StartReceiver | Self::StartApplier | Self::ForgetSource | Self::ChangeSource(..))
    }
}

impl Fleet {
    /// Stalls the disk of a writable server. Disks of replicas never stall here, because that behavior was not measured
    /// on real servers.
    pub fn stall_disk(&mut self, index: usize) {
        let server = &mut self.servers[index];
        let receives = server.channel.as_ref().is_some_and(|channel| channel.receiver != Receiver::Stopped);
        server.disk_stalls |= server.open() && !receives;
    }

    pub fn heal_disk(&mut self, index: usize) {
        if std::mem::take(&mut self.servers[index].disk_stalls) {
            self.write_hung(index);
            self.apply_soon(index);
        }
    }

    /// Writes the stalled commits to the binary log in order, if the process is running and its disk works.
    pub fn write_hung(&mut self, index: usize) {
        let server = &mut self.servers[index];
        if server.disk_stalls || !server.runs() || server.hung.is_empty() {
            return;
        }
        let hung = std::mem::take(&mut server.hung);
        server.waiting.extend(hung.into_iter().map(|(_, commit)| commit));
        self.release(index);
        self.spread(index);
    }

    /// Handles stalled commits in a crash. A random prefix of them, from none to all, had reached the binary log and
    /// survives.
    pub fn lose_hung(&mut self, index: usize) {
        let server = &mut self.servers[index];
        server.disk_stalls = false;
        let hung = std::mem::take(&mut server.hung);
        if !hung.is_empty() {
            let written = self.random.index(hung.len() + 1);
            let written = hung.into_iter().take(written).map(|(_, commit)| commit);
            self.servers[index].waiting.extend(written);
        }
    }
}

impl State {
    /// Ends a disk stall. Either the disk recovers, or the process aborts and restarts.
    pub fn end_stall(&mut self, server: usize, dies: bool) {
        if dies && self.fleet.servers[server].disk_stalls {
            self.kill(server);
            self.fleet.after(DOWN_MS, Event::Boot(server));
        }
        self.fleet.heal_disk(server);
    }
}
