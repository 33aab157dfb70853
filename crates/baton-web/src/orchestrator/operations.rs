//! Calls that change a server. Each call creates a resource, which the operator checks, executes and records like any
//! other. The response is sent when the operation has ended, as orchestrator's clients expect.

use axum::{
    extract::{Path, Query, State},
    routing::get,
};
use baton_api::v1alpha1::{
    Expected, MysqlFailoverSpec, MysqlOperationSpec, MysqlSwitchoverSpec,
    common::Duration,
    mysql_failover::{FORCED, FailoverCause, LostRole},
    mysql_operation::OperationAction as Action,
};
use baton_core::model::{
    id::{ClusterKey, ServerAddr},
    observation::Receiver,
};

use super::{
    ApiResult, Backend, Parameters,
    cluster::{self, Cluster},
    fields::Instance,
    instance::instance,
    success,
    table::Table,
};
use crate::access::caller;

/// Name of this API in the `requestedBy` field of the resources that it creates.
const THIS_API: &str = "the orchestrator API";

/// An action that a client requests, as the spec of the resource to create.
#[derive(Debug, Clone)]
pub enum ActionRequest {
    /// An operation on one server.
    Operation(Box<MysqlOperationSpec>),
    /// A switchover from a healthy primary.
    Switchover(Box<MysqlSwitchoverSpec>),
    /// A forced failover, regardless of the primary's state.
    Failover(Box<MysqlFailoverSpec>),
}

/// Returns the `requestedBy` text for the current HTTP request: the user, the address and this API.
pub(super) fn requested_by() -> String {
    caller::current().map_or_else(|| THIS_API.to_owned(), |caller| format!("{caller} through {THIS_API}"))
}

/// Returns a reason that names the requester, for resources that need a reason.
pub(super) fn requester_reason() -> String {
    attribution(&requested_by())
}

/// Returns the phrase that names `requester` in a reason or an audit entry.
pub(super) fn attribution(requester: &str) -> String {
    format!("requested by {requester}")
}

type Server = Path<(String, String)>;
type Pair = Path<(String, String, String, String)>;

/// Calls that act on one server, and the action that each maps to.
const OF_SERVER: &[(&str, Action)] = &[
    ("start-replica", Action::StartReplica),
    ("stop-replica", Action::StopReplica),
    ("stop-replica-nice", Action::StopReplica),
    ("restart-replica", Action::RestartReplica),
    ("reset-replica", Action::Detach),
    ("detach-replica", Action::Detach),
    ("detach-replica-master-host", Action::Detach),
    ("reattach-replica", Action::Relocate),
    ("reattach-replica-master-host", Action::Relocate),
    ("skip-query", Action::SkipTransaction),
    ("gtid-errant-inject-empty", Action::InjectEmpty),
    ("gtid-errant-reset-master", Action::ResetErrant),
    ("set-read-only", Action::SetReadOnly),
    ("set-writeable", Action::SetWritable),
    ("enable-semi-sync-master", Action::EnableSemiSyncSource),
    ("enable-semi-sync-source", Action::EnableSemiSyncSource),
    ("disable-semi-sync-master", Action::DisableSemiSyncSource),
    ("disable-semi-sync-source", Action::DisableSemiSyncSource),
    ("enable-semi-sync-replica", Action::EnableSemiSyncReplica),
    ("disable-semi-sync-replica", Action::DisableSemiSyncReplica),
    ("make-co-master", Action::MakeCoPrimary),
    ("regroup-replicas", Action::Regroup),
    ("regroup-replicas-gtid", Action::Regroup),
    ("regroup-replicas-pgtid", Action::Regroup),
];

/// Calls that move a server below another server. Baton always moves by GTID, whichever method the call's name implies.
const BELOW: &[&str] =
    &["relocate", "move-below", "move-below-gtid", "move-gtid", "move-equivalent", "repoint", "match", "match-below"];

