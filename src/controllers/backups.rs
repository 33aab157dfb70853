//! The backup controller, which runs the archivers, the schedules and the backup Jobs while this process is the leader.
//!
//! Each cluster has one controller, because its backups run one at a time and its archiver needs the current primary.
//! The controller never connects to the repository. It sends the archiver and the backup pods an assignment, which
//! names the repository and the servers to read from. It writes their reports to the status.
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
mod run;
mod schedules;
mod status;
mod task;
mod timeout;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use kube::{
    ResourceExt,
    core::DeserializeGuard,
    runtime::{
        controller::{Action, Config},
        reflector::ObjectRef,
    },
};
use tokio::{
    sync::{mpsc, watch},
    time::{MissedTickBehavior, interval},
};
use tracing::Instrument;

use self::{objects::Objects, reconcile::BackupController};
use super::{
    control_loop::{self, Reconciler},
    instances::InstanceSettings,
    model::{ClusterStore, Known, key_of},
    optional_kinds::{self, Missing},
    shared::Shared,
};
use crate::{
    core::model::id::ClusterKey,
    k8s::watches::Watches,
    v1alpha1::{MysqlBackup, MysqlBackupSchedule, MysqlCluster},
};

/// Time between two reconciliations of a cluster. It bounds the delay with which the archiver learns of a new primary.
const INTERVAL: Duration = Duration::from_secs(1);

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

/// The objects of each cluster that has work.
type Work = BTreeMap<ClusterKey, Objects>;

/// Runs the controller. Without `settings`, it only reports that backups are disabled.
pub(crate) async fn run(
    shared: Shared,
    settings: Option<InstanceSettings>,
    namespaces: Vec<String>,
    known: watch::Receiver<Known>,
    store: ClusterStore,
) {
    let control = || async {
        let ((due, triggers), work) = (control_loop::requests(), watch::Sender::default());
        let reconciler =
            BackupReconciler { shared: shared.clone(), settings: settings.clone(), work: work.subscribe() };
        tokio::select! {
            () = control_loop::run(reconciler.clone(), store.clone(), triggers, Config::default()) => {}
            () = reconciler.find_work(&namespaces, &known, &work, &due) => {}
            () = reconciler.report_missing_clusters(&store) => {}
        }
    };
    control_loop::while_leading(&shared, control).await;
}

#[derive(Clone)]
struct BackupReconciler {
    shared: Shared,
    settings: Option<InstanceSettings>,
    work: watch::Receiver<Work>,
}

impl Reconciler for BackupReconciler {
    type Object = DeserializeGuard<MysqlCluster>;
    type State = BackupController;

    async fn reconcile(&self, object: Arc<Self::Object>, controller: &mut Option<BackupController>) -> Action {
        let key = key_of(&*object);
        let Some(objects) = self.work.borrow().get(&key).cloned() else {
            *controller = None;
            return Action::await_change();
        };
        let new = || BackupController::new(&self.shared, self.settings.clone(), key);
        controller.get_or_insert_with(new).reconcile(&objects).await;
        Action::requeue(INTERVAL)
    }
}

