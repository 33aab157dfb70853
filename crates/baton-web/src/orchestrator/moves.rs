//! Calls that move replicas relative to the topology (`move-up`, `take-siblings`, `take-master`), and calls that move
//! the replicas of a server. This module translates each call into `MysqlOperation`s, which then change the replication
//! sources.

use axum::{
    extract::{Path, State},
    routing::get,
};
use baton_api::v1alpha1::mysql_operation::OperationAction as Action;
use baton_core::{
    maintain::relocation::obstacle,
    model::{
        id::ServerAddr,
        policy::patterns::{Compiler, Pattern, PatternError},
    },
};

use super::{
    ApiResult, Backend, Parameters,
    cluster::{self, Cluster, Key},
    fields::Instance,
    names,
    operations::{ActionRequest, about, current_state, operation},
    success,
    table::Table,
};

type Server = (String, String);
type Pair = Path<(String, String, String, String)>;

/// The `MysqlOperation`s to run, each with its action, its target server and, if applicable, the new source.
type Steps = Vec<(Action, ServerAddr, Option<ServerAddr>)>;

/// Function that plans the `MysqlOperation`s that move a server, or returns why the move is impossible.
type Plan = fn(&Cluster, &ServerAddr) -> Result<Steps, String>;

/// Calls that act on one server and respond with that server, each with its planning function and summary.
const ONE: &[(&str, Plan, &str)] = &[
    ("move-up", up, "Moves a replica up one level, to the source of its source"),
    ("match-up", up, "Moves a replica up one level, to the source of its source"),
    ("take-siblings", take_siblings, "Moves the siblings of a replica below that replica"),
    ("take-master", take_source, "Swaps a replica with its source, which must not be the primary"),
];

/// Function that returns the new source for a server's replicas. `None` means that they reconnect to the same server.
type NewSource = fn(&Cluster, &ServerAddr) -> Result<Option<ServerAddr>, String>;

/// Calls that move a server's replicas and respond with the replicas that were moved.
const REPLICAS: &[(&str, NewSource, &str)] = &[
    ("move-up-replicas", above, "Moves the replicas of a server up to that server's source"),
    ("match-up-replicas", above, "Moves the replicas of a server up to that server's source"),
    ("repoint-replicas", |_, _| Ok(None), "Restarts replication on the replicas of a server"),
];

/// Calls that move a server's replicas to a source given in the path.
const REPLICAS_BELOW: &[&str] = &["relocate-replicas", "move-replicas-gtid", "match-replicas"];

pub(super) fn routes() -> Table {
    let mut table = Table::default();
    let path = |name: &str| format!("/{name}/{{host}}/{{port}}");
    for (name, steps, about) in ONE {
        let call = get(move |backend, server: Path<Server>| one(backend, server.0, *steps));
        table = table.wrapped::<Option<Instance>>(&path(name), about, call);
    }
    for (name, new_source, about) in REPLICAS {
        let call = get(move |backend, server: Path<Server>, params| replicas(backend, params, server.0, *new_source));
        table = table.wrapped::<Vec<Instance>>(&format!("{}?pattern", path(name)), about, call);
    }
    for name in REPLICAS_BELOW {
        let path = format!("/{name}/{{host}}/{{port}}/{{below}}/{{below_port}}?pattern");
        let call = get(|backend, Path((host, port, below, below_port)): Pair, params| {
            replicas_below(backend, params, (host, port), (below, below_port))
        });
        table = table.wrapped::<Vec<Instance>>(&path, about(Action::RelocateReplicas), call);
    }
    for name in ["can-replicate-from", "can-replicate-from-gtid"] {
        table = table.wrapped::<Key>(
            &format!("/{name}/{{host}}/{{port}}/{{below}}/{{below_port}}"),
            "Checks whether a server can replicate from another; Message is true or false",
            get(can_replicate),
        );
    }
    table
}

fn source(cluster: &Cluster, addr: &ServerAddr) -> Result<ServerAddr, String> {
    let member = cluster.picture.topology().members.get(addr);
    let source = member.and_then(|member| member.sources.first()).cloned();
    source.ok_or_else(|| format!("{addr} has no replication source"))
}

fn up(cluster: &Cluster, addr: &ServerAddr) -> Result<Steps, String> {
    let above = source(cluster, &source(cluster, addr)?)?;
    Ok(vec![(Action::Relocate, addr.clone(), Some(above))])
}

fn take_siblings(cluster: &Cluster, addr: &ServerAddr) -> Result<Steps, String> {
    Ok(vec![(Action::RelocateReplicas, source(cluster, addr)?, Some(addr.clone()))])
}

