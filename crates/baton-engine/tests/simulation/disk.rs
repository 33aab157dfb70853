//! A disk that stalls: reads go on, and so does what is in the binary log already. Nothing else that is written ends:
//! commits, and where a server replicates from. `tests/mysql/stall.rs` sees what looks and a fence show of real servers.

use baton_core::observation::{Commits, Receiver};

use super::{
    fleet::{Event, Fleet},
    server::{Commit, Server},
    sim::State,
    statements::Statement,
};

/// A commit is counted once it has taken so long, in milliseconds (crates/baton-mysql/src/dialect/look.rs).
const LONG_MS: u64 = 1000;
/// A process that gave up starts again after this, in milliseconds.
const DOWN_MS: u64 = 1000;

impl Server {
    /// Commits that are not done: they wait for acknowledgements, or for the disk.
    pub fn under_way(&self) -> impl Iterator<Item = &Commit> {
        self.waiting.iter().chain(self.hung.iter().map(|(_, commit)| commit))
    }

    /// What a look at the primary tells of commits that hang.
    pub fn commits(&self, now: u64) -> Commits {
        let long = self.hung.iter().filter(|(began, _)| began + LONG_MS <= now).count();
        // The head of a binary log is written, too.
        let binlog_writes = (long > 0).then(|| self.log().count() + 1);
        Commits { waiting: u32::try_from(long).unwrap(), binlog_writes }
    }
}

impl Statement {
    /// Whether a server writes down what it is told, beside its binary log.
    pub fn is_kept(&self) -> bool {
        matches!(self, Self::StartReceiver | Self::StartApplier | Self::ForgetSource | Self::ChangeSource(..))
    }
}

impl Fleet {
    /// The disk of a server that clients write to stalls. What a replica shows then was not measured: theirs do not.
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

    /// What hung enters the binary log, in its order, where the process runs and can write.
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

    /// A crash leaves of what hung as much as had reached the binary log: all, the first ones, or none.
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
    /// A stall is over: the disk works again, or the process has given up, and starts anew.
    pub fn end_stall(&mut self, server: usize, dies: bool) {
        if dies && self.fleet.servers[server].disk_stalls {
            self.kill(server);
            self.fleet.after(DOWN_MS, Event::Boot(server));
        }
        self.fleet.heal_disk(server);
    }
}
