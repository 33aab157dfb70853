//! What orchestrator's API is answered from: each cluster's task is asked for what it knows, and one that does not answer soon is
//! left out. A list of all clusters takes what they published a moment ago, and fails where one is missing. Every replica of the
//! operator can tell: all of them look.

mod looks;
mod named;

use std::{
    collections::BTreeMap,
    net::IpAddr,
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use futures::{StreamExt, future::BoxFuture, stream::FuturesUnordered};
use jiff::Timestamp;
use kube::{Client, ResourceExt};
use tokio::{
    sync::{mpsc, oneshot, watch},
    time::timeout,
};

use super::{
    feed::{self, Wanted},
    reload::Files,
};
use crate::{
    core::{
        gtid::GtidSet,
        id::{ClusterKey, ServerAddr},
        status::ClusterView,
        time::Mono,
    },
    engine::{
        clock::SystemClock,
        picture::{Ask, Picture},
        ports::Clock,
    },
    http::{
        access::caller,
        orchestrator::{
            Asked, Change, Clusters, Deeds, OperationSpec, Operations, Said, Switchovers, Unserved, Which, acts::Wish,
            cluster::Cluster, meta::Node, names,
        },
    },
    k8s::{
        asked,
        changes::acknowledge,
        controller::mysql_cluster::Known,
        lease::{self, Leader, Standing},
        records::history::unnoted,
        registrations,
        switch::{Acts, Recoveries, Switch},
    },
    mysql::binlog,
};

/// Longest wait for a cluster's task.
const ANSWER: Duration = Duration::from_millis(500);
/// Longest wait for the cached cluster state to show a promotion that its record already shows.
const PROMOTION_SHOWS: Duration = Duration::from_secs(3);
/// A list has no cluster as it was longer ago, in milliseconds.
const LATE_MS: u64 = 5000;

/// How to ask one cluster.
#[derive(Debug, Clone)]
pub(super) struct Door {
    /// What it shows; ends with the cluster's task.
    pub(super) view: watch::Receiver<Option<ClusterView>>,
    asks: mpsc::Sender<Ask>,
    pub(super) wanted: watch::Receiver<Wanted>,
    /// What its task knew when it last decided.
    published: watch::Receiver<Option<Arc<Picture>>>,
}

/// How to ask each cluster.
#[derive(Debug, Clone, Default)]
pub(super) struct Pictures {
    doors: Arc<Mutex<BTreeMap<ClusterKey, Door>>>,
    /// Clusters that cannot be served, as this process found, with what is known of them all the same.
    refused: Arc<Mutex<BTreeMap<ClusterKey, Wanted>>>,
}

/// What the API is served with.
#[derive(Clone)]
pub(super) struct Served {
    pub(super) pictures: Pictures,
    pub(super) client: Client,
    pub(super) leader: Leader,
    pub(super) clock: SystemClock,
    pub(super) pod_name: String,
    pub(super) switch: Switch,
    pub(super) acts: Acts,
    /// All clusters, served or not.
    pub(super) known: watch::Receiver<Known>,
    /// They were read.
    pub(super) synced: watch::Receiver<bool>,
    /// Files of orchestrator whose settings clusters may be given; `None`: none.
    pub(super) files: Option<Files>,
}

impl Pictures {
    fn doors(&self) -> BTreeMap<ClusterKey, Door> {
        self.doors.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// From now on `door` leads to the cluster.
    pub(super) fn open(&self, key: &ClusterKey, door: Door) {
        let mut doors = self.doors.lock().unwrap_or_else(PoisonError::into_inner);
        doors.retain(|_, door| door.view.has_changed().is_ok());
        doors.insert(key.clone(), door);
    }

    /// Removes a cluster from the lists of the API.
    pub(super) fn close(&self, key: &ClusterKey) {
        self.doors.lock().unwrap_or_else(PoisonError::into_inner).remove(key);
    }

    /// How to ask a cluster; `None`: it is not served.
    pub(super) fn door(&self, key: &ClusterKey) -> Option<Door> {
        let doors = self.doors.lock().unwrap_or_else(PoisonError::into_inner);
        doors.get(key).filter(|door| door.view.has_changed().is_ok()).cloned()
    }

    /// What is known of a cluster that cannot be served: lists do without it. `None`: it can be.
    pub(super) fn refuse(&self, key: &ClusterKey, refused: Option<Wanted>) {
        let mut all = self.refused.lock().unwrap_or_else(PoisonError::into_inner);
        match refused {
            Some(wanted) => drop(all.insert(key.clone(), wanted)),
            None => drop(all.remove(key)),
        }
    }

    pub(super) fn refused(&self, key: &ClusterKey) -> Option<Wanted> {
        self.refused.lock().unwrap_or_else(PoisonError::into_inner).get(key).cloned()
    }

    /// What is known of a cluster, whether or not it can be served.
    pub(super) fn wanted(&self, key: &ClusterKey) -> Wanted {
        let served = self.door(key).map(|door| door.wanted.borrow().clone());
        served.or_else(|| self.refused(key)).unwrap_or_default()
    }

    /// Whether a failover or switchover is under way anywhere.
    pub(super) fn recover(&self) -> bool {
        let doors = self.doors.lock().unwrap_or_else(PoisonError::into_inner);
        doors.values().any(|door| door.view.borrow().as_ref().is_some_and(|view| view.recovering.is_some()))
    }

    /// What a cluster shows; `None`: it is not served.
    pub(super) fn view(&self, key: &ClusterKey) -> Option<ClusterView> {
        self.door(key)?.view.borrow().clone()
    }
}

impl Door {
    /// A door to a task that has to be asked.
    pub(super) fn new(
        view: watch::Receiver<Option<ClusterView>>,
        asks: mpsc::Sender<Ask>,
        wanted: watch::Receiver<Wanted>,
    ) -> Self {
        Self { view, asks, wanted, published: watch::channel(None).1 }
    }

    /// The same with what the task tells unasked.
    pub(super) fn publishing(self, published: watch::Receiver<Option<Arc<Picture>>>) -> Self {
        Self { published, ..self }
    }

    /// What the cluster's task knows now.
    pub(super) async fn picture(&self) -> Option<Arc<Picture>> {
        let (ask, answer) = oneshot::channel();
        let told = async {
            // When many ask at the same time, there is room for one after the other.
            self.asks.send(ask).await.ok()?;
            answer.await.ok()
        };
        timeout(ANSWER, told).await.ok().flatten()
    }

    /// What it knew a moment before `now`, if it is still there. Only one that has not told that is asked.
    pub(super) async fn recent(&self, now: Mono) -> Option<Arc<Picture>> {
        let last = self.published.borrow().clone();
        match last.filter(|last| now.since_ms(last.snapshot.at) < LATE_MS && self.view.has_changed().is_ok()) {
            Some(last) => Some(last),
            None => self.picture().await,
        }
    }
}

/// The cluster as its task knows it now; with `late`, as it was a moment ago.
async fn cluster(key: ClusterKey, door: Door, served: &Served, late: bool) -> Option<Cluster> {
    let picture = if late { door.recent(served.clock.now()).await } else { door.picture().await }?;
    let age = Duration::from_millis(served.clock.now().since_ms(picture.snapshot.at));
    let object = served.known.borrow().get(&key).cloned();
    let wanted = door.wanted.borrow();
    let domain = picture.view.as_ref().and_then(|view| view.domain.clone());
    let desired = wanted.desired.as_ref();
    let keys = desired.map(|desired| desired.routes.keys.iter().map(|wish| wish.key.clone()).collect());
    let domain = domain.or_else(|| wanted.desired.as_ref().and_then(|desired| desired.domain.clone()));
    Some(Cluster {
        records: Arc::clone(&wanted.objects.records),
        registered: wanted.registered(),
        maintenance: object.map(|object| object.spec.maintenance.clone()).unwrap_or_default(),
        keys: keys.unwrap_or_default(),
        domain: domain.unwrap_or_default(),
        seen_at: Timestamp::now() - age,
        picture,
        key,
    })
}

impl Served {
    /// What these lead to, by namespace and name.
    async fn ask_all(&self, doors: BTreeMap<ClusterKey, Door>, late: bool) -> Vec<Cluster> {
        let asked: FuturesUnordered<_> = doors.into_iter().map(|(key, door)| cluster(key, door, self, late)).collect();
        let mut clusters: Vec<_> = asked.filter_map(|cluster| async { cluster }).collect().await;
        clusters.iter_mut().for_each(|cluster| self.drop_taken_alias(cluster));
        clusters.sort_by(|one, other| one.key.cmp(&other.key));
        clusters
    }

    /// A cluster that is served, or will be at once, and is not among those that have answered.
    fn missing(&self, answered: &[Cluster]) -> Option<ClusterKey> {
        let known = self.known.borrow();
        let mut missing = known.keys().filter(|key| answered.binary_search_by(|one| one.key.cmp(key)).is_err());
        missing.find(|key| self.pictures.refused(key).is_none()).cloned()
    }
}

/// Who asks, for objects that have no field for it.
pub(super) fn who() -> String {
    caller::current().map_or_else(|| "somebody".to_owned(), |caller| caller.to_string())
}

impl Clusters for Served {
    /// A busy task does not spoil the list: orchestrator's own tells of servers as they were looked at last, every five seconds
    /// by default, and whoever reads it expects no newer state, but all clusters.
    fn complete(&self) -> BoxFuture<'_, Result<Vec<Cluster>, String>> {
        Box::pin(async move {
            // Where none is known yet, none would be missing.
            if !*self.synced.borrow() {
                return Err("the clusters are not read yet, and the list would lack them: ask again".to_owned());
            }
            let clusters = self.ask_all(self.pictures.doors(), true).await;
            match self.missing(&clusters) {
                Some(key) => Err(format!("{key} does not answer now, and the list would lack it: ask again")),
                None => Ok(clusters),
            }
        })
    }

    fn catch_up<'a>(&'a self, cluster: &'a ClusterKey, servers: &'a [ServerAddr]) -> BoxFuture<'a, ()> {
        let (since, door) = (self.clock.now(), self.pictures.door(cluster).filter(|_| !self.node().leads));
        Box::pin(async move {
            if let Some(door) = door {
                door.catch_up(servers, since).await;
            }
        })
    }

    fn operations(&self, cluster: &ClusterKey) -> Operations {
        self.pictures.wanted(cluster).objects.operations
    }

    fn switchovers(&self, cluster: &ClusterKey) -> Switchovers {
        self.pictures.wanted(cluster).objects.switchovers
    }

    fn unserved(&self) -> Vec<Unserved> {
        let refused = self.pictures.refused.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let told = |(key, wanted): (_, Wanted)| (key, wanted.registered(), wanted.objects.records);
        refused.into_iter().map(told).collect()
    }

    fn locate(
        &self,
        cluster: &ClusterKey,
        server: ServerAddr,
        extra: GtidSet,
    ) -> BoxFuture<'_, Result<Vec<String>, String>> {
        let desired = self.pictures.door(cluster).and_then(|door| door.wanted.borrow().desired.clone());
        let unserved = format!("{cluster} is not served any more");
        Box::pin(async move {
            let options = feed::options(&desired.ok_or(unserved)?.connect);
            let found = binlog::locate(&server, &options, &extra).await;
            found.map_err(|error| format!("the binary logs of {server} cannot be read: {error}"))
        })
    }

    fn addresses<'a>(&'a self, host: &'a str) -> BoxFuture<'a, Result<Vec<IpAddr>, String>> {
        Box::pin(names::lookup(host))
    }

    fn node(&self) -> Node {
        let Standing { holder, leader_until, .. } = self.leader.standing();
        Node {
            name: self.pod_name.clone(),
            leader: holder.as_deref().map(lease::pod).map(str::to_owned),
            leads: leader_until.is_some_and(|until| until > self.clock.now()),
            version: env!("CARGO_PKG_VERSION"),
        }
    }

    fn hand_over<'a>(&'a self, to: &'a str) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(self.leader.hand_over(to))
    }

    fn ask(&self, cluster: &ClusterKey, wish: Wish) -> BoxFuture<'_, Asked> {
        let (client, namespace, door) = (self.client.clone(), cluster.namespace.clone(), self.pictures.door(cluster));
        Box::pin(async move {
            let record = match wish {
                Wish::Operation(spec) => return asked::operation(&client, &namespace, *spec).await.map(|()| None),
                Wish::Switchover(spec) => asked::switchover(&client, &namespace, *spec).await?,
                Wish::Failover(spec) => asked::failover(&client, &namespace, *spec).await?,
            };
            // A script asks for `master` or `downtimed` next.
            let promoted =
                record.status.as_ref().and_then(|status| status.new_primary.as_ref()?.parse::<ServerAddr>().ok());
            if let Some(mut door) = door.filter(|_| promoted.is_some()) {
                let shows =
                    |last: &Option<Arc<Picture>>| last.as_ref().is_none_or(|last| last.snapshot.primary == promoted);
                drop(timeout(PROMOTION_SHOWS, door.published.wait_for(shows)).await);
            }
            Ok(Some(record))
        })
    }

    fn operate<'a>(&'a self, cluster: &'a ClusterKey, spec: OperationSpec) -> BoxFuture<'a, Result<bool, String>> {
        Box::pin(async move { Ok(asked::operation_steps(&self.client, &cluster.namespace, spec).await? > 0) })
    }

    fn register(&self, cluster: &ClusterKey, change: Change) -> BoxFuture<'_, Result<(), String>> {
        let (door, cluster) = (self.pictures.door(cluster), cluster.clone());
        Box::pin(async move {
            let Door { mut wanted, mut published, .. } =
                door.ok_or_else(|| format!("{cluster} is not served any more"))?;
            let uid = wanted.borrow().desired.as_ref().map(|desired| desired.uid.clone());
            let uid = uid.ok_or_else(|| format!("{cluster} is not served as it is now"))?;
            let written = registrations::register(&self.client, &cluster, &uid, &who(), &change).await?;
            let counts = |wanted: &Wanted| wanted.desired.as_ref().is_some_and(|now| *now.registered == written);
            // It is written: where the watch is late, it counts later.
            drop(timeout(ANSWER, wanted.wait_for(counts)).await);
            // A script that has begun a downtime looks for it in a list next.
            let resting = wanted.borrow().desired.as_ref().map(|now| now.policy.maintenance.clone());
            let shows = |last: &Option<Arc<Picture>>| {
                last.as_ref().zip(resting.as_ref()).is_none_or(|(last, resting)| last.policy.maintenance == *resting)
            };
            drop(timeout(ANSWER, published.wait_for(shows)).await);
            Ok(())
        })
    }

    fn acknowledge(
        &self,
        cluster: &ClusterKey,
        which: Which,
        (who, comment): Said,
    ) -> BoxFuture<'_, Result<(), String>> {
        let records = self.pictures.door(cluster).map(|door| Arc::clone(&door.wanted.borrow().objects.records));
        let namespace = cluster.namespace.clone();
        Box::pin(async move {
            let records = records.unwrap_or_default();
            for record in records.iter().filter(|record| which(record) && unnoted(record)) {
                let name = record.name_any();
                let done = acknowledge(&self.client, (&namespace, &name), &who, Some(&comment));
                done.await.map_err(|error| error.to_string())?;
            }
            Ok(())
        })
    }

    fn acts(&self) -> bool {
        self.acts.borrow().as_ref().is_none_or(Recoveries::enabled)
    }

    fn let_act(&self, acts: bool) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async move {
            self.switch.put(acts, &who()).await.map_err(|error| error.to_string())?;
            let mut known = self.acts.clone();
            drop(timeout(ANSWER, known.wait_for(|known| known.as_ref().map(Recoveries::enabled) == Some(acts))).await);
            Ok(())
        })
    }

    fn switched(&self) -> Deeds {
        self.switch.deeds()
    }

    fn reload(&self, file: String, who: String) -> BoxFuture<'_, Option<Result<String, String>>> {
        Box::pin(async move {
            let files = self.files.as_ref()?;
            let known = self.known.borrow().clone();
            let served = known.into_iter().filter(|(key, _)| self.pictures.door(key).is_some());
            let served: Vec<_> = served.map(|(key, object)| (key, object.uid().unwrap_or_default())).collect();
            Some(files.apply(&self.client, &served, &file, &who).await)
        })
    }

    fn all(&self) -> BoxFuture<'_, Vec<Cluster>> {
        Box::pin(self.ask_all(self.pictures.doors(), false))
    }

    fn about<'a>(&'a self, name: &'a str) -> BoxFuture<'a, Result<Vec<Cluster>, String>> {
        Box::pin(self.named(name))
    }
}

#[cfg(test)]
mod tests;