fn take_source(cluster: &Cluster, addr: &ServerAddr) -> Result<Steps, String> {
    let source = source(cluster, addr)?;
    if cluster.primary() == Some(&source) {
        return Err(format!("{source} is the primary; use graceful-master-takeover to promote {addr}"));
    }
    let mut steps = up(cluster, addr)?;
    steps.push((Action::Relocate, source, Some(addr.clone())));
    Ok(steps)
}

fn above(cluster: &Cluster, addr: &ServerAddr) -> Result<Option<ServerAddr>, String> {
    source(cluster, addr).map(Some)
}

/// Runs the planned `MysqlOperation`s in order and stops at the first failure.
async fn run_steps(backend: &Backend, cluster: &Cluster, steps: Steps) -> Result<(), String> {
    for (action, server, source) in steps {
        let spec = operation(cluster, action, &server, source.as_ref());
        let ended = backend.ask(&cluster.key, ActionRequest::Operation(Box::new(spec))).await;
        ended.map_err(|reason| format!("{server}: {reason}"))?;
    }
    Ok(())
}

async fn one(State(backend): State<Backend>, server: Server, plan: Plan) -> ApiResult {
    let clusters = backend.all().await;
    let (cluster, addr) = cluster::server(&clusters, &server)?;
    run_steps(&backend, cluster, plan(cluster, &addr)?).await?;
    Ok(success(format!("Relocated {addr}"), current_state(&backend, &cluster.key, &[addr]).await.pop()))
}

async fn replicas(
    State(backend): State<Backend>,
    params: Parameters,
    server: Server,
    new_source: NewSource,
) -> ApiResult {
    let clusters = backend.all().await;
    let (cluster, addr) = cluster::server(&clusters, &server)?;
    move_replicas(&backend, cluster, &addr, new_source(cluster, &addr)?.as_ref(), &params).await
}

async fn replicas_below(
    State(backend): State<Backend>,
    params: Parameters,
    server: Server,
    below: Server,
) -> ApiResult {
    let clusters = backend.all().await;
    let (cluster, addr) = cluster::server(&clusters, &server)?;
    let (_, below) = cluster::server(&clusters, &below)?;
    move_replicas(&backend, cluster, &addr, Some(&below), &params).await
}

/// Compiles the `pattern` parameter, which selects replicas by `host:port`. Returns `None` if there is no pattern,
/// which selects all replicas.
fn pattern(params: &Parameters) -> Result<Option<Pattern>, String> {
    let Some(text) = params.get("pattern").filter(|text| !text.is_empty()) else { return Ok(None) };
    Compiler::default().compile(text).map(Some).map_err(|error| match error {
        PatternError::Syntax => format!("{text:?} is not a valid regular expression"),
        limit => format!("{text:?} {limit}"),
    })
}

/// Moves the selected replicas of `addr` to `source`. Without a source, restarts their replication instead.
async fn move_replicas(
    backend: &Backend,
    cluster: &Cluster,
    addr: &ServerAddr,
    source: Option<&ServerAddr>,
    params: &Parameters,
) -> ApiResult {
    let pattern = pattern(params)?;
    let found = |replica: &ServerAddr| pattern.as_ref().is_none_or(|pattern| pattern.is_match(&replica.to_string()));
    let selected =
        cluster.picture.topology().replicas(addr).filter(|replica| Some(*replica) != source && found(replica));
    let replicas: Vec<_> = selected.cloned().collect();
    let each = |action| replicas.iter().map(|replica| (action, replica.clone(), source.cloned())).collect::<Steps>();
    let steps = match source {
        None => each(Action::RestartReplica),
        // Without a pattern, a single operation moves all replicas, several at a time.
        Some(_) if pattern.is_none() => vec![(Action::RelocateReplicas, addr.clone(), source.cloned())],
        Some(_) => each(Action::Relocate),
    };
    run_steps(backend, cluster, steps).await?;
    let mut moved = current_state(backend, &cluster.key, &replicas).await;
    // Report only the replicas that really moved. Some may have had to stay, and a script may use the response to
    // decide to shut down the old source.
    moved.retain(|instance| source.is_none_or(|source| instance.replication.master_key == Key::from(source)));
    Ok(success(format!("Relocated {} replicas of {addr}", moved.len()), moved))
}

async fn can_replicate(State(backend): State<Backend>, Path((host, port, below, below_port)): Pair) -> ApiResult {
    let clusters = backend.all().await;
    let (cluster, addr) = names::server(&backend, &clusters, &(host, port)).await?;
    let (_, other) = names::server(&backend, &clusters, &(below, below_port)).await?;
    let snapshot = &cluster.picture.snapshot;
    let probe = |addr: &ServerAddr| snapshot.servers.get(addr).and_then(|state| state.answering());
    let all = probe(&addr).zip(probe(&other)).zip(cluster.primary().and_then(probe));
    let can = all.is_some_and(|((probe, other), primary)| obstacle(probe, other, primary).is_none());
    Ok(success((can && addr != other).to_string(), Key::from(&other)))
}
