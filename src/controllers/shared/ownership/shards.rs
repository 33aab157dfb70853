//! Detects `MysqlCluster`s in different shards that name the same servers. This operator replica knows a cluster that
//! it does not probe only by its status, which has server addresses but no `server_uuid`s.

use super::{Conflict, Owners, Registry, stated::Stated};
use crate::core::model::id::ClusterKey;

impl Owners {
    /// Records that only other operator replicas probe a cluster from now on.
    pub(crate) fn leave(&self, key: &ClusterKey) {
        self.withdraw(key);
        let mut registry = self.lock();
        registry.entries.get_mut(key).into_iter().for_each(|entry| entry.remote = true);
        registry.version += 1;
    }

    /// Records that this operator replica starts to probe a cluster. The cluster's ownership is initialized from its
    /// status, as after a restart of the operator.
    pub(crate) fn resume(&self, key: &ClusterKey) {
        let mut registry = self.lock();
        let Some(entry) = registry.entries.get_mut(key) else { return };
        entry.remote = false;
        if let Some(rank) = entry.object.as_ref().map(|object| object.rank.clone()) {
            registry.begin(key, rank);
        }
        registry.version += 1;
    }
}

impl Registry {
    /// Stores the primary, the servers and the conflict that the latest status of a cluster reports.
    pub(super) fn state(&mut self, key: &ClusterKey, stated: Stated) {
        let entry = self.entries.entry(key.clone()).or_default();
        if entry.stated == stated {
            return;
        }
        if let Some(before) = &entry.stated.primary
            && self.by_primary.get_mut(before).is_some_and(|keys| keys.remove(key) && keys.is_empty())
        {
            self.by_primary.remove(before);
        }
        if let Some(primary) = &stated.primary {
            self.by_primary.entry(primary.clone()).or_default().insert(key.clone());
        }
        self.version += u64::from(entry.remote);
        entry.stated = stated;
    }

    /// Returns the conflict with an older cluster of the same namespace in another shard, whose primary is a server of
    /// `key`. A new conflict is reported only while that primary responds, because the address of a dead pod can be
    /// reused.
    pub(super) fn remote_conflict(&self, key: &ClusterKey) -> Option<Conflict> {
        let own = self.entries.get(key)?;
        let owns = |owner: &&ClusterKey| {
            let other = self.entries.get(*owner).filter(|other| other.remote && owner.namespace == key.namespace);
            let known = own.conflict_owner().as_ref() == Some(*owner) || own.stated.conflict;
            other.is_some_and(|other| other.precedes(own) && (known || other.stated.primary_responds))
        };
        own.observed.as_ref()?.footprint.servers().find_map(|(server, identity)| {
            let owner = self.by_primary.get(server)?.iter().find(owns)?;
            Some(Conflict { owner: owner.clone(), server: server.clone(), uuid: identity.uuid.clone() })
        })
    }
}