/// Returns the summary of a `MysqlOperation` action for the OpenAPI description.
pub(super) fn about(action: Action) -> &'static str {
    match action {
        Action::StartReplica => "Starts replication on a replica",
        Action::StopReplica => "Stops replication on a replica and keeps its source",
        Action::RestartReplica => "Restarts replication on a replica",
        Action::Detach => "Stops replication on a replica and removes its source",
        Action::Relocate => "Points a server to another replication source, by GTID",
        Action::RelocateReplicas => "Points all replicas of a server to another replication source, by GTID",
        Action::SkipTransaction => "Skips the transaction at which a replica's applier thread stopped",
        Action::InjectEmpty => "Commits an empty transaction on the primary for each errant GTID of a server",
        Action::ResetErrant => "Removes the errant GTIDs and all binary logs of a replica",
        Action::SetReadOnly => "Makes a server read-only",
        Action::SetWritable => "Makes the primary writable, once no other server can have transactions that it lacks",
        Action::EnableSemiSyncSource => "Enables semi-sync on the primary, so that commits wait for ACKs",
        Action::DisableSemiSyncSource => "Disables semi-sync on the primary",
        Action::EnableSemiSyncReplica => "Enables semi-sync ACKs on a replica",
        Action::DisableSemiSyncReplica => "Disables semi-sync ACKs on a replica",
        Action::MakeCoPrimary => "Makes the primary replicate from a server, which stays read-only",
        Action::Regroup => "Makes the most advanced replica of a server the source of its other replicas",
        Action::PurgeBinaryLogs => "Purges the binary logs of a server that are older than the given log",
        Action::FlushBinaryLogs => "Rotates the binary log of a server",
        Action::DelayReplication => "Sets the replication delay of a replica",
    }
}

pub(super) fn routes() -> Table {
    let mut table = Table::default();
    for (name, action) in OF_SERVER {
        let call = get(move |backend, server: Server| operate(backend, name, *action, server.0, None));
        let path = format!("/{name}/{{host}}/{{port}}");
        table = match action {
            Action::Regroup => table.wrapped::<Vec<Instance>>(&path, about(*action), call),
            _ => table.wrapped::<Option<Instance>>(&path, about(*action), call),
        };
    }
    for name in BELOW {
        let path = format!("/{name}/{{host}}/{{port}}/{{below}}/{{below_port}}");
        let call = get(move |backend, Path((host, port, below, below_port)): Pair| {
            operate(backend, name, Action::Relocate, (host, port), Some((below, below_port)))
        });
        table = table.wrapped::<Option<Instance>>(&path, about(Action::Relocate), call);
    }
    table
        .wrapped::<Option<Instance>>(
            "/purge-binary-logs/{host}/{port}/{log}",
            about(Action::PurgeBinaryLogs),
            get(|backend, Path((host, port, log)): Path<(String, String, String)>| {
                binary_logs(backend, Action::PurgeBinaryLogs, (host, port), Some(log))
            }),
        )
        .wrapped::<Option<Instance>>(
            "/flush-binary-logs/{host}/{port}?binlog",
            about(Action::FlushBinaryLogs),
            get(|backend, server: Server, Query(mut params): Parameters| {
                let log = params.remove("binlog").filter(|log| !log.is_empty());
                binary_logs(backend, Action::FlushBinaryLogs, server.0, log)
            }),
        )
        .wrapped::<u32>("/delay-replication/{host}/{port}/{seconds}", about(Action::DelayReplication), get(delay))
}

/// Builds the spec of a `MysqlOperation` on `server`.
pub(super) fn operation(
    cluster: &Cluster,
    action: Action,
    server: &ServerAddr,
    source: Option<&ServerAddr>,
) -> MysqlOperationSpec {
    MysqlOperationSpec {
        cluster_name: cluster.key.name.clone(),
        action,
        server: server.to_string(),
        source: source.map(ToString::to_string),
        binary_log: None,
        delay: None,
        reason: None,
        requested_by: Some(requested_by()),
        expected: None,
    }
}

/// Builds the spec of a forced failover, which replaces the primary that this operator replica knows, regardless of
/// its state.
pub(super) fn forced(cluster: &Cluster, candidate: Option<String>) -> MysqlFailoverSpec {
    let cause = FailoverCause { analysis: FORCED.to_owned(), server: None, reason: Some(requester_reason()) };
    let expected = cluster.picture.snapshot.primary.as_ref().map(|primary| Expected::with_primary(primary.to_string()));
    let (cluster_name, gone_servers) = (cluster.key.name.clone(), Vec::new());
    MysqlFailoverSpec {
        cluster_name,
        cause,
        role: LostRole::Primary,
        candidate,
        skip_hooks: false,
        gone_servers,
        expected,
    }
}

/// Returns the state of `servers` after an operation has changed them.
pub(super) async fn current_state(backend: &Backend, cluster: &ClusterKey, servers: &[ServerAddr]) -> Vec<Instance> {
    backend.catch_up(cluster, servers).await;
    let clusters = backend.all().await;
    servers.iter().filter_map(|server| instance(cluster::of_server(&clusters, server)?, server)).collect()
}

