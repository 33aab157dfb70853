//! Keeps a cluster from serving other data than `spec.restore` or `spec.import` asks for. Performs no IO.
//!
//! Claims outlive their `MysqlCluster`. Each therefore records the request that its data came from, which tells a
//! reverted deletion from a new request, and the options that its data cannot change.

use std::collections::BTreeMap;

use jiff::Timestamp;
use serde_json::json;

use super::{claims::ClaimState, observe::Observed, spec::Cluster, status};
use crate::{
    controllers::model::digest,
    core::instances::{
        cause::{Cause, Problem},
        protocol::{Report, Restored},
        settings,
        state::Data,
    },
    v1alpha1::{
        LABEL_CLUSTER, MysqlClusterStatus,
        mysql_cluster::backup::status::{RestorePhase, RestoreStatus},
    },
};

/// Returns a hash of the data that the spec asks for, whatever the credentials are. Claims store it, so its form is
/// fixed.
fn requested(cluster: &Cluster) -> Option<String> {
    let spec = &cluster.object.spec;
    if let Some(import) = &spec.import {
        return Some(digest(&json!(["import", import.server.host, import.server.port])));
    }
    let restore = spec.restore.as_ref()?;
    let (at, to) = (&restore.repository, restore.to.clone().unwrap_or_default());
    let place = [
        at.s3.as_ref().map(|it| (&it.bucket, &it.prefix)),
        at.gcs.as_ref().map(|it| (&it.bucket, &it.prefix)),
        at.azure.as_ref().map(|it| (&it.container, &it.prefix)),
        at.volume.as_ref().map(|it| (&it.claim_name, &it.prefix)),
    ];
    Some(digest(&json!(["restore", place, restore.history, to.time, to.before_gtid, to.backup, restore.skip_gtids])))
}

/// Returns the claims that may have data, and on which a server may start.
fn with_data(observed: &Observed) -> impl Iterator<Item = &ClaimState> {
    let claims = observed.claims.values().map(|found| &found.state);
    claims.filter(|it| it.retained.is_none() && !it.claim.deleting && it.claim.data != Data::Empty)
}

/// Returns the origin that the cluster's claims must record. An edit of `spec.restore` does not change that of data.
pub(super) fn of_data(cluster: &Cluster, observed: &Observed) -> Option<String> {
    let requested = requested(cluster)?;
    if cluster.object.spec.import.is_some() || with_data(observed).next().is_none() {
        return Some(requested);
    }
    // An earlier release has recorded nothing on the claims.
    let was_restored = cluster.status.restore.as_ref().is_some_and(|it| it.phase == RestorePhase::Succeeded);
    with_data(observed).find_map(|claim| claim.origin.clone()).or(was_restored.then_some(requested))
}

/// Returns the status of a new cluster that must start no server, because its volumes have other data or need other
/// options. Removes the outcome of an earlier refusal from `cluster`.
pub(super) fn refusal(
    cluster: &mut Cluster,
    observed: &Observed,
    reports: &BTreeMap<u32, Report>,
    now: Timestamp,
) -> Option<MysqlClusterStatus> {
    let stored = &cluster.status;
    if stored.primary.is_some() || stored.standby.is_some() || stored.instances.iter().any(|it| it.version.is_some()) {
        return None;
    }
    let Some(problem) = conflict(cluster, observed, reports) else {
        let was_refused =
            cluster.rollout.problem.as_ref().is_some_and(|it| it.reason == Cause::RestoreFailed.to_string());
        cluster.status.restore.take_if(|it| was_refused && it.phase == RestorePhase::Skipped);
        return changed_options(cluster, observed).map(|problem| status::blocked(cluster, &problem, now));
    };
    // The API server lets a user remove `spec.restore` only if the status has an outcome.
    let outcome = RestoreStatus { phase: RestorePhase::Skipped, message: problem.message.clone(), gtids: None };
    let restore = cluster.object.spec.restore.is_some().then_some(outcome);
    Some(MysqlClusterStatus { restore, ..status::blocked(cluster, &problem, now) })
}