impl BackupReconciler {
    /// Keeps `work` up to date, and sends the clusters that enter it, leave it, are replaced or are missing to `due`.
    async fn find_work(
        &self,
        namespaces: &[String],
        known: &watch::Receiver<Known>,
        work: &watch::Sender<Work>,
        due: &mpsc::Sender<ClusterKey>,
    ) {
        let (shared, is_enabled) = (&self.shared, self.settings.is_some());
        let watches = || {
            let backups = optional_kinds::watches::<MysqlBackup>(shared, namespaces, Missing::Warn);
            (backups, optional_kinds::watches::<MysqlBackupSchedule>(shared, namespaces, Missing::Warn))
        };
        let (mut backups, mut schedules) = is_enabled.then(watches).unwrap_or((Watches::new([]), Watches::new([])));
        let mut tick = interval(INTERVAL);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                _ = backups.changed() => continue,
                _ = schedules.changed() => continue,
                _ = tick.tick() => {}
            }
            let is_listed = is_enabled && backups.is_complete() && schedules.is_complete();
            let mut now =
                group(&known.borrow(), is_listed.then(|| (backups.store().state(), schedules.store().state())));
            now.retain(|key, _| shared.serves(key));
            let before = work.send_replace(now.clone());
            let uid = |work: &Work, key: &ClusterKey| work.get(key)?.cluster.as_ref()?.uid();
            // A cluster without a UID here may exist in a version that cannot be parsed.
            let is_due = |key: &&ClusterKey| uid(&now, key).is_none() || uid(&now, key) != uid(&before, key);
            for key in BTreeSet::from_iter(before.keys().chain(now.keys()).filter(is_due)) {
                // The control loop runs as long as this function.
                drop(due.send(key.clone()).await);
            }
        }
    }

    /// Writes to backups and schedules that their cluster does not exist. The control loop sees only existing clusters.
    async fn report_missing_clusters(&self, store: &ClusterStore) {
        let mut work = self.work.clone();
        while work.changed().await.is_ok() {
            let mut missing = work.borrow_and_update().clone();
            missing.retain(|key, _| store.get(&ObjectRef::new(&key.name).within(&key.namespace)).is_none());
            for (key, objects) in missing.into_iter().filter(|(_, objects)| objects.cluster.is_none()) {
                let span = tracing::error_span!("reconcile", cluster = %key);
                let mut controller = BackupController::new(&self.shared, self.settings.clone(), key);
                Box::pin(controller.reconcile(&objects).instrument(span)).await;
            }
        }
    }
}

type Listed = (Vec<Arc<DeserializeGuard<MysqlBackup>>>, Vec<Arc<DeserializeGuard<MysqlBackupSchedule>>>);

/// Returns the objects of each cluster that has a repository, a backup status, a schedule or an unfinished backup.
fn group(known: &Known, listed: Option<Listed>) -> Work {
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

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn key(namespace: &str, name: &str) -> ClusterKey {
        ClusterKey { namespace: namespace.to_owned(), name: name.to_owned() }
    }

    fn cluster(spec: &Value, status: &Value) -> Arc<MysqlCluster> {
        Arc::new(serde_json::from_value(json!({ "metadata": {}, "spec": spec, "status": status })).unwrap())
    }

    #[test]
    fn cluster_keeps_its_controller_until_its_backup_status_is_cleared() {
        let repository = json!({ "backup": { "volume": { "claimName": "backups" } } });
        let known = Known::from([
            (key("prod", "configured"), cluster(&repository, &json!({}))),
            (key("prod", "plain"), cluster(&json!({}), &json!({}))),
            (key("prod", "removed"), cluster(&json!({}), &json!({ "backup": { "history": "removed-1" } }))),
        ]);
        let all = group(&known, None);
        assert_eq!(Vec::from_iter(all.keys().cloned()), [key("prod", "configured"), key("prod", "removed")]);
        assert!(all.values().all(|objects| objects.cluster.is_some() && !objects.listed));
    }

    #[test]
    fn missing_cluster_gets_a_controller_only_for_an_unfinished_backup_in_its_namespace() {
        let backup = |namespace: &str, phase: &str| -> Arc<DeserializeGuard<MysqlBackup>> {
            let metadata = json!({ "name": "manual", "namespace": namespace });
            let object =
                json!({ "metadata": metadata, "spec": { "clusterName": "shop" }, "status": { "phase": phase } });
            Arc::new(serde_json::from_value(object).unwrap())
        };
        let backups = vec![backup("prod", "Pending"), backup("test", "Succeeded")];
        let all = group(&Known::new(), Some((backups, Vec::new())));
        assert_eq!(Vec::from_iter(all.keys().cloned()), [key("prod", "shop")]);
        let objects = &all[&key("prod", "shop")];
        assert!(objects.cluster.is_none() && objects.listed);
        assert_eq!(objects.backups.len(), 1);
    }
}
