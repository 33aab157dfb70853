//! Implements `spec.restore` and `spec.backup.autoRestore` in the operator: sends the restore request to the first
//! instance, gives its pod access to the repository, and records the outcome in `status.restore`.
//!
//! Without `autoRestore`, a new cluster with `spec.backup` sends the same request, but only to check that the repository
//! has no earlier data of it. With `spec.restore` or `spec.import`, the first instance makes a similar check before it
//! reads that source.

use k8s_openapi::api::core::v1::{PersistentVolumeClaimVolumeSource, PodSpec, Secret, Volume};
use kube::{Api, ResourceExt, core::ObjectMeta};
use serde_json::json;

use super::{failure::Failure, init_sql, spec::Cluster, steps::Executor};
use crate::{
    backup::{
        protocol::{Automatic, OwnBackups, RENEW, RestoreOrder, RestoreRequest},
        repository::Settings,
        store::Location,
    },
    controllers::model::{self, digest, repository},
    core::instances::{
        cause::{Cause, Problem},
        protocol::{Accounts, Phase, Restored},
        state::{Instance, State},
    },
    k8s::{conditions::cut, jobs::pod::mount, secrets::SecretError},
    v1alpha1::{
        MysqlCluster, MysqlClusterStatus,
        mysql_cluster::backup::{
            Repository, Restore,
            status::{RestorePhase, RestoreStatus},
        },
    },
};

/// Annotation on the pod that restores the data: a hash of `spec.restore`.
pub(super) const ANNOTATION_HASH: &str = "mysql.baton.dev/restore-hash";
/// Name of the pod's volume with a repository.
const VOLUME: &str = "repository";
/// Name and mount path of the volume with the repository in `spec.backup`, unless `spec.restore` has the same claim.
const OWN_VOLUME: (&str, &str) = ("own-repository", "/own-repository");
/// End of the hash of a pod that has a volume or a ServiceAccount only for the repository in `spec.backup`.
const OWN_ACCESS: &str = "-own";
/// Maximum length of the GTID set and of the message in the status, in bytes.
const GTIDS_MAX: usize = 16 * 1024;
const MESSAGE_MAX: usize = 4096;
/// Prefix of each warning in `status.restore.message`.
const WARNING: &str = "; warning: ";

/// The restore from which a cluster gets its data.
#[derive(Debug, Clone)]
pub(super) struct Wanted {
    spec: Restore,
    kind: Kind,
    /// The repository in `spec.backup`.
    own: Option<Repository>,
}

/// The part of the spec that a [`Wanted`] comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// `spec.restore`.
    Requested,
    /// `spec.backup` with `autoRestore`.
    Automatic,
    /// `spec.backup` without `autoRestore`, or with `spec.import`.
    Check,
}

impl Wanted {
    /// Returns the restore that `spec.restore` requests, or that `spec.backup` implies for a cluster without data.
    pub(super) fn of(cluster: &MysqlCluster, status: &MysqlClusterStatus) -> Option<Self> {
        let is_import = cluster.spec.import.is_some();
        if !is_import && status.standby.as_ref().is_some_and(model::is_read_only) {
            return None;
        }
        let own = cluster.spec.backup.as_ref().map(|backup| backup.repository.clone());
        if let Some(restore) = &cluster.spec.restore {
            return Some(Self { spec: restore.clone(), kind: Kind::Requested, own });
        }
        let is_new = cluster.spec.has_only_instances() && status.instances.iter().all(|it| it.version.is_none());
        let backup = cluster.spec.backup.as_ref().filter(|_| is_new)?;
        let kind = if backup.auto_restore && !is_import { Kind::Automatic } else { Kind::Check };
        let may_copy_source = status.standby.is_none() && cluster.spec.standby.is_some();
        if kind == Kind::Check && may_copy_source {
            return None;
        }
        Some(Self { spec: Restore::new(backup.repository.clone()), kind, own })
    }

    /// Returns the claim of the repository in `spec.backup`, unless the restore reads the same one.
    fn own_claim(&self) -> Option<&String> {
        let restored = self.spec.repository.volume.as_ref().map(|it| &it.claim_name);
        Some(&self.own.as_ref()?.volume.as_ref()?.claim_name).filter(|claim| Some(*claim) != restored)
    }

    /// Returns the hash that the restoring pod carries.
    fn hash(&self) -> String {
        let account = self.own.as_ref().and_then(|own| own.service_account_name.as_ref());
        match [self.own_claim(), account.filter(|_| self.spec.repository.service_account_name.is_none())] {
            [None, None] => self.source_hash(),
            access => digest(&json!([self.source_hash(), access])) + OWN_ACCESS,
        }
    }

