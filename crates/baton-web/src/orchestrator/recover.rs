//! The `recover` call, which starts the recovery of a dead server immediately, even where Baton would not start it
//! automatically.

use axum::{
    extract::{Path, Query, State},
    routing::get,
};
use baton_api::v1alpha1::mysql_operation::OperationAction;
use baton_core::{
    diagnose::analysis::{self, Act, Analysis},
    model::id::ServerAddr,
};

use super::{
    ApiResult, Backend, Parameters,
    cluster::{self, Key},
    operations::{self, ActionRequest, forced},
    preconditions, recovery, success,
    table::Table,
};

/// Maximum length of a failover's reason, in characters.
const REASON_LEN_MAX: usize = 256;

pub(super) fn routes() -> Table {
    let mut table = Table::default();
    let about = "Starts the recovery of a dead server immediately";
    for (name, lite) in [("recover", false), ("recover-lite", true)] {
        table = table
            .wrapped::<Option<Key>>(
                &format!("/{name}/{{host}}/{{port}}?skipProcesses"),
                about,
                get(move |backend, server: Path<(String, String)>, params| {
                    recover(backend, params, server.0, None, lite)
                }),
            )
            .wrapped::<Option<Key>>(
                &format!("/{name}/{{host}}/{{port}}/{{to}}/{{to_port}}?skipProcesses"),
                about,
                get(move |backend, Path((host, port, to, to_port)): Path<(String, String, String, String)>, params| {
                    recover(backend, params, (host, port), Some((to, to_port)), lite)
                }),
            );
    }
    table
}

/// Recovers from a server's failure and responds with the server that replaced it.
async fn recover(
    State(backend): State<Backend>,
    Query(params): Parameters,
    server: (String, String),
    to: Option<(String, String)>,
    lite: bool,
) -> ApiResult {
    let clusters = backend.all().await;
    let (cluster, addr) = cluster::server(&clusters, &server)?;
    let to = to.map(|to| cluster::server(&clusters, &to).map(|(_, addr)| addr)).transpose()?;
    let is_primary = cluster.primary() == Some(&addr);
    // orchestrator recovers only from failures that it knows, and never replaces a primary that is merely unreachable.
    let needs_recovery = |one: &Analysis| {
        let row = one.code.row();
        let recoverable = row.act == Act::Failover || row.act == Act::Repair && !is_primary;
        one.server == addr && row.orchestrator.is_some() && recoverable
    };
    let found = analysis::analyse(&cluster.picture.snapshot, &cluster.picture.policy);
    let Some(failure) = found.iter().find(|one| needs_recovery(one)) else {
        return Err(format!("Recovery not attempted: {addr} has no failure that a recovery would fix").into());
    };
    if !is_primary {
        let spec = operations::operation(cluster, OperationAction::RelocateReplicas, &addr, to.as_ref());
        backend.ask(&cluster.key, ActionRequest::Operation(Box::new(spec))).await?;
        let successor = to.as_ref().or_else(|| cluster.primary());
        return Ok(success(format!("Relocated the replicas of {addr}"), successor.map(Key::from)));
    }
    let candidates = to.clone().map_or_else(|| preconditions::direct_replicas(cluster, &addr), |to| vec![to]);
    preconditions::check_placement(cluster, &addr, &candidates)?;
    let mut spec = forced(cluster, to.as_ref().map(ServerAddr::to_string));
    spec.cause.server = Some(addr.to_string());
    // Put the requester first in the failover's reason, so that truncation does not remove it. A server name alone can
    // fill the field.
    let reason = format!("{}: {} of {addr}", operations::requester_reason(), failure.code.name());
    spec.cause.reason = Some(format!("{reason:.REASON_LEN_MAX$}"));
    spec.skip_hooks = lite || params.get("skipProcesses").is_some_and(|skips| skips == "true");
    let record = backend.ask(&cluster.key, ActionRequest::Failover(Box::new(spec))).await?;
    let successor = record.and_then(|record| recovery::recovery(cluster, &record).successor_key);
    Ok(success("Recovery executed", successor))
}
