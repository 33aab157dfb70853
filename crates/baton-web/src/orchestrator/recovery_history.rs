//! Calls that list recoveries: past ones, running ones, and those whose cooldown blocks the next. Baton detects a
//! failure and records its recovery at the same moment, so `audit-failure-detection` and `audit-recovery` return the
//! same list.

use axum::{
    Json,
    extract::{Path, Query, State},
    response::{IntoResponse, Response},
    routing::get,
};
use baton_api::v1alpha1::MysqlFailover;
use baton_client::records;
use baton_core::{
    diagnose::analysis::{Analysis, analyse_topology},
    failover::cooldown,
    maintain::relocation::{self, Tried},
    model::{id::ServerAddr, policy::Mode},
    report::reason::Reason,
};
use baton_engine::cluster_state::ClusterState;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;

use super::{
    ApiError, ApiResult, Backend, Parameters,
    cluster::{Cluster, Key},
    clusters_containing,
    instance::stamp,
    names,
    recovery::{self, Recovery, Step},
    select_clusters, success,
    table::Table,
};

/// Number of entries per page of a paginated API response.
pub(super) const PAGE: usize = 20;

pub(super) fn routes() -> Table {
    let mut table = Table::default();
    for list in ["audit-recovery", "audit-failure-detection"] {
        table = table
            .plain::<Vec<Recovery>>(
                &format!("/{list}?unacknowledged"),
                "Recoveries of all clusters, newest first",
                get(|backend, params| audit(backend, params, None, 0)),
            )
            .plain::<Vec<Recovery>>(
                &format!("/{list}/{{page}}?unacknowledged"),
                "Recoveries, newest first, in pages of 20",
                get(|backend, Path(page): Path<usize>, params| audit(backend, params, None, page)),
            )
            .plain::<Vec<Recovery>>(
                &format!("/{list}/id/{{id}}"),
                "The recovery with the given numeric ID",
                get(|backend, Path(id): Path<u64>, params| {
                    one(backend, params, move |record| recovery::id(record) == id)
                }),
            )
            .plain::<Vec<Recovery>>(
                &format!("/{list}/uid/{{uid}}"),
                "The recovery with the given MysqlFailover name",
                get(async |backend: State<Backend>, Path(uid): Path<String>, params| {
                    let uid = stored_name(&backend, uid).await;
                    one(backend, params, move |record| recovery::uid(record) == uid).await
                }),
            );
        for by in ["cluster", "alias"] {
            table = table
                .plain::<Vec<Recovery>>(
                    &format!("/{list}/{by}/{{hint}}?unacknowledged"),
                    "Recoveries of a cluster, newest first",
                    get(|backend, Path(hint): Path<String>, params| audit(backend, params, Some(hint), 0)),
                )
                .plain::<Vec<Recovery>>(
                    &format!("/{list}/{by}/{{hint}}/{{page}}?unacknowledged"),
                    "Recoveries, newest first, in pages of 20",
                    get(|backend, Path((hint, page)): Path<(String, usize)>, params| {
                        audit(backend, params, Some(hint), page)
                    }),
                );
        }
    }
    table.merge(recovery_state_routes())
}

fn recovery_state_routes() -> Table {
    let some = |which: fn(&Cluster, &MysqlFailover) -> bool| {
        get(move |State(backend): State<Backend>, Path(hint): Path<String>| async move {
            let cluster = names::find(&backend, &hint).await?;
            ApiResult::Ok(Json(recoveries(&cluster, |record| which(&cluster, record))).into_response())
        })
    };
    let blocked_summary = "Failures whose recovery is blocked by the cooldown of a recent recovery";
    Table::default()
        .plain::<Vec<Step>>("/audit-recovery-steps/{uid}", "The steps of a recovery", get(steps))
        .plain::<Vec<Recovery>>(
            "/active-cluster-recovery/{hint}",
            "Running recoveries of a cluster",
            some(|_, record| recovery::active(record)),
        )
        .plain::<Vec<Recovery>>(
            "/recently-active-cluster-recovery/{hint}",
            "Recoveries of a cluster whose cooldown has not ended",
            some(in_cooldown),
        )
        .plain::<Vec<Recovery>>(
            "/recently-active-instance-recovery/{host}/{port}",
            "Recoveries of a failed server whose cooldown has not ended",
            get(of_server),
        )
        .plain::<Vec<Blocked>>("/blocked-recoveries", blocked_summary, get(|backend| blocked(backend, None)))
        .plain::<Vec<Blocked>>(
            "/blocked-recoveries/cluster/{hint}",
            blocked_summary,
            get(|backend, Path(hint): Path<String>| blocked(backend, Some(hint))),
        )
        .wrapped::<Value>("/automated-recovery-filters", "Clusters that have automatic recovery enabled", get(filters))
}