    /// Returns the hash of the source and the target. Its form is fixed, because another value restarts the restore.
    fn source_hash(&self) -> String {
        let mut spec = self.spec.clone();
        let gcs = spec.repository.gcs.as_mut().and_then(|it| it.endpoint.take());
        let azure = spec.repository.azure.as_mut().and_then(|it| it.endpoint.take());
        let more = [spec.skip_gtids.take(), gcs, azure];
        digest(&if more.iter().all(Option::is_none) { json!(spec) } else { json!([spec, more]) })
    }

    pub(super) async fn order(&self, executor: &Executor<'_>, accounts: Accounts) -> Result<RestoreOrder, Failure> {
        let (cluster, repository) = (executor.cluster, settings(&executor.api(), &self.spec.repository).await?);
        let invalid =
            |field: &str, why| Problem::new(Cause::InvalidSpec, format!("spec.restore.{field} is invalid: {why}"));
        let target = repository::target(&self.spec.to.clone().unwrap_or_default()).map_err(|why| invalid("to", why))?;
        let skip = self.spec.skip_gtids.as_deref().unwrap_or_default();
        let skip = skip.parse().map_err(|error| invalid("skipGtids", format!("{error}")))?;
        let (mut automatic, mut own) = (None, None);
        if self.kind == Kind::Requested {
            own = Box::pin(own_backups(executor)).await?;
        } else {
            let scripts = Box::pin(init_sql::read(&executor.shared.low_priority_client, cluster)).await?;
            let (namespace, name) = (cluster.key.namespace.clone(), cluster.key.name.clone());
            automatic = Some(Automatic { namespace, name, scripts, check_only: self.kind == Kind::Check });
        }
        let request = RestoreRequest { repository, history: self.spec.history.clone(), target, accounts };
        let requested = cluster.object.creation_timestamp().map(|time| time.0);
        Ok(RestoreOrder { request, requested, skip, automatic, standby: false, own_backups: own })
    }
}

async fn settings(secrets: &Api<Secret>, spec: &Repository) -> Result<Settings, Failure> {
    repository::settings(secrets, spec).await.map_err(|error| match error {
        SecretError::Call(error) => Failure::from(error),
        error => Problem::new(Cause::RestoreFailed, format!("failed to open the repository: {error}")).into(),
    })
}

/// Returns the repository that the first instance checks before it reads `spec.restore` or `spec.import`.
pub(super) async fn own_backups(executor: &Executor<'_>) -> Result<Option<OwnBackups>, Failure> {
    let cluster = executor.cluster;
    let Some(wanted) = pending(cluster) else { return Ok(None) };
    let Some(own) = &wanted.own else { return Ok(None) };
    let mut opened = settings(&executor.api(), own).await?;
    if wanted.own_claim().is_some() {
        opened.location = Location::Directory(OWN_VOLUME.1.into());
    }
    let (namespace, name) = (cluster.key.namespace.clone(), cluster.key.name.clone());
    Ok(Some(OwnBackups { repository: opened, namespace, name, history: repository::history_id(&cluster.object) }))
}

/// Sends the repository's current credentials to the restoring instance, whose copy may expire during the restore.
pub(super) async fn renew(executor: &Executor<'_>) -> Result<(), Failure> {
    let restores = |instance: &&Instance| instance.report.as_ref().is_some_and(|report| report.restoring.is_some());
    let Some((instance, wanted)) = executor.state.instances.iter().find(restores).zip(pending(executor.cluster)) else {
        return Ok(());
    };
    executor.send(instance.number, RENEW, &settings(&executor.api(), &wanted.spec.repository).await?).await
}

/// Checks whether the first server gets its data from a repository, if that has any.
pub(super) fn is_wanted(cluster: &Cluster) -> bool {
    cluster.restore.as_ref().is_some_and(|wanted| wanted.kind != Kind::Check)
}

/// Returns the requested restore, or `None` once `status.restore` records its outcome.
fn pending(cluster: &Cluster) -> Option<&Wanted> {
    cluster.restore.as_ref().filter(|_| cluster.status.restore.is_none())
}