fn conflict(cluster: &Cluster, observed: &Observed, reports: &BTreeMap<u32, Report>) -> Option<Problem> {
    let requested = requested(cluster)?;
    let created = cluster.object.metadata.creation_timestamp.as_ref().map(|time| time.0.as_second());
    let is_own = |restored: &Restored| restored.cluster_created.is_none_or(|time| Some(time) == created);
    let is_requested = match with_data(observed).next() {
        Some(_) => with_data(observed).any(|claim| claim.origin.as_ref() == Some(&requested)),
        // A new claim can be bound to a PersistentVolume that still has data.
        None => reports.values().all(|report| !report.has_data || report.restored.as_ref().is_some_and(is_own)),
    };
    let (cause, field, remove) = match cluster.object.spec.import {
        Some(_) => (Cause::ImportFailed, "import", "delete the MysqlCluster, and apply it without"),
        None => (Cause::RestoreFailed, "restore", "remove"),
    };
    let message = format!(
        "the cluster does not start, because its volumes have data that did not come from this spec.{field}; to serve that \
         data, {remove} spec.{field}; to {field}, choose another name for the MysqlCluster, or discard that data with \
         kubectl delete pod,pvc --namespace {} --selector {LABEL_CLUSTER}={},mysql.baton.dev/instance",
        cluster.key.namespace, cluster.key.name
    );
    (!is_requested).then(|| Problem::new(cause, message))
}

/// Compares the spec's immutable options with those that the claims record. The planner compares revisions, and a new
/// cluster has none.
fn changed_options(cluster: &Cluster, observed: &Observed) -> Option<Problem> {
    let mut recorded = with_data(observed).filter_map(|claim| claim.immutable.as_ref()).peekable();
    let first = *recorded.peek()?;
    let wanted = match cluster.target(None) {
        Ok(target) => settings::immutable(&target.config),
        // The corrected spec must come here too, so no instance may be recorded yet.
        Err(problem) => return Some(problem),
    };
    if recorded.any(|options| *options == wanted) {
        return None;
    }
    let option = settings::changed_immutable(first, &wanted, &settings::Config::new())?;
    let remedy = first.get(option).map_or_else(|| "remove it".to_owned(), |value| format!("set it to {value}"));
    let message = format!(
        "spec.instances.config.{option} cannot change, and the volumes have the data of an earlier MysqlCluster with this \
         name; {remedy}, or choose another name for the MysqlCluster"
    );
    Some(Problem::new(Cause::InvalidConfig, message))
}

