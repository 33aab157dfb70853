//! `kubectl baton maintenance`: starts or ends a maintenance window for a server.

use baton_api::v1alpha1::{MysqlCluster, MysqlRegistrationSpec, common::Duration};
use baton_client::{changes, registrations, render::pods::PodNames};
use baton_core::model::id::ClusterKey;
use jiff::{SignedDuration, Timestamp};
use serde_json::json;

use super::{
    Access, CommandOutcome, Output, PluginError, Session, Wait, resolve,
    spec::{Change, change},
};

/// Arguments of `maintenance`.
#[derive(Debug, Clone)]
pub struct MaintenanceArgs {
    /// Name of the `MysqlCluster`.
    pub cluster: String,
    /// Server as a pod name or `host:port`, or a host for all servers on it.
    pub server: String,
    /// Duration and reason of the maintenance. `None` ends the maintenance.
    pub rest: Option<(Duration, String)>,
    /// Whether to wait until the operator has observed the change.
    pub wait: Wait,
    /// Output format.
    pub output: Output,
}

/// Updates `spec.maintenance`. Ending maintenance also ends the server's downtime and maintenance in the
/// `MysqlRegistration`, which the orchestrator-compatible API sets.
///
/// # Errors
/// [`PluginError`] if the server is unknown, or an API request or the output fails.
pub async fn run(session: &mut Session, args: &MaintenanceArgs) -> Result<CommandOutcome, PluginError> {
    let (now, user) = (session.now(), session.user().await);
    let pods = session.access.pod_names_of(&args.cluster).await;
    let (server, cluster) = (pods.resolve(&args.server), &args.cluster);
    let entry = args.rest.as_ref().map(|(length, reason)| {
        let length = SignedDuration::from_millis(i64::try_from(length.as_ms()).unwrap_or(i64::MAX));
        let until = now.checked_add(length).unwrap_or(Timestamp::MAX);
        changes::maintenance_entry(server, until, reason.clone(), user.clone())
    });
    if entry.is_none() {
        end_registered(&session.access, cluster, &pods, server, &user).await?;
    }
    let label = pods.label(server);
    let done = match &entry {
        Some(entry) => {
            format!(
                "{label} is under maintenance until {:.0}, so it is excluded from promotion and automatic failover",
                entry.until.0
            )
        }
        None => format!("maintenance of {label} has ended"),
    };
    let update =
        Change { cluster, field: "maintenance", pause: None, done: &done, wait: args.wait, output: args.output };
    change(session, update, |cluster| {
        // Reject an unknown server. With a typo, the intended server would silently not be under maintenance.
        resolve::servers(cluster, &pods, server)?;
        Ok(json!(changes::maintenance(&cluster.spec.maintenance, server, entry.clone(), now)))
    })
    .await
}

/// Removes the server's downtime and maintenance from the `MysqlRegistration`. Either would keep the server under
/// maintenance.
async fn end_registered(
    access: &Access,
    cluster: &str,
    pods: &PodNames,
    server: &str,
    who: &str,
) -> Result<(), PluginError> {
    let object: MysqlCluster = access.get(cluster).await?;
    let servers = resolve::servers(&object, pods, server)?;
    // For a user who may not read the registration, this returns an empty one, so the command still updates
    // `spec.maintenance`.
    let before = registrations::registered(&access.client, &access.namespace, cluster).await?;
    if !before.downtimes.iter().chain(&before.maintenance).any(|rest| servers.contains(&rest.server)) {
        return Ok(());
    }
    let end = |registered: &mut MysqlRegistrationSpec| {
        registered.end_rests(&servers);
        Ok(())
    };
    let key = ClusterKey { namespace: access.namespace.clone(), name: cluster.to_owned() };
    let uid = object.metadata.uid.unwrap_or_default();
    registrations::register(&access.client, &key, &uid, (who, pods), &end)
        .await
        .map(drop)
        .map_err(PluginError::Registration)
}