/// Gives the first instance's pod access to the repository and the annotation [`ANNOTATION_HASH`]. A pod that is
/// created after the restore gets neither.
pub(super) fn prepare_pod(cluster: &Cluster, instance: &str, metadata: &mut ObjectMeta, pod: &mut PodSpec) {
    if let Some(wanted) = pending(cluster).filter(|_| is_first(cluster, instance)) {
        if wanted.kind == Kind::Check && wanted.spec.repository.volume.is_some() {
            // It takes the place of a standby's volume with the source's repository.
            pod.volumes.get_or_insert_default().retain(|volume| volume.name != VOLUME);
            let mounts = pod.containers.first_mut().and_then(|it| it.volume_mounts.as_mut());
            mounts.into_iter().for_each(|mounts| mounts.retain(|mount| mount.name != VOLUME));
        }
        if let Some(mut own) = wanted.own.clone() {
            // A pod has only one ServiceAccount. That of `spec.restore` replaces this one below.
            own.volume = None;
            repository::add_access(&own, false, metadata, pod);
        }
        if let Some(claim) = wanted.own_claim() {
            let (name, folder) = OWN_VOLUME;
            let source = PersistentVolumeClaimVolumeSource { claim_name: claim.clone(), read_only: None };
            let volume = Volume { name: name.to_owned(), persistent_volume_claim: Some(source), ..Volume::default() };
            pod.volumes.get_or_insert_default().push(volume);
            if let Some(container) = pod.containers.first_mut() {
                container.volume_mounts.get_or_insert_default().push(mount(name, folder, false));
            }
        }
        repository::add_access(&wanted.spec.repository, false, metadata, pod);
        metadata.annotations.get_or_insert_default().insert(ANNOTATION_HASH.to_owned(), wanted.hash());
    }
}

fn is_first(cluster: &Cluster, instance: &str) -> bool {
    cluster.status.instances.first().is_some_and(|first| first.name == instance)
}

/// Checks whether an instance's pod, whose [`ANNOTATION_HASH`] is `hash`, must be replaced before it has clients.
///
/// It may be restoring to a target that the spec no longer has, or lack access to the repository. After the check for
/// earlier backups, the pod must not keep the repository's ServiceAccount, or a volume that the archiver needs on
/// another node.
pub(super) fn is_outdated(cluster: &Cluster, instance: &Instance, hash: Option<&String>) -> bool {
    let Some(wanted) = pending(cluster) else {
        return hash.is_some_and(|hash| hash.ends_with(OWN_ACCESS)) && instance.is(Phase::Running);
    };
    let mut repositories = wanted.own.iter().chain([&wanted.spec.repository]);
    let needs_access = repositories.any(|it| it.volume.is_some() || it.service_account_name.is_some());
    let has_data = instance.report.as_ref().is_some_and(|report| report.has_data);
    match hash {
        Some(_) if wanted.kind == Kind::Check && has_data => {
            // Until the server runs, the status has no version, and the next pod would get the same access.
            needs_access && instance.is(Phase::Running)
        }
        _ if instance.had_data() => false,
        // The pod of an earlier release has no access for the check, and may have been copying for hours.
        _ if instance.is(Phase::Bootstrapping) && hash.is_none_or(|hash| *hash == wanted.source_hash()) => false,
        Some(hash) => *hash != wanted.hash(),
        None => needs_access && !has_data && is_first(cluster, &cluster.instance_name(instance.number)),
    }
}

/// Describes the running restore.
pub(super) fn progress(state: &State) -> Option<String> {
    let step = |instance: &Instance| instance.report.as_ref()?.restoring.clone();
    state
        .instances
        .iter()
        .find_map(|instance| Some(format!("restoring {}: {}", state.name_of(instance), step(instance)?)))
}

/// Returns `status.restore`, which is `None` until the restore has an outcome and never changes afterward.
pub(super) fn status(cluster: &Cluster, state: &State) -> Option<RestoreStatus> {
    let wanted = pending(cluster).filter(|wanted| wanted.kind != Kind::Check);
    let Some(wanted) = wanted else { return cluster.status.restore.clone() };
    let skipped = |why: &str| {
        Some(RestoreStatus {
            phase: RestorePhase::Skipped,
            message: format!("nothing was restored, because {why}"),
            gtids: None,
        })
    };
    if cluster.status.instances.is_empty() && state.instances.iter().any(Instance::had_data) {
        // With `spec.restore`, `origin` has checked that this data came from the same request.
        return skipped("the cluster uses the volumes of an earlier MysqlCluster with this name");
    }
    let report = state.instances.iter().filter_map(|instance| instance.report.as_ref()).find(|it| it.has_data)?;
    let Some(Restored { history, backup, replayed, last_commit, gtids, .. }) = &report.restored else {
        return skipped("the repository has no backup of this cluster; it has started empty")
            .filter(|_| wanted.kind == Kind::Automatic);
    };
    let last = last_commit.as_ref().map(|time| format!(", the last committed at {time}")).unwrap_or_default();
    let notes: String = report.restore_notes.iter().map(|note| format!("{WARNING}{note}")).collect();
    let message = format!("restored backup {backup} of {history} and {replayed} archived transactions{last}{notes}");
    Some(RestoreStatus {
        phase: RestorePhase::Succeeded,
        message: cut(&message, MESSAGE_MAX).to_owned(),
        gtids: Some(cut(gtids, GTIDS_MAX).to_owned()),
    })
}

