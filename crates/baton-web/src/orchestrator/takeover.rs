//! The calls that replace the primary of a cluster, gracefully or by force.

use axum::{
    extract::{Path, Query, State},
    routing::get,
};
use baton_api::v1alpha1::{Expected, MysqlSwitchoverSpec, mysql_switchover::MAX_WRITE_BLOCK};
use baton_core::{failover::seen::Seen, model::id::ServerAddr};

use super::{
    ApiResult, Backend, Parameters,
    cluster::{Cluster, NameMatch},
    names,
    operations::{ActionRequest, forced, requested_by, requester_reason},
    preconditions,
    recovery::{self, Recovery},
    success,
    table::Table,
};

/// Query parameter with the primary that the client saw, as `host:port`.
const EXPECTED: &str = "expectedPrimary";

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
                &format!("/{name}/{{hint}}?{EXPECTED}"),
                call.about(false),
                get(move |backend, Path(hint): Path<String>, params| replace(backend, params, call, hint, None)),
            )
            .wrapped::<Option<Recovery>>(
                &format!("/{name}/{{host}}/{{port}}?{EXPECTED}"),
                call.about(false),
                get(move |backend, Path((host, port)): Path<(String, String)>, params| {
                    replace(backend, params, call, pair(&host, &port), None)
                }),
            )
            .wrapped::<Option<Recovery>>(
                &format!("/{name}/{{hint}}/{{to}}/{{to_port}}?{EXPECTED}"),
                call.about(true),
                get(move |backend, Path((hint, to, port)): Path<(String, String, String)>, params| {
                    replace(backend, params, call, hint, Some(pair(&to, &port)))
                }),
            )
            .wrapped::<Option<Recovery>>(
                &format!("/{name}/{{host}}/{{port}}/{{to}}/{{to_port}}?{EXPECTED}"),
                call.about(true),
                get(move |backend, Path((host, port, to, to_port)): Path<(String, String, String, String)>, params| {
                    replace(backend, params, call, pair(&host, &port), Some(pair(&to, &to_port)))
                }),
            );
    }
    table
}

/// Replaces the primary, and responds with the recovery.
async fn replace(
    State(backend): State<Backend>,
    Query(params): Parameters,
    call: Call,
    hint: String,
    to: Option<String>,
) -> ApiResult {
    let cluster = names::find_exact(&backend, &hint).await?;
    let seen = check_seen(&cluster, call, &hint, params.get(EXPECTED).map(String::as_str));
    // Log the refusal, because no resource will record it.
    let request = seen.and_then(|expected| request(&cluster, call, to.as_deref(), expected)).inspect_err(|reason| {
        tracing::info!(cluster = %cluster.key, call = call.name(), by = requested_by(), reason, "API call refused");
    })?;
    let record = backend.ask(&cluster.key, request).await?;
    let message = match call {
        Call::Graceful | Call::GracefulAuto => "graceful-master-takeover: successor promoted",
        Call::ForceFailover | Call::ForceTakeover => "Master failed over",
    };
    Ok(success(message, record.map(|record| recovery::recovery(&cluster, &record))))
}

/// Refuses a call that was made for an earlier primary, and returns the primary that the client expects, if it names one.
///
/// orchestrator names a cluster after its primary, so a script that names the former primary has looked before the
/// change. Only a graceful call may use that name, once the server is a replica: it is how scripts switch back.
fn check_seen(cluster: &Cluster, call: Call, hint: &str, expected: Option<&str>) -> Result<Option<Expected>, String> {
    let (snapshot, last) = (&cluster.picture.snapshot, cluster.picture.history.last.as_ref());
    let expected =
        expected.map(str::parse::<ServerAddr>).transpose().map_err(|error| format!("{EXPECTED}: {error}"))?;
    let is_replica = |old: &ServerAddr| {
        let seen = snapshot.servers.get(old).and_then(|state| state.answering());
        seen.is_some_and(|seen| !seen.channels.is_empty())
    };
    let is_graceful = matches!(call, Call::Graceful | Call::GracefulAuto);
    let named =
        last.map(|last| &last.old_primary).filter(|old| NameMatch::of(hint, false, [*old]) == Some(NameMatch::Server));
    let former = named.filter(|old| !(is_graceful && is_replica(old)));
    let seen = Seen { primary: expected.clone().or_else(|| former.cloned()), epoch: None };
    let refusal = seen.outdated(snapshot.primary.as_ref(), last);
    refusal.map_or_else(|| Ok(expected.map(|primary| Expected::with_primary(primary.to_string()))), Err)
}

/// Returns the resource to create for a call, or the error with which orchestrator would refuse it.
fn request(
    cluster: &Cluster,
    call: Call,
    to: Option<&str>,
    expected: Option<Expected>,
) -> Result<ActionRequest, String> {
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
                expected,
            })))
        }
    }
}