/// Returns the problem of a running cluster whose data is not what `spec.restore` asks for. It keeps running.
pub(super) fn unmet(cluster: &Cluster, observed: &Observed) -> Option<Problem> {
    let message = "the cluster serves data that did not come from this spec.restore, because Baton never overwrites \
        data; to keep that data, remove spec.restore; to restore, create a MysqlCluster with another name";
    (cluster.status.restore.is_some() && of_data(cluster, observed) != requested(cluster))
        .then(|| Problem::new(Cause::RestoreFailed, message))
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::{
        super::{claims, objects, observe::Found},
        *,
    };

    fn cluster(mut spec: Value, status: &Value) -> Cluster {
        spec["instances"] = json!({ "image": "mysql:8.4", "storage": { "size": "20Gi" } });
        let object = json!({ "metadata": { "name": "shop", "namespace": "prod", "creationTimestamp": "1970-01-01T00:00:02Z" },
            "spec": spec, "status": status });
        Cluster::new(serde_json::from_value(object).unwrap()).unwrap()
    }

    fn restore(backup: &str, secret: &str) -> Value {
        json!({ "restore": { "s3": { "bucket": "backups", "secretName": secret }, "to": { "backup": backup } } })
    }

    fn claim(data: &str, origin: Option<String>) -> Observed {
        let mut annotations = json!({ objects::ANNOTATION_DATA: data });
        origin.into_iter().for_each(|origin| annotations[objects::ANNOTATION_ORIGIN] = json!(origin));
        let claim = serde_json::from_value(json!({ "metadata": { "annotations": annotations } })).unwrap();
        let found = Found { name: String::new(), uid: String::new(), state: claims::state(&claim, Timestamp::MIN) };
        Observed { claims: [(1, found)].into(), ..Observed::default() }
    }

    fn is_refused(spec: Value, observed: &Observed, reports: &BTreeMap<u32, Report>) -> bool {
        refusal(&mut cluster(spec, &json!({})), observed, reports, Timestamp::UNIX_EPOCH).is_some()
    }

    #[test]
    fn new_cluster_uses_found_data_only_if_it_asks_for_the_same_or_for_none() {
        let import = |host: &str| json!({ "import": { "host": host, "secretName": "rds" } });
        let left_by = |spec| claim("8.4.2", of_data(&cluster(spec, &json!({})), &Observed::default()));
        for (earlier, spec, refused) in [
            (json!({}), restore("monday", "a"), true),
            (json!({}), import("a.example"), true),
            (restore("tuesday", "a"), restore("monday", "a"), true),
            (import("b.example"), import("a.example"), true),
            (restore("monday", "a"), restore("monday", "b"), false),
            (import("a.example"), import("a.example"), false),
            (restore("monday", "a"), json!({}), false),
        ] {
            assert_eq!(is_refused(spec.clone(), &left_by(earlier), &BTreeMap::new()), refused, "{spec}");
        }
    }

    #[test]
    fn new_cluster_starts_on_found_data_only_with_its_immutable_options() {
        let problem = |recorded: Value, config: Value| {
            let mut observed = claim("8.4.2", None);
            observed.claims.get_mut(&1).unwrap().state.immutable = serde_json::from_value(recorded).unwrap();
            let mut cluster = super::super::spec::tests::cluster(&json!({ "config": config }));
            let status = refusal(&mut cluster, &observed, &BTreeMap::new(), Timestamp::UNIX_EPOCH)?;
            Some(status.rollout.unwrap().problem.unwrap().message)
        };
        let lower = || json!({ "lower_case_table_names": "1" });
        assert!(problem(lower(), json!({})).unwrap().contains("set it to 1"));
        assert!(problem(json!({}), lower()).unwrap().contains("remove it"));
        assert_eq!(problem(lower(), json!({ "lower-case-table-names": 1, "max_connections": 9 })), None);
        assert_eq!(problem(Value::Null, lower()), None, "the claim of an earlier release");
    }

    #[test]
    fn data_on_the_volume_of_a_new_claim_is_not_taken_for_the_restored_data() {
        let refuses = |has_data| {
            let reports = [(1, Report { has_data, ..Report::default() })].into();
            is_refused(restore("monday", "a"), &claim(objects::NO_DATA, None), &reports)
        };
        assert_eq!([refuses(true), refuses(false)], [true, false]);
    }

    #[test]
    fn data_that_an_earlier_cluster_has_restored_is_not_taken_for_the_restored_data() {
        let refuses = |created: Value| {
            let restored =
                json!({ "history": "h", "backup": "b", "replayed": 0, "gtids": "", "clusterCreated": created });
            let report =
                Report { has_data: true, restored: serde_json::from_value(restored).unwrap(), ..Report::default() };
            is_refused(restore("monday", "a"), &claim(objects::NO_DATA, None), &[(1, report)].into())
        };
        assert_eq!([json!(1), json!(2), json!(null)].map(refuses), [true, false, false]);
    }

    #[test]
    fn running_cluster_is_never_refused_and_reports_a_restore_that_it_lacks() {
        let running = |phase: &str, observed: &Observed| {
            let status = json!({ "primary": "192.0.2.1:3306", "restore": { "phase": phase, "message": "" } });
            let mut cluster = cluster(restore("monday", "a"), &status);
            assert!(refusal(&mut cluster, observed, &BTreeMap::new(), Timestamp::UNIX_EPOCH).is_none());
            (unmet(&cluster, observed).is_some(), of_data(&cluster, observed))
        };
        let [monday, sunday] = ["monday", "sunday"].map(|day| requested(&cluster(restore(day, "a"), &json!({}))));
        assert_eq!(running("Succeeded", &claim("8.4.2", None)), (false, monday));
        assert_eq!(running("Skipped", &claim("8.4.2", None)), (true, None));
        assert_eq!(running("Succeeded", &claim("8.4.2", sunday.clone())), (true, sunday));
    }
}
