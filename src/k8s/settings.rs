//! Applies settings from an orchestrator configuration file to the spec of a `MysqlCluster`.
//!
//! The settings have their own field manager, so the next file replaces the fields that the previous file set and
//! leaves the rest of the spec alone.

use baton_client::registrations;
use jiff::Timestamp;
use kube::{
    Api, Client,
    api::{Patch, PatchParams},
};
use serde_json::{Value, json};

use super::deadline::call;
use crate::{
    core::model::id::ClusterKey,
    v1alpha1::{GROUP, MysqlCluster, VERSION, mysql_registration::AuditEntry},
};

const MANAGER: &str = "baton-orchestrator-settings";

/// Applies the partial `spec` to a cluster, taking over fields from other managers. Then adds an audit entry with the
/// `file` name and the user `user`.
///
/// # Errors
/// A message for the user if the change or its audit entry may not have been written.
pub(crate) async fn apply(
    client: &Client,
    (cluster, uid): (&ClusterKey, &str),
    spec: &Value,
    (file, user): (&str, &str),
) -> Result<(), String> {
    let api: Api<MysqlCluster> = Api::namespaced(client.clone(), &cluster.namespace);
    // Include the UID, so that the apply fails instead of recreating a cluster that has been deleted.
    let wanted = json!({
        "apiVersion": format!("{GROUP}/{VERSION}"),
        "kind": "MysqlCluster",
        "metadata": { "name": cluster.name, "uid": uid },
        "spec": spec,
    });
    let params = PatchParams::apply(MANAGER).force();
    let written = call("update the MysqlCluster", api.patch(&cluster.name, &params, &Patch::Apply(&wanted))).await;
    written.map_err(|error| error.to_string())?;
    let entry = AuditEntry::new(Timestamp::now(), "reload-configuration", None, user, file);
    registrations::append_audit_entry(client, cluster, uid, &entry).await
}
