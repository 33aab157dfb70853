//! Calls that acknowledge recoveries, which ends their cooldown, and calls that enable or disable automatic recovery
//! for all clusters.

use axum::{
    extract::{Path, State},
    response::Response,
    routing::get,
};
use serde::Serialize;
use serde_json::Value;

use super::{
    ApiResult, Backend, FailoverFilter, Parameters,
    cluster::{self, Cluster, Key},
    names,
    operations::requested_by,
    recovery, success,
    table::Table,
};

pub(super) fn routes() -> Table {
    let by_hint = || get(|backend, Path(hint): Path<String>, params| of_cluster(backend, params, hint));
    let of_cluster = "Acknowledges all recoveries of a cluster, which ends their cooldown";
    Table::default()
        .wrapped::<u64>("/ack-recovery/{id}?comment", "Acknowledges a recovery, which ends its cooldown", get(by_id))
        .wrapped::<String>(
            "/ack-recovery/uid/{uid}?comment",
            "Acknowledges a recovery, which ends its cooldown",
            get(by_uid),
        )
        .wrapped::<String>("/ack-recovery/cluster/{hint}?comment", of_cluster, by_hint())
        .wrapped::<String>("/ack-recovery/cluster/alias/{hint}?comment", of_cluster, by_hint())
        .wrapped::<Key>(
            "/ack-recovery/instance/{host}/{port}?comment",
            "Acknowledges the recoveries of a failed server, which ends their cooldown",
            get(of_server),
        )
        .wrapped::<String>(
            "/ack-all-recoveries?comment",
            "Acknowledges all recoveries, which ends their cooldown",
            get(all),
        )
        .wrapped::<String>(
            "/check-global-recoveries",
            "Reports whether automatic recoveries are enabled globally",
            get(|State(backend): State<Backend>| async move { switch_response(backend.acts()) }),
        )
        .wrapped::<String>(
            "/enable-global-recoveries",
            "Enables automatic recoveries globally",
            get(|backend| switch(backend, true)),
        )
        .wrapped::<String>(
            "/disable-global-recoveries",
            "Disables automatic recoveries for all clusters",
            get(|backend| switch(backend, false)),
        )
}

/// Reads the `comment` parameter, which orchestrator requires for acknowledging a recovery.
fn comment(params: &Parameters) -> Result<String, &'static str> {
    let comment = params.get("comment").map(|comment| comment.trim().to_owned());
    comment.filter(|comment| !comment.is_empty()).ok_or("No acknowledge comment given")
}

async fn of_cluster(State(backend): State<Backend>, params: Parameters, hint: String) -> ApiResult {
    let comment = comment(&params)?;
    let cluster = names::find_exact(&backend, &hint).await?;
    backend.acknowledge(&cluster.key, Box::new(|_| true), (requested_by(), comment)).await?;
    Ok(success("Acknowledged cluster recoveries", cluster.name()))
}

async fn of_server(
    State(backend): State<Backend>,
    Path(server): Path<(String, String)>,
    params: Parameters,
) -> ApiResult {
    let comment = comment(&params)?;
    let clusters = backend.all().await;
    let (cluster, addr) = cluster::server(&clusters, &server)?;
    let key = Key::from(&addr);
    let lost = addr.to_string();
    let about = move |record: &_| recovery::lost(record).is_some_and(|server| server == lost);
    backend.acknowledge(&cluster.key, Box::new(about), (requested_by(), comment)).await?;
    Ok(success("Acknowledged instance recoveries", key))
}

async fn by_id(State(backend): State<Backend>, Path(id): Path<u64>, params: Parameters) -> ApiResult {
    one(&backend, &params, id, || Box::new(move |record| recovery::id(record) == id)).await
}

async fn by_uid(State(backend): State<Backend>, Path(uid): Path<String>, params: Parameters) -> ApiResult {
    let wanted = super::recovery_history::stored_name(&backend, uid.clone()).await;
    one(&backend, &params, uid, move || {
        let wanted = wanted.clone();
        Box::new(move |record| recovery::uid(record) == wanted)
    })
    .await
}

/// Acknowledges the recovery that matches `which`.
async fn one(
    backend: &Backend,
    params: &Parameters,
    named: impl Serialize,
    which: impl Fn() -> FailoverFilter + Send,
) -> ApiResult {
    let comment = comment(params)?;
    let clusters = backend.all().await;
    let has = |cluster: &&Cluster| cluster.records.iter().any(which());
    let cluster = clusters.iter().find(has).ok_or("recovery not found; use audit-recovery to list the IDs")?;
    backend.acknowledge(&cluster.key, which(), (requested_by(), comment)).await?;
    Ok(success("Acknowledged recovery", named))
}

async fn all(State(backend): State<Backend>, params: Parameters) -> ApiResult {
    let comment = comment(&params)?;
    for cluster in &backend.complete().await? {
        backend.acknowledge(&cluster.key, Box::new(|_| true), (requested_by(), comment.clone())).await?;
    }
    Ok(success("Acknowledged all recoveries", comment))
}

async fn switch(State(backend): State<Backend>, acts: bool) -> ApiResult {
    backend.let_act(acts).await?;
    Ok(switch_response(acts))
}

fn switch_response(acts: bool) -> Response {
    let word = if acts { "enabled" } else { "disabled" };
    success(format!("Global recoveries {word}"), Value::from(word))
}
