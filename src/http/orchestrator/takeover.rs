//! The calls that replace the primary of a cluster, gracefully or by force.

use axum::{
    extract::{Path, State},
    routing::get,
};

use super::{
    ApiResult, Backend,
    cluster::Cluster,
    names,
    operations::{ActionRequest, forced, requested_by, requester_reason},
    preconditions,
    recovery::{self, Recovery},
    success,
    table::Table,
};
use crate::v1alpha1::{MysqlSwitchoverSpec, mysql_switchover::MAX_WRITE_BLOCK};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Call {
    Graceful,
    GracefulAuto,
    ForceFailover,
    ForceTakeover,
}

impl Call {
    fn name(self) -> &'static str {
        match self {
            Self::Graceful => "graceful-master-takeover",
            Self::GracefulAuto => "graceful-master-takeover-auto",
            Self::ForceFailover => "force-master-failover",
            Self::ForceTakeover => "force-master-takeover",
        }
    }

    /// Returns the call's summary for the OpenAPI description. `target` is whether its path names the server to
    /// promote.
    fn about(self, target: bool) -> &'static str {
        match (self, target) {
            (Self::Graceful | Self::GracefulAuto, true) => "Switches over from a healthy primary to a direct replica",
            (Self::Graceful, false) => "Switches over from a healthy primary to its only replica",
            (Self::GracefulAuto, false) => "Switches over from a healthy primary to the best replica",
            (Self::ForceFailover, false) => "Fails over to the best replica, whatever the state of the primary",
            (Self::ForceTakeover, true) => "Fails over to a direct replica, whatever the state of the primary",
            (Self::ForceFailover, true) => "Always fails; use force-master-takeover to name a target",
            (Self::ForceTakeover, false) => "Always fails; use force-master-failover to let Baton choose the target",
        }
    }
}

/// Builds the HTTP routes of the takeover and failover calls. Each call identifies the cluster by a name or by a
/// server, and may name the server to promote.
pub(super) fn routes() -> Table {
    let pair = |host: &str, port: &str| format!("{host}:{port}");
    let mut table = Table::default();
    for call in [Call::Graceful, Call::GracefulAuto, Call::ForceFailover, Call::ForceTakeover] {
        let name = call.name();
        table = table
            .wrapped::<Option<Recovery>>(
                &format!("/{name}/{{hint}}"),
                call.about(false),
                get(move |backend, Path(hint): Path<String>| replace(backend, call, hint, None)),
            )
            .wrapped::<Option<Recovery>>(
                &format!("/{name}/{{host}}/{{port}}"),
                call.about(false),
                get(move |backend, Path((host, port)): Path<(String, String)>| {
                    replace(backend, call, pair(&host, &port), None)
                }),
            )
            .wrapped::<Option<Recovery>>(
                &format!("/{name}/{{hint}}/{{to}}/{{to_port}}"),
                call.about(true),
                get(move |backend, Path((hint, to, port)): Path<(String, String, String)>| {
                    replace(backend, call, hint, Some(pair(&to, &port)))
                }),
            )
            .wrapped::<Option<Recovery>>(
                &format!("/{name}/{{host}}/{{port}}/{{to}}/{{to_port}}"),
                call.about(true),
                get(move |backend, Path((host, port, to, to_port)): Path<(String, String, String, String)>| {
                    replace(backend, call, pair(&host, &port), Some(pair(&to, &to_port)))
                }),
            );
    }
    table
}

/// Replaces the primary, and responds with the recovery.
async fn replace(State(backend): State<Backend>, call: Call, hint: String, to: Option<String>) -> ApiResult {
    let cluster = names::find_exact(&backend, &hint).await?;
    // Log the refusal, because no resource will record it.
    let request = request(&cluster, call, to.as_deref()).inspect_err(|reason| {
        tracing::info!(cluster = %cluster.key, call = call.name(), by = requested_by(), reason, "API call refused");
    })?;
    let record = backend.ask(&cluster.key, request).await?;
    let message = match call {
        Call::Graceful | Call::GracefulAuto => "graceful-master-takeover: successor promoted",
        Call::ForceFailover | Call::ForceTakeover => "Master failed over",
    };
    Ok(success(message, record.map(|record| recovery::recovery(&cluster, &record))))
}

/// Returns the resource to create for a call, or the error with which orchestrator would refuse it.
fn request(cluster: &Cluster, call: Call, to: Option<&str>) -> Result<ActionRequest, String> {
    let failover = |candidate| ActionRequest::Failover(Box::new(forced(cluster, candidate)));
    match (call, to) {
        (Call::ForceFailover, None) => preconditions::force_failover(cluster).map(|()| failover(None)),
        (Call::ForceTakeover, Some(to)) => Ok(failover(Some(preconditions::force_takeover(cluster, to)?.to_string()))),
        // orchestrator has no paths with this combination of call and server to promote. A script gets here when a
        // variable is empty or misplaced.
        (Call::ForceFailover, Some(_)) => {
            Err("force-master-failover takes no target: use force-master-takeover".to_owned())
        }
        (Call::ForceTakeover, None) => {
            Err("force-master-takeover needs a target: add /HOST/PORT, or use force-master-failover".to_owned())
        }
        (Call::Graceful | Call::GracefulAuto, _) => {
            let target = preconditions::graceful(cluster, to, call == Call::GracefulAuto)?;
            Ok(ActionRequest::Switchover(Box::new(MysqlSwitchoverSpec {
                cluster_name: cluster.key.name.clone(),
                to: target.map(|addr| addr.to_string()),
                dry_run: false,
                max_write_block: MAX_WRITE_BLOCK,
                not_before: None,
                deadline: None,
                reason: Some(requester_reason()),
                requested_by: Some(requested_by()),
            })))
        }
    }
}
