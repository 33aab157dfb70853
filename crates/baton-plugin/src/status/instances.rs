//! The part of `kubectl baton status` about the servers that Baton runs.

use baton_api::v1alpha1::{MysqlCluster, mysql_cluster::instances::status::InstanceStatus};
use baton_client::render::instances;

use crate::table::{indented, table};

/// Formats the table of instances. Empty if there are none.
pub(super) fn list(cluster: &MysqlCluster) -> String {
    let percent = |value: Option<u32>| value.map(|value| format!("{value}%")).unwrap_or_default();
    let row = |one: &InstanceStatus| {
        vec![
            one.name.clone(),
            one.role.clone().unwrap_or_default(),
            instances::state(one),
            one.version.clone().unwrap_or_default(),
            percent(one.clone_percent),
            percent(one.volume_used_percent),
            one.problem.as_ref().map(instances::problem).unwrap_or_default(),
        ]
    };
    let rows: Vec<_> = instances::all(cluster).iter().map(row).collect();
    let heads = ["INSTANCE", "ROLE", "STATE", "VERSION", "CLONED", "VOLUME-USED", "PROBLEM"];
    if rows.is_empty() { String::new() } else { table(&heads, &rows) }
}

/// Formats the rollout's progress, the Services and the retained claims.
pub(super) fn rollout(cluster: &MysqlCluster) -> String {
    let Some(rollout) = instances::rollout(cluster) else { return String::new() };
    let mut text = format!("Rollout: {}\n", instances::counts(rollout));
    if let Some(progress) = &rollout.progress {
        text += &format!("  progress: {progress}\n");
    }
    let services = instances::services(cluster);
    if !services.is_empty() {
        text += &format!("Services: {services}\n");
    }
    if !rollout.inherited_options.is_empty() {
        let options = rollout.inherited_options.iter().map(|(name, value)| format!("{name}={value}"));
        text += &format!("Inherited options: {}\n", Vec::from_iter(options).join(" "));
    }
    let claims: String = rollout.retained_claims.iter().map(|one| format!("{}: {}\n", one.name, one.reason)).collect();
    if !claims.is_empty() {
        text += &format!("Retained PersistentVolumeClaims, to inspect and delete:\n{}", indented(&claims));
    }
    text
}
