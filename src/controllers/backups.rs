//! The backup controller, which runs the archivers, the schedules and the backup Jobs while this process is the leader.
//!
//! Each cluster has one task, because its backups run one at a time and its archiver needs the current primary. The task
//! never connects to the repository. It sends the pods their assignment, and writes their reports to the status.
//!
//! ```text
//! assignment -> archiver -> schedules -> backups -> status
//! ```

mod archiver;
mod assignment;
mod cron;
mod debounce;
mod lifecycle;
mod objects;
mod pods;
mod reconcile;
pub(super) mod repository;
mod run;
mod schedules;
mod status;

use std::{collections::BTreeMap, future::pending, sync::Arc, time::Duration};

use futures::{FutureExt, StreamExt, future::ready};
use kube::{
    Resource, ResourceExt,
    core::{DeserializeGuard, NamespaceResourceScope},
    runtime::reflector::{Store, reflector, store},
};
use tokio::{sync::watch, time::sleep};

use self::{objects::Objects, reconcile::BackupController};
use super::{
    cluster::mysql_cluster::Known,
    instances::InstanceSettings,
    optional_kinds,
    shared::Shared,
    tasks::{Task, spawn},
};
use crate::{
    api::{MysqlBackup, MysqlBackupSchedule},
    core::model::id::ClusterKey,
    k8s::cache::Trim,
};

/// Interval at which the cached objects are passed to the clusters' tasks.
const TICK: Duration = Duration::from_secs(1);

/// The reason and the message of a false condition.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Problem {
    reason: String,
    message: String,
}

impl Problem {
    fn new(reason: impl std::fmt::Display, message: impl std::fmt::Display) -> Self {
        Self { reason: reason.to_string(), message: message.to_string() }
    }
}

/// The watched objects of one kind.
struct Cache<K: Resource<DynamicType = ()> + Clone + 'static> {
    stores: Vec<Store<DeserializeGuard<K>>>,
    _watches: Vec<Task>,
}

impl<K: Resource<DynamicType = ()> + Clone + Send + Sync> Cache<K>
where
    DeserializeGuard<K>: Trim<Scope = NamespaceResourceScope>,
{
    fn start(shared: &Shared, namespaces: &[String]) -> Self {
        let watches =
            optional_kinds::start::<DeserializeGuard<K>>(&shared.client, namespaces).into_iter().map(|events| {
                let (store, writer) = store();
                (store, spawn(reflector(writer, events.map(Ok)).for_each(|_| ready(()))))
            });
        let (stores, _watches) = watches.unzip();
        Self { stores, _watches }
    }

    /// Returns all objects, or `None` until they have been listed.
    fn objects(&self) -> Option<Vec<Arc<DeserializeGuard<K>>>> {
        let listed = self.stores.iter().all(|store| store.wait_until_ready().now_or_never().is_some());
        listed.then(|| self.stores.iter().flat_map(Store::state).collect())
    }
}

/// Runs the controller. Without `settings`, it only reports that backups are disabled.
pub(crate) async fn run(
    shared: Shared,
    settings: Option<InstanceSettings>,
    namespaces: Vec<String>,
    known: watch::Receiver<Known>,
) {
    loop {
        shared.wait_until_leads(true).await;
        tokio::select! {
            () = supervise(&shared, settings.as_ref(), &namespaces, &known) => {}
            () = shared.wait_until_leads(false) => {}
        }
    }
}

/// Keeps a task for each cluster that has work.
async fn supervise(
    shared: &Shared,
    settings: Option<&InstanceSettings>,
    namespaces: &[String],
    known: &watch::Receiver<Known>,
) {
    let caches = settings.map(|_| (Cache::start(shared, namespaces), Cache::start(shared, namespaces)));
    let mut tasks: BTreeMap<ClusterKey, (watch::Sender<Objects>, Task)> = BTreeMap::new();
    while known.has_changed().is_ok() {
        let listed = caches.as_ref().and_then(|(backups, schedules)| backups.objects().zip(schedules.objects()));
        let mut all = group(&known.borrow(), listed);
        all.retain(|key, _| shared.serves(key));
        // A task ends only by a panic, and is then started again.
        tasks.retain(|key, (_, task)| all.contains_key(key) && !task.is_finished());
        for (key, objects) in all {
            if let Some((sender, _)) = tasks.get(&key) {
                sender.send_replace(objects);
                continue;
            }
            let (sender, receiver) = watch::channel(objects);
            let controller = BackupController::new(shared, settings.cloned(), key.clone());
            tasks.insert(key, (sender, spawn(controller.run(receiver))));
        }
        sleep(TICK).await;
    }
    pending().await
}

type Listed = (Vec<Arc<DeserializeGuard<MysqlBackup>>>, Vec<Arc<DeserializeGuard<MysqlBackupSchedule>>>);

/// Returns the objects of each cluster that has a repository, a backup status, a schedule or an unfinished backup.
fn group(known: &Known, listed: Option<Listed>) -> BTreeMap<ClusterKey, Objects> {
    let concerned = known.iter().filter(|(_, cluster)| cluster.spec.backup.is_some() || status::has_status(cluster));
    let mut all: BTreeMap<_, _> = concerned.map(|(key, _)| (key.clone(), Objects::default())).collect();
    let (is_listed, (backups, schedules)) = (listed.is_some(), listed.unwrap_or_default());
    let key = |namespace: Option<String>, name: &String| ClusterKey {
        namespace: namespace.unwrap_or_default(),
        name: name.clone(),
    };
    for guard in backups {
        let Ok(backup) = &guard.0 else { continue };
        all.entry(key(backup.namespace(), &backup.spec.cluster_name)).or_default().backups.push(guard);
    }
    for guard in schedules {
        let Ok(schedule) = &guard.0 else { continue };
        all.entry(key(schedule.namespace(), &schedule.spec.cluster_name)).or_default().schedules.push(guard);
    }
    for (key, objects) in &mut all {
        (objects.cluster, objects.listed) = (known.get(key).cloned(), is_listed);
    }
    all.retain(|_, objects| objects.has_work());
    all
}