fn recoveries(cluster: &Cluster, which: impl Fn(&MysqlFailover) -> bool) -> Vec<Recovery> {
    cluster.records.iter().filter(|record| which(record)).map(|record| recovery::recovery(cluster, record)).collect()
}

/// Responds with one page of the recoveries of one cluster or of all clusters.
async fn audit(State(backend): State<Backend>, params: Parameters, hint: Option<String>, page: usize) -> ApiResult {
    let clusters = select_clusters(&backend, hint.as_deref()).await?;
    Ok(listed(&clusters, &params, page, |_| true))
}

/// Responds with the recovery that matches `wanted`.
async fn one(
    State(backend): State<Backend>,
    params: Parameters,
    wanted: impl Fn(&MysqlFailover) -> bool + Send + Sync,
) -> ApiResult {
    let clusters = with_record(&backend, &wanted).await?;
    Ok(listed(&clusters, &params, 0, wanted))
}

/// Returns the name under which the record `uid` is stored, or `uid` if there is none.
pub(super) async fn stored_name(backend: &Backend, uid: String) -> String {
    let clusters = backend.all().await;
    records::find(clusters.iter().flat_map(|cluster| cluster.records.iter()), &uid)
        .map_or(uid, kube::ResourceExt::name_any)
}

/// Returns the clusters in which to search for the recovery that matches `wanted`.
async fn with_record(
    backend: &Backend,
    wanted: impl Fn(&MysqlFailover) -> bool + Send + Sync,
) -> Result<Vec<Cluster>, ApiError> {
    clusters_containing(backend, |clusters| clusters.iter().flat_map(|cluster| cluster.records.iter()).any(&wanted))
        .await
}

/// Builds one page of recoveries, newest first.
fn listed(
    clusters: &[Cluster],
    Query(params): &Parameters,
    page: usize,
    wanted: impl Fn(&MysqlFailover) -> bool,
) -> Response {
    let records = clusters.iter().flat_map(|cluster| cluster.records.iter().map(move |record| (cluster, record)));
    let unacknowledged = params.get("unacknowledged").is_some_and(|value| value == "true");
    let wanted =
        |(_, record): &(&Cluster, &MysqlFailover)| wanted(record) && !(unacknowledged && record.acknowledged());
    let mut records: Vec<_> = records.filter(wanted).collect();
    records.sort_by_key(|(_, record)| std::cmp::Reverse(recovery::id(record)));
    let page = records.into_iter().skip(page.saturating_mul(PAGE)).take(PAGE);
    let recoveries = page.map(|(cluster, record)| recovery::recovery(cluster, record));
    Json(recoveries.collect::<Vec<_>>()).into_response()
}

async fn steps(State(backend): State<Backend>, Path(uid): Path<String>) -> ApiResult {
    let uid = stored_name(&backend, uid).await;
    let wanted = |record: &MysqlFailover| recovery::uid(record) == uid;
    let clusters = with_record(&backend, wanted).await?;
    let record = clusters.iter().flat_map(|cluster| cluster.records.iter()).find(|record| wanted(record));
    Ok(Json(record.map(recovery::steps).unwrap_or_default()).into_response())
}

async fn of_server(State(backend): State<Backend>, Path(server): Path<(String, String)>) -> ApiResult {
    let clusters = backend.all().await;
    let (cluster, addr) = names::server(&backend, &clusters, &server).await?;
    let lost = addr.to_string();
    let about = |record: &MysqlFailover| recovery::lost(record).is_some_and(|server| server == lost);
    Ok(Json(recoveries(cluster, |record| about(record) && in_cooldown(cluster, record))).into_response())
}

