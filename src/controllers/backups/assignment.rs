//! Describes a cluster and its servers for the archiver and the backup Jobs. Performs no IO.

use std::collections::{BTreeMap, BTreeSet};

use kube::ResourceExt;

use crate::{
    backup::{
        format::{FORMAT, History},
        protocol::{Assignment, Server, Sources},
        repository::Settings,
        retention::Retention,
    },
    controllers::{
        instances::{
            engine_view::EngineView,
            members::{CLONING, STARTING},
        },
        model::{connect::Connect, repository::history_id},
    },
    v1alpha1::{
        MysqlCluster,
        mysql_cluster::{
            Backup, RebuildState,
            backup::status::RestorePhase,
            instances::status::{InstanceStatus, Membership},
        },
    },
};

/// Use of a volume from which no tables are restored to it. Binary logs are purged before that.
const FULL_PERCENT: u32 = 95;

pub(super) fn build(
    cluster: &MysqlCluster,
    spec: &Backup,
    repository: Settings,
    sources: Sources,
    revision: String,
) -> Assignment {
    let restored = cluster.status.as_ref().and_then(|status| status.restore.as_ref());
    let history = History {
        format: FORMAT,
        id: history_id(cluster),
        cluster: format!("{}/{}", cluster.namespace().unwrap_or_default(), cluster.name_any()),
        uid: cluster.uid().unwrap_or_default(),
        created: cluster.creation_timestamp().map(|time| time.0).unwrap_or_default(),
        origin: restored.filter(|it| it.phase == RestorePhase::Succeeded).map(|it| it.message.clone()),
    };
    let retention =
        Retention { window_ms: spec.retention.window.as_ms(), min_backups: spec.retention.min_backups as usize };
    Assignment { repository, history, sources, interval_ms: spec.archive.interval.as_ms(), retention, revision }
}

/// Returns the servers that the archiver and the backup Jobs may read from. `known` is `None` while no failover engine
/// runs for the cluster.
pub(super) fn sources(cluster: &MysqlCluster, known: Option<(&EngineView, &Connect)>) -> Sources {
    let status = cluster.status.as_ref();
    let epoch = status.and_then(|status| status.epoch?.try_into().ok()).unwrap_or_default();
    let full_volume = full_volume(cluster).map(str::to_owned);
    let Some((view, connect)) = known else {
        let (replicas, filters) = (Vec::new(), BTreeMap::new());
        return Sources { epoch, primary: None, replicas, incomplete: true, cloning: false, full_volume, filters };
    };
    // The donor of a rebuild stays in the list, because the archiver can read its binary logs.
    let engine = view.engine(&BTreeSet::new(), &[]);
    let primary = view.state.snapshot.primary.as_ref();
    let replicas = engine.donors.iter().map(|(address, _)| address).filter(|address| Some(*address) != primary);
    let replicas: Vec<_> = replicas.map(|address| Server(connect.login(address))).collect();
    let instances = status.map(|status| status.instances.as_slice()).unwrap_or_default();
    let servers = view.state.snapshot.servers.values().filter(|state| !state.is_binlog_reader()).count();
    let awaits_donor = |it: &InstanceStatus| {
        it.membership == Membership::Pending
            && it.problem.is_none()
            && ![CLONING, STARTING].contains(&it.state.as_str())
    };
    // The head of a standby takes the place of the primary.
    let is_standby = view.state.policy.forbids_writes();
    let writable = view.primary().filter(|(_, seen)| (seen.settings.writable() || is_standby) && !view.is_recovering());
    let filters = view.state.snapshot.servers.iter().filter_map(|(address, state)| {
        Some((address.to_string(), state.answering()?.filters())).filter(|(_, filters)| !filters.is_empty())
    });
    Sources {
        epoch,
        primary: writable.map(|(address, _)| Server(connect.login(address))),
        incomplete: replicas.len() + 1 < servers.max(instances.len()),
        replicas,
        cloning: instances.iter().any(awaits_donor),
        full_volume,
        filters: filters.collect(),
    }
}

/// Describes a running clone or rebuild, which may occupy the donor that a backup waits for.
pub(super) fn running_clone(cluster: &MysqlCluster) -> Option<String> {
    let status = cluster.status.as_ref()?;
    let of_instance = |it: &InstanceStatus| Some(format!("the clone of {} is at {}%", it.name, it.clone_percent?));
    let rebuilds = status.quarantined.iter().filter_map(|entry| Some((&entry.address, entry.rebuild.as_ref()?)));
    let mut running = rebuilds.filter(|(_, rebuild)| rebuild.state == RebuildState::Running);
    let of_rebuild = || {
        running.next().map(|(address, it)| {
            format!("the rebuild of {address} runs ({})", it.message.as_deref().unwrap_or("no share yet"))
        })
    };
    status.instances.iter().find_map(of_instance).or_else(of_rebuild)
}

/// Returns an instance whose volume has no room for restored tables. A full volume would stop the cluster's writes.
fn full_volume(cluster: &MysqlCluster) -> Option<&str> {
    let instances = &cluster.status.as_ref()?.instances;
    instances.iter().find(|it| it.volume_used_percent >= Some(FULL_PERCENT)).map(|it| it.name.as_str())
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::backup::store::Location;

    fn history(uid: &str, status: &Value) -> History {
        let metadata = json!({ "name": "shop", "namespace": "prod", "uid": uid });
        let spec = json!({ "backup": { "volume": { "claimName": "backups" } } });
        let cluster: MysqlCluster =
            serde_json::from_value(json!({ "metadata": metadata, "spec": spec, "status": status })).unwrap();
        let location = Location::Directory("/repository".into());
        let repository = Settings { location, prefix: String::new(), credentials: None, identity: None };
        let spec = cluster.spec.backup.as_ref().unwrap();
        build(&cluster, spec, repository, sources(&cluster, None), String::new()).history
    }

    #[test]
    fn recreated_cluster_writes_to_another_directory() {
        assert_eq!(history("0a1b2c3d-0000", &Value::Null).id, "shop-0a1b2c3d");
        assert_eq!(history("9f8e7d6c-0000", &Value::Null).id, "shop-9f8e7d6c");
    }

    #[test]
    fn job_learns_of_a_volume_from_95_percent() {
        let full_at = |percent: u8| {
            let instance =
                json!({ "name": "shop-2", "membership": "Member", "state": "Running", "volumeUsedPercent": percent });
            let cluster = json!({ "metadata": {}, "spec": {}, "status": { "instances": [instance] } });
            sources(&serde_json::from_value(cluster).unwrap(), None).full_volume
        };
        assert_eq!([full_at(94), full_at(95)], [None, Some("shop-2".to_owned())]);
    }

    #[test]
    fn repository_records_an_origin_only_for_restored_data() {
        let origin = |phase: &str| history("1", &json!({ "restore": { "phase": phase, "message": "outcome" } })).origin;
        assert_eq!(origin("Succeeded").as_deref(), Some("outcome"));
        assert!(origin("Skipped").is_none());
    }
}
