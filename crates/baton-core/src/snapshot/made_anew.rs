//! A pod that was made anew: what was known of the server at its old address goes on at the new one. Else nobody would know what it had,
//! nor what it waited for when it last accepted writes.

use super::ServerState;

impl ServerState {
    /// The same server at another address, where it was looked at since: `here`.
    #[must_use]
    pub fn made_anew(mut self, here: Self) -> Self {
        // It was away, whether a look shows that or not.
        (self.named, self.failure, self.mute_looks) = (here.named, None, self.mute_looks.max(1));
        let seen = here.last.map(|seen| Ok(Box::new(seen)));
        seen.into_iter().chain(here.failure.map(Err)).for_each(|look| self.apply(look));
        self
    }
}

#[cfg(test)]
mod tests {
    use crate::{
        durability::Durability,
        observation::FailureKind,
        testing::snapshot::{Cluster, addr, transactions},
    };

    /// Its semi-sync settings did not survive that, and neither did all of its data.
    #[test]
    fn what_it_had_and_waited_for_stays_known() {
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
        let joined = old.made_anew(new);
        assert!(joined.answering().is_some() && joined.forgot.is_some(), "{joined:?}");
        snapshot.servers.insert(addr("new"), joined);
        assert_eq!(Durability::found(&snapshot, &addr("new")).wait_count, 1);
    }
}
