//! Tracks which shards this operator replica monitors, and which other operator replicas monitor each shard.

use std::{
    collections::BTreeMap,
    future::pending,
    net::SocketAddr,
    sync::{Arc, Mutex, PoisonError},
};

use futures::{
    StreamExt,
    stream::{BoxStream, select_all},
};
use tokio::sync::watch;

use crate::{
    controllers::{shared::Shared, tasks::changes},
    core::{
        model::{id::ClusterKey, time::Mono},
        shards::shard_of,
    },
    engine::ports::Leadership,
    k8s::lease::Leader,
};

/// A period in which this operator replica monitors a shard, as the handle of that period's leader election. The term
/// ends when its leadership ends, so no task acts on state from an earlier term. `None` while this operator replica
/// does not monitor the shard.
pub(crate) type Term = Option<Leader>;

/// The state of all shards. Clones share it.
#[derive(Debug, Clone)]
pub(crate) struct Shards {
    count: u16,
    terms: Arc<BTreeMap<u16, watch::Sender<Term>>>,
    /// The health endpoints of the other operator replicas that monitor each shard, with the shard's leader first.
    peers: Arc<Mutex<BTreeMap<u16, Vec<SocketAddr>>>>,
}

impl Shards {
    pub(crate) fn new(count: u16) -> Self {
        let terms = (0..count).map(|shard| (shard, watch::Sender::new(None))).collect();
        Self { count, terms: Arc::new(terms), peers: Arc::default() }
    }

    pub(crate) fn count(&self) -> u16 {
        self.count
    }

    pub(crate) fn of(&self, cluster: &ClusterKey) -> u16 {
        shard_of(cluster, self.count)
    }

    /// Starts or ends a term, which restarts the tasks of the shard's clusters.
    pub(crate) fn set_term(&self, shard: u16, term: Term) {
        if let Some(sender) = self.terms.get(&shard) {
            sender.send_replace(term);
        }
    }

    pub(crate) fn term(&self, cluster: &ClusterKey) -> watch::Receiver<Term> {
        self.terms.get(&self.of(cluster)).map_or_else(|| watch::channel(None).1, watch::Sender::subscribe)
    }

    /// Yields each shard in which a term starts or ends.
    pub(crate) fn term_changes(&self) -> BoxStream<'static, u16> {
        let changes = self.terms.iter().map(|(&shard, term)| changes(term.subscribe()).map(move |_| shard));
        select_all(changes).boxed()
    }

    /// Returns the time until which this operator replica is the leader of the cluster's shard.
    pub(crate) fn leader_until(&self, cluster: &ClusterKey) -> Option<Mono> {
        self.term(cluster).borrow().as_ref()?.leader_until()
    }

    pub(crate) fn set_peers(&self, peers: BTreeMap<u16, Vec<SocketAddr>>) {
        *self.peers.lock().unwrap_or_else(PoisonError::into_inner) = peers;
    }

    pub(crate) fn peers(&self, cluster: &ClusterKey) -> Vec<SocketAddr> {
        self.peers.lock().unwrap_or_else(PoisonError::into_inner).get(&self.of(cluster)).cloned().unwrap_or_default()
    }
}

/// Runs `task` for a cluster, and restarts it whenever a term of the cluster's shard starts or ends. The task gets the
/// [`Shared`] of that term, or `None` between terms. Without sharding there is only one term.
pub(crate) async fn each_term<F: Future<Output = ()>>(
    shared: Shared,
    key: ClusterKey,
    task: impl Fn(Option<Shared>) -> F,
) {
    let Some(shards) = &shared.shards else { return task(Some(shared)).await };
    let mut term = shards.term(&key);
    loop {
        let current = term.borrow_and_update().clone().map(|leader| shared.in_shard(shards.of(&key), leader));
        let running = async {
            task(current).await;
            pending::<()>().await;
        };
        tokio::select! {
            biased;
            changed = term.changed() => if changed.is_err() { return },
            () = running => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;
    use crate::testing::api_server::ApiServer;

    #[tokio::test]
    async fn task_of_a_cluster_restarts_only_when_a_term_of_its_own_shard_starts_or_ends() {
        let server = ApiServer::new();
        let (mut shared, _elector) = Shared::standby(&server.client());
        let (shards, leader) = (Shards::new(2), shared.leader.clone());
        shared.shards = Some(shards.clone());
        let key = ClusterKey { namespace: "prod".to_owned(), name: "shop".to_owned() };
        let own = shards.of(&key);
        let starts: Mutex<Vec<Option<u16>>> = Mutex::default();
        let task = |term: Option<Shared>| {
            starts.lock().unwrap().push(term.and_then(|it| it.shard));
            pending::<()>()
        };
        let mut running = Box::pin(each_term(shared, key, task));
        assert!(running.as_mut().now_or_never().is_none());
        for (shard, term) in [(1 - own, Some(leader.clone())), (own, Some(leader)), (own, None)] {
            shards.set_term(shard, term);
            assert!(running.as_mut().now_or_never().is_none());
        }
        assert_eq!(*starts.lock().unwrap(), [None, Some(own), None]);
    }
}
