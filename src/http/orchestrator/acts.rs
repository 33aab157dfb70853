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
    names,
    recovery::{self, Recovery},
    table::Table,
};
use crate::{
    api::{
        MysqlFailoverSpec, MysqlOperationSpec, MysqlSwitchoverSpec,
        common::Duration,
        mysql_failover::{FORCED, FailoverCause, LostRole},
        mysql_operation::OperationAction as Action,
        mysql_switchover::MAX_WRITE_BLOCK,
    },
    core::id::{ClusterKey, ServerAddr},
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
        let call = get(move |world, server: Server| operate(world, *action, server.0, None));
        let path = format!("/{name}/{{host}}/{{port}}");
        table = match action {
            Action::Regroup => table.wrapped::<Vec<Instance>>(&path, about(*action), call),
            _ => table.wrapped::<Option<Instance>>(&path, about(*action), call),
        };
    }
    for name in BELOW {
        let path = format!("/{name}/{{host}}/{{port}}/{{below}}/{{below_port}}");
        let call = get(|world, Path((host, port, below, below_port)): Pair| {
            operate(world, Action::Relocate, (host, port), Some((below, below_port)))
        });
        table = table.wrapped::<Option<Instance>>(&path, about(Action::Relocate), call);
    }
    for name in ["graceful-master-takeover", "graceful-master-takeover-auto"] {
        table = replacing(table, name, false);
    }
    for name in ["force-master-failover", "force-master-takeover"] {
        table = replacing(table, name, true);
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

/// The forms of a call that replaces a primary: the cluster by a hint or by a server, the new one named or not.
fn replacing(table: Table, name: &str, force: bool) -> Table {
    let pair = |(host, port): (String, String)| format!("{host}:{port}");
    let about = if force {
        "Replaces the primary of a cluster, whatever it is like"
    } else {
        "Has the healthy primary of a cluster hand over to a replica"
    };
    table
        .wrapped::<Option<Recovery>>(
            &format!("/{name}/{{hint}}"),
            about,
            get(move |world, Path(hint): Path<String>| replace(world, hint, None, force)),
        )
        .wrapped::<Option<Recovery>>(
            &format!("/{name}/{{host}}/{{port}}"),
            about,
            get(move |world, Path(server): Server| replace(world, pair(server), None, force)),
        )
        .wrapped::<Option<Recovery>>(
            &format!("/{name}/{{hint}}/{{to}}/{{to_port}}"),
            about,
            get(move |world, Path((hint, to, port)): Path<(String, String, String)>| {
                replace(world, hint, Some(pair((to, port))), force)
            }),
        )
        .wrapped::<Option<Recovery>>(
            &format!("/{name}/{{host}}/{{port}}/{{to}}/{{to_port}}"),
            about,
            get(move |world, Path((host, port, to, to_port)): Pair| {
                replace(world, pair((host, port)), Some(pair((to, to_port))), force)
            }),
        )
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
    action: Action,
    server: (String, String),
    below: Option<(String, String)>,
) -> Answer {
    let clusters = world.all().await;
    let (cluster, server) = cluster::server(&clusters, &server)?;
    let below = below.map(|below| cluster::server(&clusters, &below).map(|(_, addr)| addr)).transpose()?;
    let replicas: Vec<_> = cluster.picture.topology().replicas(&server).cloned().collect();
    let wish = operation(cluster, action, &server, below.as_ref());
    world.ask(&cluster.key, Wish::Operation(Box::new(wish))).await?;
    let message = format!("{action:?} of {server} is done");
    Ok(match action {
        Action::Regroup => done(message, now(&world, &cluster.key, &replicas).await),
        _ => done(message, now(&world, &cluster.key, &[server]).await.pop()),
    })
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

/// Replaces the primary of a cluster, and answers with the recovery.
async fn replace(State(world): State<World>, hint: String, to: Option<String>, force: bool) -> Answer {
    let cluster = names::exactly(&world, &hint).await?;
    let wish = if force {
        Wish::Failover(Box::new(forced(&cluster, to)))
    } else {
        Wish::Switchover(Box::new(MysqlSwitchoverSpec {
            cluster_name: cluster.key.name.clone(),
            to,
            dry_run: false,
            max_write_block: MAX_WRITE_BLOCK,
            not_before: None,
            deadline: None,
            reason: Some(asked()),
            requested_by: Some(requested_by()),
        }))
    };
    let record = world.ask(&cluster.key, wish).await?;
    Ok(done("Another server is the master", record.map(|record| recovery::recovery(&cluster, &record))))
}
