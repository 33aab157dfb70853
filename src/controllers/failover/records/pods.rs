//! Stores the names of a recovery's pods in its record. A recovery knows its servers only by address, and a recreated pod
//! gets another one.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use super::Records;
use crate::{
    core::model::{id::ServerAddr, policy::ServerFacts},
    v1alpha1::MysqlFailoverStatus,
};

/// The pod name of each server of a cluster, by address. Clones share their state.
#[derive(Debug, Clone, Default)]
pub(crate) struct KnownPods(Arc<Mutex<BTreeMap<ServerAddr, String>>>);

impl KnownPods {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<ServerAddr, String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes the names from `servers`. The name of a deleted pod is kept while `in_use` accepts its address, because
    /// the deletion of the primary's pod precedes its failover.
    pub(crate) fn update(&self, servers: &BTreeMap<ServerAddr, ServerFacts>, in_use: impl Fn(&ServerAddr) -> bool) {
        let mut names = self.lock();
        names.retain(|addr, _| in_use(addr));
        names.extend(servers.iter().filter_map(|(addr, facts)| Some((addr.clone(), facts.pod_name.clone()?))));
    }

    /// Returns the address and the pod name of each of `servers` that is a pod.
    pub(crate) fn of<'a>(&self, servers: impl IntoIterator<Item = &'a String>) -> BTreeMap<String, String> {
        let names = self.lock();
        let named = |addr: ServerAddr| Some((addr.to_string(), names.get(&addr)?.clone()));
        servers.into_iter().filter_map(|server| server.parse().ok()).filter_map(named).collect()
    }

    /// Adds the pods of the servers that a record mentions. A name that the record already has stays.
    pub(super) fn added_to(&self, mut status: MysqlFailoverStatus) -> MysqlFailoverStatus {
        let names = self.lock();
        let mentioned = (status.old_primary.iter().chain(&status.new_primary))
            .chain(status.identities.iter().map(|one| &one.server))
            .chain(status.candidates.iter().map(|one| &one.server))
            .chain(status.evidence.iter().map(|one| &one.server))
            .chain(status.steps.iter().map(|one| &one.server));
        for address in mentioned {
            if let Some(name) = address.parse::<ServerAddr>().ok().and_then(|addr| names.get(&addr)) {
                status.pods.entry(address.clone()).or_insert_with(|| name.clone());
            }
        }
        status
    }
}

impl Records {
    /// Makes this store add the names in `pods` to the records that it writes.
    pub(crate) fn with_pods(self, pods: KnownPods) -> Self {
        Self { pods, ..self }
    }
}
