//! Implements the orchestrator API's backend for the fake clusters.

use std::{
    net::IpAddr,
    sync::{Arc, atomic::Ordering},
};

use baton::{
    api::{MysqlOperationSpec, mysql_registration::AuditEntry},
    core::model::{
        gtid::GtidSet,
        id::{ClusterKey, ServerAddr},
    },
    http::orchestrator::{
        Acknowledgment, ActionResult, AuditEntries, Change, Clusters, FailoverFilter, Operations, Switchovers,
        UnmanagedCluster, cluster::Cluster, health::Node, operations::ActionRequest,
    },
};
use futures::{FutureExt, future::BoxFuture};
use jiff::Timestamp;

use crate::world::{ANN, FakeCluster, World, failover};

fn cluster(key: &ClusterKey, made: &FakeCluster) -> Option<Cluster> {
    let picture = made.picture.clone().filter(|_| !made.unseen)?;
    Some(Cluster {
        key: key.clone(),
        domain: made.object.spec.domain.clone().unwrap_or_default(),
        records: Arc::new(made.records.clone()),
        registered: Arc::clone(&made.registered),
        maintenance: made.object.spec.maintenance.clone(),
        keys: [format!("mysql/master/{}", key.name)].into(),
        seen_at: Timestamp::now(),
        picture,
    })
}

impl Clusters for World {
    fn all(&self) -> BoxFuture<'_, Vec<Cluster>> {
        async { self.made().iter().filter_map(|(key, made)| cluster(key, made)).collect() }.boxed()
    }

    fn operations(&self, key: &ClusterKey) -> Operations {
        Arc::new(self.made()[key].operations.clone())
    }

    /// Fake DNS in which `crm-primary` is an alias of `crm-db-1`.
    fn addresses<'a>(&'a self, host: &'a str) -> BoxFuture<'a, Result<Vec<IpAddr>, String>> {
        let known = ["crm-db-1", "crm-primary"].contains(&host);
        async move { Ok(known.then(|| IpAddr::from([10, 0, 0, 1])).into_iter().collect()) }.boxed()
    }

    fn node(&self) -> Node {
        let leader = (!self.leaderless.load(Ordering::Relaxed)).then(|| "baton-0".to_owned());
        Node { name: "baton-1".to_owned(), leader, leads: false, version: "1.0.0" }
    }

    fn hand_over<'a>(&'a self, to: &'a str) -> BoxFuture<'a, Result<(), String>> {
        self.log_request(&to);
        async { Ok(()) }.boxed()
    }

    fn ask(&self, key: &ClusterKey, request: ActionRequest) -> BoxFuture<'_, ActionResult> {
        self.log_request(&request);
        let record = (!matches!(request, ActionRequest::Operation(_))).then(|| failover(&key.name, "Succeeded", 0));
        async { Ok(record) }.boxed()
    }

    fn register(&self, key: &ClusterKey, change: Change) -> BoxFuture<'_, Result<(), String>> {
        self.log_request(&format!("a change of {key}"));
        let mut clusters = self.made();
        let registered = &mut clusters.get_mut(key).unwrap().registered;
        let changed = registered.changed(Timestamp::now(), ANN, change).map(|now| *registered = Arc::new(now));
        async { changed }.boxed()
    }

    fn acknowledge(
        &self,
        key: &ClusterKey,
        which: FailoverFilter,
        acknowledgment: Acknowledgment,
    ) -> BoxFuture<'_, Result<(), String>> {
        self.log_request(&acknowledgment);
        let mut clusters = self.made();
        let records = &mut clusters.get_mut(key).unwrap().records;
        for record in records.iter_mut().filter(|record| which(record)) {
            record.status.as_mut().unwrap().acknowledged = true;
        }
        async { Ok(()) }.boxed()
    }

    fn acts(&self) -> bool {
        self.switched.lock().unwrap().last().is_none_or(|last| last.what != "disable-global-recoveries")
    }

    fn let_act(&self, acts: bool) -> BoxFuture<'_, Result<(), String>> {
        self.log_request(&acts);
        let what = if acts { "enable-global-recoveries" } else { "disable-global-recoveries" };
        self.switched.lock().unwrap().push(AuditEntry::new(Timestamp::now(), what, None, ANN, ""));
        async { Ok(()) }.boxed()
    }

    fn switched(&self) -> AuditEntries {
        self.switched.lock().unwrap().clone()
    }

    fn complete(&self) -> BoxFuture<'_, Result<Vec<Cluster>, String>> {
        Box::pin(async move { Ok(self.all().await) })
    }

    fn about<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<Vec<Cluster>, String>> {
        Box::pin(async move { Ok(self.all().await) })
    }

    fn unserved(&self) -> Vec<UnmanagedCluster> {
        Vec::new()
    }

    fn catch_up<'a>(&'a self, _: &'a ClusterKey, _: &'a [ServerAddr]) -> BoxFuture<'a, ()> {
        Box::pin(std::future::ready(()))
    }

    fn switchovers(&self, _: &ClusterKey) -> Switchovers {
        Switchovers::default()
    }

    fn locate(&self, _: &ClusterKey, _: ServerAddr, _: GtidSet) -> BoxFuture<'_, Result<Vec<String>, String>> {
        Box::pin(std::future::ready(Ok(Vec::new())))
    }

    fn operate<'a>(&'a self, cluster: &'a ClusterKey, spec: MysqlOperationSpec) -> BoxFuture<'a, Result<bool, String>> {
        Box::pin(async move { self.ask(cluster, ActionRequest::Operation(Box::new(spec))).await.map(|_| true) })
    }

    fn reload(&self, _file: String, _who: String) -> BoxFuture<'_, Option<Result<String, String>>> {
        Box::pin(std::future::ready(None))
    }
}
