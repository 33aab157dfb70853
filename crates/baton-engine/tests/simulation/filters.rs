//! Replication filters. A server with an extra filter records the GTIDs of client writes without their rows.

use baton_core::model::{gtid::GtidSet, observation::Observation};

use super::{fleet::Fleet, server::Server};

pub fn intersection(left: &GtidSet, right: &GtidSet) -> GtidSet {
    left.subtract(&left.subtract(right))
}

impl Server {
    /// Adds the filters to a probe result, before any scope is applied.
    pub fn show_filters(&self, seen: &mut Observation) {
        seen.setup.filters.clone_from(&self.filters);
        for channel in &mut seen.channels {
            channel.setup.filters.clone_from(&self.filters);
            channel.filtered = !self.filters.is_empty();
        }
    }

    /// Returns the transactions of `set` whose rows are missing on this server.
    pub fn missing_rows(&self, set: &GtidSet) -> GtidSet {
        set.subtract(&self.log().subtract(&self.without_rows))
    }
}

impl Fleet {
    /// Records which of the newly received transactions lose their rows, on the replica or already on its source.
    pub fn filter_received(&mut self, replica: usize, source: usize, new: &GtidSet) {
        let empty = intersection(new, &self.servers[source].without_rows);
        let server = &mut self.servers[replica];
        let dropped = if server.drops_rows { new } else { &empty };
        server.without_rows = server.without_rows.subtract(new).union(dropped);
    }

    /// Checks that a server that becomes writable has the rows of all confirmed writes whose GTIDs it has (I1).
    pub fn check_rows(&mut self, index: usize) {
        let server = &self.servers[index];
        let dropped = intersection(&intersection(&server.without_rows, &server.log()), &self.acknowledged);
        if !dropped.is_empty() {
            self.fail(|| format!("I1: server {index} becomes writable, but a filter dropped the rows of {dropped}"));
        }
    }
}
