//! Carries the state of a recreated pod over to its new address. Otherwise Baton would lose the server's earlier GTID
//! set, and the semi-sync settings under which it last accepted writes.

use super::ServerState;

impl ServerState {
    /// Merges this state from the server's old address with `here`, the newer state from its new address.
    pub fn merge_recreated(mut self, here: Self) -> Self {
        // The pod was recreated, so count it as having been down even if no probe failed.
        (self.named, self.failure, self.unresponsive_probes) = (here.named, None, self.unresponsive_probes.max(1));
        let seen = here.last.map(|seen| Ok(Box::new(seen)));
        seen.into_iter().chain(here.failure.map(Err)).for_each(|probe| self.apply(probe));
        self
    }
}

#[cfg(test)]
mod tests {
    use crate::{
        model::{durability::Durability, observation::FailureKind},
        testing::snapshot::{Cluster, addr, transactions},
    };

    /// The recreated primary has lost its semi-sync settings and some of its transactions.
    #[test]
    fn recreated_pod_keeps_its_gtid_and_semi_sync_history() {
        let mut cluster = Cluster::primary_and_replicas(1);
        cluster.semi_sync(1);
        cluster.look();
        cluster.fail("p", FailureKind::Refused);
        cluster.look();
        let mut same = cluster.server("p").clone();
        same.failure = None;
        (same.observation.settings.read_only, same.observation.executed) = (true, transactions(1, 90));
        same.observation.semi_sync.source.as_mut().unwrap().enabled = false;
        *cluster.add("new") = same;
        let mut snapshot = cluster.look();
        let [old, new] = ["p", "new"].map(|name| snapshot.servers.remove(&addr(name)).unwrap());
        let joined = old.merge_recreated(new);
        assert!(joined.answering().is_some() && joined.forgot.is_some(), "{joined:?}");
        snapshot.servers.insert(addr("new"), joined);
        assert_eq!(Durability::found(&snapshot, &addr("new")).wait_count, 1);
    }
}