/// Runs an operation on a server and responds with the server's new state. For a regroup, responds with the server's
/// former replicas instead.
async fn operate(
    State(backend): State<Backend>,
    call: &'static str,
    action: Action,
    server: (String, String),
    below: Option<(String, String)>,
) -> ApiResult {
    let clusters = backend.all().await;
    let (cluster, server) = cluster::server(&clusters, &server)?;
    let below = below.map(|below| cluster::server(&clusters, &below).map(|(_, addr)| addr)).transpose()?;
    let replicas: Vec<_> = cluster.picture.topology().replicas(&server).cloned().collect();
    // Refuse to reattach a connected replica: the operation would move it from its intermediate primary to the primary.
    if call.starts_with("reattach-") && is_connected(cluster, &server) {
        return Err(not_detached(&server).into());
    }
    // The operation decides whether there is anything to do, because it probes the servers again first.
    let changed = backend.operate(&cluster.key, operation(cluster, action, &server, below.as_ref())).await?;
    if let Some(refusal) = nothing_to_do(cluster, call, &server).filter(|_| !changed) {
        return Err(refusal.into());
    }
    let message = format!("{action:?} succeeded on {server}");
    Ok(match action {
        Action::Regroup => success(message, current_state(&backend, &cluster.key, &replicas).await),
        _ => success(message, current_state(&backend, &cluster.key, &[server]).await.pop()),
    })
}

/// Returns orchestrator's error for a call that has nothing to do, or `None` if orchestrator reports success in that
/// case.
fn nothing_to_do(cluster: &Cluster, call: &str, server: &ServerAddr) -> Option<String> {
    let not_a_replica = || format!("instance is not a replica: {server}");
    let has_source = cluster.picture.snapshot.last(server).is_some_and(|probe| !probe.channels.is_empty());
    match call {
        "gtid-errant-inject-empty" | "gtid-errant-reset-master" => {
            Some(format!("{call} will not operate on {server} because no errant GTID is found"))
        }
        "make-co-master" => Some(format!("instance {server} is already co master of {}", cluster.name())),
        "detach-replica" | "detach-replica-master-host" => Some(not_a_replica()),
        "stop-replica" | "stop-replica-nice" if !has_source => Some(not_a_replica()),
        "reattach-replica" | "reattach-replica-master-host" => Some(not_detached(server)),
        _ => None,
    }
}

fn not_detached(server: &ServerAddr) -> String {
    format!("instance does not seem to be detached: {server}")
}

/// Checks whether the server receives transactions from another server of the cluster.
fn is_connected(cluster: &Cluster, server: &ServerAddr) -> bool {
    let snapshot = &cluster.picture.snapshot;
    let mut channels = snapshot.last(server).into_iter().flat_map(|probe| &probe.channels);
    channels.any(|channel| channel.receiver == Receiver::Running && snapshot.source_of(channel).is_some())
}

/// Purges or flushes a server's binary logs. `log` is the binary log to purge or flush up to.
async fn binary_logs(
    State(backend): State<Backend>,
    action: Action,
    server: (String, String),
    log: Option<String>,
) -> ApiResult {
    let clusters = backend.all().await;
    let (cluster, server) = cluster::server(&clusters, &server)?;
    let spec = MysqlOperationSpec { binary_log: log, ..operation(cluster, action, &server, None) };
    backend.ask(&cluster.key, ActionRequest::Operation(Box::new(spec))).await?;
    Ok(success(
        format!("{action:?} succeeded on {server}"),
        current_state(&backend, &cluster.key, &[server]).await.pop(),
    ))
}

/// Sets the replication delay of a replica and responds with the delay in seconds.
async fn delay(State(backend): State<Backend>, Path((host, port, seconds)): Path<(String, String, u32)>) -> ApiResult {
    let clusters = backend.all().await;
    let (cluster, server) = cluster::server(&clusters, &(host, port))?;
    let delay = Some(Duration::from_ms(u64::from(seconds) * 1000));
    let spec = MysqlOperationSpec { delay, ..operation(cluster, Action::DelayReplication, &server, None) };
    backend.ask(&cluster.key, ActionRequest::Operation(Box::new(spec))).await?;
    Ok(success(format!("Set the replication delay of {server} to {seconds}s"), seconds))
}
