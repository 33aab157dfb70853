//! What changes something. Each call becomes a resource, which is checked, carried out and recorded as any other; the answer
//! comes when it has ended, as clients expect.

use axum::{
    extract::{Path, Query, State},
    routing::get,
};

use super::{
    Answer, Parameters, World,
    cluster::{self, Cluster},
    done,
    fields::Instance,
    instance::instance,
    table::Table,
};
use crate::{
    api::{
        MysqlFailoverSpec, MysqlOperationSpec, MysqlSwitchoverSpec,
        common::Duration,
        mysql_failover::{FORCED, FailoverCause, LostRole},
        mysql_operation::OperationAction as Action,
    },
    core::{
        id::{ClusterKey, ServerAddr},
        observation::Receiver,
    },
    http::access::caller,
};

/// What asks for it, as the resources say.
const THIS_API: &str = "the orchestrator API";

/// What a client wants done.
#[derive(Debug, Clone)]
pub enum Wish {
    /// Something with one server's replication.
    Operation(Box<MysqlOperationSpec>),
    /// Another primary in place of a healthy one.
    Switchover(Box<MysqlSwitchoverSpec>),
    /// Another primary, whatever the old one is like.
    Failover(Box<MysqlFailoverSpec>),
}

/// Who wants what is answered here, and from where.
pub(super) fn requested_by() -> String {
    caller::current().map_or_else(|| THIS_API.to_owned(), |caller| format!("{caller} through {THIS_API}"))
}

/// The same as a reason, where one is needed.
pub(super) fn asked() -> String {
    format!("asked for by {}", requested_by())
}

type Server = Path<(String, String)>;
type Pair = Path<(String, String, String, String)>;

/// Calls about one server.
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

/// Calls that move one server below another. How is Baton's business: by GTID.
const BELOW: &[&str] =
    &["relocate", "move-below", "move-below-gtid", "move-gtid", "move-equivalent", "repoint", "match", "match-below"];

/// What each of them does.
pub(super) fn about(action: Action) -> &'static str {
    match action {
        Action::StartReplica => "Has a replica replicate again",
        Action::StopReplica => "Stops a replica, which keeps its source",
        Action::RestartReplica => "Has a replica connect to its source anew",
        Action::Detach => "Stops a replica, which forgets its source",
        Action::Relocate => "Has a server replicate from another, by GTID",
        Action::RelocateReplicas => "Has all replicas of a server replicate from another, by GTID",
        Action::SkipTransaction => "Has a replica go on without the transaction at which it stopped",
        Action::InjectEmpty => "Gives the primary empty transactions in place of those that only this server has",
        Action::ResetErrant => "Has a replica forget the GTIDs that only it has, and all its binary logs",
        Action::SetReadOnly => "Has a server refuse writes",
        Action::SetWritable => "Has the primary accept writes again, once nobody can have more than it",
        Action::EnableSemiSyncSource => "Has commits on the primary wait for acknowledgements",
        Action::DisableSemiSyncSource => "Has commits on the primary wait for nobody",
        Action::EnableSemiSyncReplica => "Has a replica acknowledge what it receives",
        Action::DisableSemiSyncReplica => "Has a replica acknowledge nothing",
        Action::MakeCoPrimary => "Has the primary replicate from a server, too",
        Action::Regroup => "Gives the replicas of a server to the most advanced of them",
        Action::PurgeBinaryLogs => "Removes the binary logs of a server that are older than one",
        Action::FlushBinaryLogs => "Has a server go on in a new binary log",
        Action::DelayReplication => "Has a replica lag behind on purpose",
    }
}

pub(super) fn routes() -> Table {
    let mut table = Table::default();
    for (name, action) in OF_SERVER {
        let call = get(move |world, server: Server| operate(world, name, *action, server.0, None));
        let path = format!("/{name}/{{host}}/{{port}}");
        table = match action {
            Action::Regroup => table.wrapped::<Vec<Instance>>(&path, about(*action), call),
            _ => table.wrapped::<Option<Instance>>(&path, about(*action), call),
        };
    }
    for name in BELOW {
        let path = format!("/{name}/{{host}}/{{port}}/{{below}}/{{below_port}}");
        let call = get(move |world, Path((host, port, below, below_port)): Pair| {
            operate(world, name, Action::Relocate, (host, port), Some((below, below_port)))
        });
        table = table.wrapped::<Option<Instance>>(&path, about(Action::Relocate), call);
    }
    table
        .wrapped::<Option<Instance>>(
            "/purge-binary-logs/{host}/{port}/{log}",
            about(Action::PurgeBinaryLogs),
            get(|world, Path((host, port, log)): Path<(String, String, String)>| {
                binary_logs(world, Action::PurgeBinaryLogs, (host, port), Some(log))
            }),
        )
        .wrapped::<Option<Instance>>(
            "/flush-binary-logs/{host}/{port}?binlog",
            about(Action::FlushBinaryLogs),
            get(|world, server: Server, Query(mut asked): Parameters| {
                let log = asked.remove("binlog").filter(|log| !log.is_empty());
                binary_logs(world, Action::FlushBinaryLogs, server.0, log)
            }),
        )
        .wrapped::<u32>("/delay-replication/{host}/{port}/{seconds}", about(Action::DelayReplication), get(delay))
}

