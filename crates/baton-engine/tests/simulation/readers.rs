//! Binlog readers, such as CDC tools. The primary lists their connections like replicas, but their hosts run no server.

use baton_core::{
    model::{
        id::ServerAddr,
        observation::{Downstream, FailureKind},
    },
    report::status::ClusterView,
};

use super::{fleet::Fleet, sim::State};

/// The network of all hosts that are not servers of the cluster.
pub const OUTSIDE: &str = "192.0.2.";

pub fn is_outside(addr: &ServerAddr) -> bool {
    addr.host().starts_with(OUTSIDE)
}

/// Returns the result of connecting to a host outside the cluster. Some hosts refuse the connection, and a firewall
/// drops it for the others.
pub fn failure_at(addr: &ServerAddr) -> FailureKind {
    if addr.host().ends_with(['1', '3']) { FailureKind::Silent } else { FailureKind::Refused }
}

impl Fleet {
    pub fn reader_addresses(&self) -> impl Iterator<Item = ServerAddr> {
        (0..self.readers).map(|number| ServerAddr::new(&format!("{OUTSIDE}{}", 100 + number), 3306).unwrap())
    }

    /// Returns the binlog readers that are connected to a server. They follow the writable server.
    pub fn readers_of(&self, index: usize) -> impl Iterator<Item = Downstream> {
        let listed =
            |addr: ServerAddr| Downstream { host: addr.host().to_owned(), port: None, server_id: None, uuid: None };
        self.reader_addresses().filter(move |_| self.servers[index].open()).map(listed)
    }
}

impl State {
    /// Checks that the status lists neither a binlog reader nor the source of a feed as a server.
    pub fn check_members(&mut self, view: &ClusterView) {
        self.fleet.coverage.readers_shown |= !view.binlog_readers.is_empty();
        if let Some(server) = view.servers.iter().find(|server| is_outside(&server.addr)) {
            self.fleet.fail(|| format!("topology: {} is shown as a server of the cluster", server.addr));
        }
    }
}