/// Checks whether a recovery is still in its cooldown, which blocks the next recovery of the same kind.
fn in_cooldown(cluster: &Cluster, record: &MysqlFailover) -> bool {
    let (history, block_ms) = (&cluster.picture.history, cluster.picture.policy.failover.block_ms);
    let name = recovery::uid(record);
    cooldown::blocking(&history.past, block_ms).any(|past| past.name == name)
        || history.relocations.iter().any(|past| past.record == name && past.counts(block_ms))
}

/// A failure whose recovery is blocked by the cooldown of a recent recovery.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
struct Blocked {
    failed_instance_key: Key,
    cluster_name: String,
    analysis: String,
    last_blocked_timestamp: String,
    blocking_recovery_id: u64,
}

impl Blocked {
    /// Describes the blocked recovery of the server `failed`. `by` is the name of the earlier recovery whose cooldown
    /// blocks it.
    fn new(cluster: &Cluster, failed: &ServerAddr, analysis: &str, by: &str) -> Self {
        let record = cluster.records.iter().find(|record| recovery::uid(record) == by);
        Self {
            failed_instance_key: Key::from(failed),
            cluster_name: cluster.name(),
            analysis: recovery::analysis_name(analysis),
            last_blocked_timestamp: stamp(cluster.seen_at),
            blocking_recovery_id: record.map(recovery::id).unwrap_or_default(),
        }
    }
}

async fn blocked(State(backend): State<Backend>, hint: Option<String>) -> ApiResult {
    let clusters = select_clusters(&backend, hint.as_deref()).await?;
    let blocked =
        clusters.iter().flat_map(|cluster| blocked_failover(cluster).into_iter().chain(blocked_relocations(cluster)));
    Ok(Json(blocked.collect::<Vec<_>>()).into_response())
}

/// Returns the primary's failure if the cooldown of an earlier failover blocks its failover.
fn blocked_failover(cluster: &Cluster) -> Option<Blocked> {
    let ClusterState { policy, history, view, .. } = &*cluster.picture;
    let view = view.as_ref().filter(|view| view.readiness.reason == Reason::Blocked)?;
    let failure = view.held_back.as_ref()?;
    let newest = cooldown::blocking(&history.past, policy.failover.block_ms).min_by_key(|past| past.age_ms)?;
    Some(Blocked::new(cluster, &failure.server, &failure.code, &newest.name))
}

/// Returns the failed intermediate primaries whose replicas are not being relocated because of the cooldown of a recent
/// relocation.
fn blocked_relocations(cluster: &Cluster) -> Vec<Blocked> {
    let ClusterState { snapshot, policy, history, .. } = &*cluster.picture;
    if policy.paused || policy.failover.intermediate == Mode::DetectOnly {
        return Vec::new();
    }
    let block_ms = policy.failover.block_ms;
    let blocked = |analysis: &Analysis| {
        let lost = &analysis.server;
        let movable = relocation::plan(snapshot, cluster.picture.topology(), policy, lost, &Tried::default()).movable();
        if movable.is_empty() {
            return None;
        }
        relocation::cooldown::held(&history.relocations, block_ms, lost, &movable)?;
        let recent = history.relocations.iter().filter(|past| past.lost == *lost && past.counts(block_ms));
        let newest = recent.min_by_key(|past| past.age_ms)?;
        Some(Blocked::new(cluster, lost, analysis.code.name(), &newest.record))
    };
    let analyses = analyse_topology(snapshot, policy, cluster.picture.topology());
    analyses.iter().filter(|analysis| relocation::called_for(snapshot, analysis)).filter_map(blocked).collect()
}

/// Responds with the clusters that have automatic recovery enabled.
async fn filters(State(backend): State<Backend>) -> ApiResult {
    let clusters = backend.complete().await?;
    let acts = |mode: fn(&Cluster) -> Mode| {
        let chosen =
            clusters.iter().filter(|cluster| !cluster.picture.policy.paused && mode(cluster) == Mode::Automatic);
        chosen.map(Cluster::alias).collect::<Vec<_>>()
    };
    let details = serde_json::json!({
        "RecoverMasterClusterFilters": acts(|cluster| cluster.picture.policy.failover.mode),
        "RecoverIntermediateMasterClusterFilters": acts(|cluster| cluster.picture.policy.failover.intermediate),
        "RecoveryIgnoreHostnameFilters": [],
    });
    Ok(success("Automated recovery configuration details", details))
}