/// Something that is to be done to a server.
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
    }
}

/// Another primary, whatever the old one is like.
pub(super) fn forced(cluster: &Cluster, candidate: Option<String>) -> MysqlFailoverSpec {
    let cause = FailoverCause { analysis: FORCED.to_owned(), server: None, reason: Some(asked()) };
    let (cluster_name, gone_servers) = (cluster.key.name.clone(), Vec::new());
    MysqlFailoverSpec { cluster_name, cause, role: LostRole::Primary, candidate, skip_hooks: false, gone_servers }
}

/// How servers of a cluster are now that something was done to them.
pub(super) async fn now(world: &World, cluster: &ClusterKey, servers: &[ServerAddr]) -> Vec<Instance> {
    world.catch_up(cluster, servers).await;
    let clusters = world.all().await;
    servers.iter().filter_map(|server| instance(cluster::of_server(&clusters, server)?, server)).collect()
}

/// Does something with a server, and answers with how it is then; with its replicas where those are moved.
async fn operate(
    State(world): State<World>,
    call: &'static str,
    action: Action,
    server: (String, String),
    below: Option<(String, String)>,
) -> Answer {
    let clusters = world.all().await;
    let (cluster, server) = cluster::server(&clusters, &server)?;
    let below = below.map(|below| cluster::server(&clusters, &below).map(|(_, addr)| addr)).transpose()?;
    let replicas: Vec<_> = cluster.picture.topology().replicas(&server).cloned().collect();
    // The operation would move the replica of an intermediate primary up.
    if call.starts_with("reattach-") && is_connected(cluster, &server) {
        return Err(not_detached(&server).into());
    }
    // The operation decides whether there is anything to do, because it probes the servers again first.
    let changed = world.operate(&cluster.key, operation(cluster, action, &server, below.as_ref())).await?;
    if let Some(refusal) = nothing_to_do(cluster, call, &server).filter(|_| !changed) {
        return Err(refusal.into());
    }
    let message = format!("{action:?} of {server} is done");
    Ok(match action {
        Action::Regroup => done(message, now(&world, &cluster.key, &replicas).await),
        _ => done(message, now(&world, &cluster.key, &[server]).await.pop()),
    })
}

/// orchestrator's error for a call that finds nothing to do. `None`: it reports success.
fn nothing_to_do(cluster: &Cluster, call: &str, server: &ServerAddr) -> Option<String> {
    let not_a_replica = || format!("instance is not a replica: {server}");
    let has_source = cluster.picture.snapshot.last(server).is_some_and(|seen| !seen.channels.is_empty());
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

/// Whether the server receives transactions from another server of the cluster.
fn is_connected(cluster: &Cluster, server: &ServerAddr) -> bool {
    let snapshot = &cluster.picture.snapshot;
    let mut channels = snapshot.last(server).into_iter().flat_map(|seen| &seen.channels);
    channels.any(|channel| channel.receiver == Receiver::Running && snapshot.source_of(channel).is_some())
}

/// Removes binary logs of a server, or has it go on in a new one; `log`: up to where.
async fn binary_logs(
    State(world): State<World>,
    action: Action,
    server: (String, String),
    log: Option<String>,
) -> Answer {
    let clusters = world.all().await;
    let (cluster, server) = cluster::server(&clusters, &server)?;
    let wish = MysqlOperationSpec { binary_log: log, ..operation(cluster, action, &server, None) };
    world.ask(&cluster.key, Wish::Operation(Box::new(wish))).await?;
    Ok(done(format!("{action:?} of {server} is done"), now(&world, &cluster.key, &[server]).await.pop()))
}

/// Has a replica lag behind on purpose, and answers with how far.
async fn delay(State(world): State<World>, Path((host, port, seconds)): Path<(String, String, u32)>) -> Answer {
    let clusters = world.all().await;
    let (cluster, server) = cluster::server(&clusters, &(host, port))?;
    let delay = Some(Duration::from_ms(u64::from(seconds) * 1000));
    let wish = MysqlOperationSpec { delay, ..operation(cluster, Action::DelayReplication, &server, None) };
    world.ask(&cluster.key, Wish::Operation(Box::new(wish))).await?;
    Ok(done(format!("{server} lags {seconds} s behind on purpose"), seconds))
}