/// Returns the warnings of a restore that has just ended with `outcome`.
pub(super) fn warnings(outcome: &RestoreStatus, state: &State) -> Option<String> {
    let report = state.instances.iter().filter_map(|instance| instance.report.as_ref()).find(|it| it.has_data)?;
    let warns = outcome.phase == RestorePhase::Succeeded && !report.restore_notes.is_empty();
    warns.then(|| cut(&report.restore_notes.join(WARNING), MESSAGE_MAX).to_owned())
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::{
        super::state::tests::{member, writable_state},
        *,
    };

    /// Returns a cluster whose status lists two instances without data, with `more` merged into the `MysqlCluster`.
    fn new_cluster(more: &Value) -> Cluster {
        let instances = ["shop-1", "shop-2"].map(|name| json!({ "name": name, "membership": "Pending", "state": "" }));
        let mut object = json!({
            "metadata": { "name": "shop", "namespace": "prod" },
            "spec": { "instances": { "image": "mysql:8.4", "storage": { "size": "20Gi" } } },
            "status": { "instances": instances },
        });
        json_patch::merge(&mut object, more);
        Cluster::new(serde_json::from_value(object).unwrap()).unwrap()
    }

    fn restoring_to(backup: &str) -> Cluster {
        new_cluster(&json!({ "spec": { "restore": { "volume": { "claimName": "c" }, "to": { "backup": backup } } } }))
    }

    #[test]
    fn repository_matters_only_to_a_cluster_that_has_never_had_data() {
        let restores = |enabled: bool, version: Option<&str>| {
            let backup = json!({ "volume": { "claimName": "c" }, "autoRestore": enabled });
            let instance = json!({ "name": "shop-1", "membership": "Pending", "state": "", "version": version });
            new_cluster(&json!({ "spec": { "backup": backup }, "status": { "instances": [instance] } }))
                .restore
                .map(|wanted| wanted.kind)
        };
        assert_eq!([restores(true, None), restores(false, None)], [Some(Kind::Automatic), Some(Kind::Check)]);
        assert_eq!([restores(true, Some("8.4.2")), restores(false, Some("8.4.2"))], [None; 2]);
    }

    /// Returns the first instance of a new cluster.
    fn first(has_data: bool) -> Instance {
        let mut instance = member(1);
        (instance.record.version, instance.report.as_mut().unwrap().has_data) = (None, has_data);
        instance
    }

    #[test]
    fn pod_has_the_volume_of_the_repository_only_until_the_check_has_passed() {
        let cluster = new_cluster(&json!({ "spec": { "backup": { "volume": { "claimName": "c" } } } }));
        let hash = cluster.restore.as_ref().map(Wanted::hash);
        let outdated = |has_data| [hash.as_ref(), None].map(|hash| is_outdated(&cluster, &first(has_data), hash));
        assert_eq!([outdated(false), outdated(true)], [[false, true], [true, false]]);
        let mut starting = first(true);
        starting.report.as_mut().unwrap().phase = Phase::Starting;
        assert!(!is_outdated(&cluster, &starting, hash.as_ref()));
        assert!(status(&cluster, &writable_state(vec![first(true)])).is_none());
    }

    #[test]
    fn first_pod_of_a_restore_or_an_import_can_read_the_repository_of_the_backups() {
        let claims = |section: &str, source: &Value| {
            let backup = json!({ "volume": { "claimName": "own" }, "autoRestore": true });
            let side = json!({ "id": "1", "holder": "2", "term": 0, "phase": "Copying" });
            let status = json!({ "standby": (section == "import").then_some(side) });
            let cluster = new_cluster(&json!({ "spec": { section: source, "backup": backup }, "status": status }));
            assert_eq!(is_wanted(&cluster), section == "restore");
            let (mut metadata, mut pod) = (ObjectMeta::default(), PodSpec::default());
            prepare_pod(&cluster, "shop-1", &mut metadata, &mut pod);
            Vec::from_iter(pod.volumes.into_iter().flatten().map(|it| it.persistent_volume_claim.unwrap().claim_name))
        };
        assert_eq!(claims("restore", &json!({ "volume": { "claimName": "other" } })), ["own", "other"]);
        assert_eq!(claims("restore", &json!({ "volume": { "claimName": "own" } })), ["own"]);
        assert_eq!(claims("import", &json!({ "host": "a.example", "secretName": "rds" })), ["own"]);
    }

    #[test]
    fn restoring_pod_keeps_the_access_to_the_backups_only_until_its_server_runs() {
        let spec = json!({ "restore": { "s3": { "bucket": "old" } }, "backup": { "volume": { "claimName": "own" } } });
        let mut cluster = new_cluster(&json!({ "spec": spec }));
        let [hash, released] = [Wanted::hash, Wanted::source_hash].map(|hash| cluster.restore.as_ref().map(hash));
        let outdated = |cluster: &Cluster, phase| {
            let mut instance = first(cluster.status.restore.is_some());
            instance.report.as_mut().unwrap().phase = phase;
            [&hash, &released].map(|hash| is_outdated(cluster, &instance, hash.as_ref()))
        };
        assert_eq!(outdated(&cluster, Phase::Waiting), [false, true]);
        assert_eq!(outdated(&cluster, Phase::Bootstrapping), [false, false]);
        cluster.status.restore =
            Some(RestoreStatus { phase: RestorePhase::Succeeded, message: String::new(), gtids: None });
        assert_eq!(outdated(&cluster, Phase::Starting), [false, false]);
        assert_eq!(outdated(&cluster, Phase::Running), [true, false]);
    }

    #[test]
    fn upgrade_keeps_the_hash_of_a_running_restore() {
        let restore = json!({ "gcs": { "bucket": "backups", "endpoint": "https://gcs" }, "skipGtids": "a:1" });
        let released = json!([{ "gcs": { "bucket": "backups" } }, ["a:1", "https://gcs", null]]);
        let cluster = new_cluster(&json!({ "spec": { "restore": restore } }));
        assert!(!is_outdated(&cluster, &first(false), Some(&digest(&released))));
    }

    #[test]
    fn changed_target_replaces_the_first_pod_only_until_the_restore_has_finished() {
        let hash_of = |instance: &str| {
            let (mut metadata, mut pod) = (ObjectMeta::default(), PodSpec::default());
            prepare_pod(&restoring_to("monday"), instance, &mut metadata, &mut pod);
            metadata.annotations.unwrap_or_default().remove(ANNOTATION_HASH)
        };
        assert!(hash_of("shop-2").is_none());
        let (hash, mut changed) = (hash_of("shop-1").unwrap(), restoring_to("tuesday"));
        assert!(!is_outdated(&restoring_to("monday"), &first(false), Some(&hash)));
        assert!(is_outdated(&changed, &first(false), Some(&hash)));
        changed.status.restore =
            Some(RestoreStatus { phase: RestorePhase::Succeeded, message: String::new(), gtids: None });
        assert!(!is_outdated(&changed, &first(false), Some(&hash)));
    }

    #[test]
    fn restore_is_reported_as_skipped_if_an_earlier_cluster_has_left_volumes_with_data() {
        let (mut cluster, state) = (restoring_to("monday"), writable_state(vec![member(1)]));
        assert!(status(&cluster, &state).is_none(), "the status lists the instance, so its volume was not left behind");
        cluster.status.instances.clear();
        assert_eq!(status(&cluster, &state).unwrap().phase, RestorePhase::Skipped);
    }

    #[test]
    fn warnings_of_a_restore_come_from_the_report_and_not_from_the_message() {
        let outcome = |phase| RestoreStatus { phase, message: format!("restored{WARNING}other"), gtids: None };
        let mut state = writable_state(vec![member(1)]);
        assert_eq!(warnings(&outcome(RestorePhase::Succeeded), &state), None);
        state.instances[0].report.as_mut().unwrap().restore_notes = vec!["a".to_owned(), "b".to_owned()];
        assert_eq!(warnings(&outcome(RestorePhase::Succeeded), &state).as_deref(), Some("a; warning: b"));
        assert_eq!(warnings(&outcome(RestorePhase::Skipped), &state), None);
    }
}
