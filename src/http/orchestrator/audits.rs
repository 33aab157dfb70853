//! Calls that list recoveries: past ones, running ones, and those whose cooldown blocks the next. Baton detects a
//! failure and records its recovery at the same moment, so `audit-failure-detection` and `audit-recovery` return the
//! same list.

use axum::{
    Json,
    extract::{Path, Query, State},
    response::{IntoResponse, Response},
    routing::get,
};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;

use super::{
    Answer, Failure, Parameters, World,
    cluster::{Cluster, Key},
    done, holding,
    instance::stamp,
    meant, names,
    recovery::{self, Recovery, Step},
    table::Table,
};
use crate::{
    api::MysqlFailover,
    core::{
        analysis::{Analysis, analyse_topology},
        id::ServerAddr,
        policy::Mode,
        reason::Reason,
        relocation::{self, Tried, hold},
        throttle,
    },
    engine::picture::Picture,
};

/// Number of entries per page.
pub(super) const PAGE: usize = 20;

pub(super) fn routes() -> Table {
    let mut table = Table::default();
    for list in ["audit-recovery", "audit-failure-detection"] {
        table = table
            .plain::<Vec<Recovery>>(
                &format!("/{list}?unacknowledged"),
                "Recoveries of all clusters, newest first",
                get(|world, asked| audit(world, asked, None, 0)),
            )
            .plain::<Vec<Recovery>>(
                &format!("/{list}/{{page}}?unacknowledged"),
                "Another 20 of them",
                get(|world, Path(page): Path<usize>, asked| audit(world, asked, None, page)),
            )
            .plain::<Vec<Recovery>>(
                &format!("/{list}/id/{{id}}"),
                "The recovery with a number",
                get(|world, Path(id): Path<u64>, asked| one(world, asked, move |record| recovery::id(record) == id)),
            )
            .plain::<Vec<Recovery>>(
                &format!("/{list}/uid/{{uid}}"),
                "The recovery with a name",
                get(|world, Path(uid): Path<String>, asked| {
                    one(world, asked, move |record| recovery::uid(record) == uid)
                }),
            );
        for by in ["cluster", "alias"] {
            table = table
                .plain::<Vec<Recovery>>(
                    &format!("/{list}/{by}/{{hint}}?unacknowledged"),
                    "Recoveries of a cluster, newest first",
                    get(|world, Path(hint): Path<String>, asked| audit(world, asked, Some(hint), 0)),
                )
                .plain::<Vec<Recovery>>(
                    &format!("/{list}/{by}/{{hint}}/{{page}}?unacknowledged"),
                    "Another 20 of them",
                    get(|world, Path((hint, page)): Path<(String, usize)>, asked| {
                        audit(world, asked, Some(hint), page)
                    }),
                );
        }
    }
    table.merge(following())
}

fn following() -> Table {
    let some = |which: fn(&Cluster, &MysqlFailover) -> bool| {
        get(move |State(world): State<World>, Path(hint): Path<String>| async move {
            let cluster = names::find(&world, &hint).await?;
            Answer::Ok(Json(recoveries(&cluster, |record| which(&cluster, record))).into_response())
        })
    };
    let held_back = "Failures about which nothing is done because of a recent recovery";
    Table::default()
        .plain::<Vec<Step>>("/audit-recovery-steps/{uid}", "What was done in a recovery", get(steps))
        .plain::<Vec<Recovery>>(
            "/active-cluster-recovery/{hint}",
            "Recoveries of a cluster that are under way",
            some(|_, record| recovery::active(record)),
        )
        .plain::<Vec<Recovery>>(
            "/recently-active-cluster-recovery/{hint}",
            "Recoveries of a cluster that hold back the next",
            some(holds_back),
        )
        .plain::<Vec<Recovery>>(
            "/recently-active-instance-recovery/{host}/{port}",
            "Recoveries after failures of a server that hold back the next",
            get(of_server),
        )
        .plain::<Vec<Blocked>>("/blocked-recoveries", held_back, get(|world| blocked(world, None)))
        .plain::<Vec<Blocked>>(
            "/blocked-recoveries/cluster/{hint}",
            held_back,
            get(|world, Path(hint): Path<String>| blocked(world, Some(hint))),
        )
        .wrapped::<Value>("/automated-recovery-filters", "Clusters for which Baton acts by itself", get(filters))
}

fn recoveries(cluster: &Cluster, which: impl Fn(&MysqlFailover) -> bool) -> Vec<Recovery> {
    cluster.records.iter().filter(|record| which(record)).map(|record| recovery::recovery(cluster, record)).collect()
}

/// Responds with one page of the recoveries of one cluster or of all clusters.
async fn audit(State(world): State<World>, asked: Parameters, hint: Option<String>, page: usize) -> Answer {
    let clusters = meant(&world, hint.as_deref()).await?;
    Ok(listed(&clusters, &asked, page, |_| true))
}

/// Responds with the recovery that matches `wanted`.
async fn one(
    State(world): State<World>,
    asked: Parameters,
    wanted: impl Fn(&MysqlFailover) -> bool + Send + Sync,
) -> Answer {
    let clusters = with_record(&world, &wanted).await?;
    Ok(listed(&clusters, &asked, 0, wanted))
}

/// Returns the clusters in which to search for the recovery that matches `wanted`.
async fn with_record(
    world: &World,
    wanted: impl Fn(&MysqlFailover) -> bool + Send + Sync,
) -> Result<Vec<Cluster>, Failure> {
    holding(world, |clusters| clusters.iter().flat_map(|cluster| cluster.records.iter()).any(&wanted)).await
}

/// Builds one page of recoveries, newest first.
fn listed(
    clusters: &[Cluster],
    Query(asked): &Parameters,
    page: usize,
    wanted: impl Fn(&MysqlFailover) -> bool,
) -> Response {
    let records = clusters.iter().flat_map(|cluster| cluster.records.iter().map(move |record| (cluster, record)));
    let open = asked.get("unacknowledged").is_some_and(|value| value == "true");
    let wanted = |(_, record): &(&Cluster, &MysqlFailover)| wanted(record) && !(open && record.acknowledged());
    let mut records: Vec<_> = records.filter(wanted).collect();
    records.sort_by_key(|(_, record)| std::cmp::Reverse(recovery::id(record)));
    let page = records.into_iter().skip(page.saturating_mul(PAGE)).take(PAGE);
    let recoveries = page.map(|(cluster, record)| recovery::recovery(cluster, record));
    Json(recoveries.collect::<Vec<_>>()).into_response()
}

async fn steps(State(world): State<World>, Path(uid): Path<String>) -> Answer {
    let wanted = |record: &MysqlFailover| recovery::uid(record) == uid;
    let clusters = with_record(&world, wanted).await?;
    let record = clusters.iter().flat_map(|cluster| cluster.records.iter()).find(|record| wanted(record));
    Ok(Json(record.map(recovery::steps).unwrap_or_default()).into_response())
}

async fn of_server(State(world): State<World>, Path(server): Path<(String, String)>) -> Answer {
    let clusters = world.all().await;
    let (cluster, addr) = names::server(&world, &clusters, &server).await?;
    let lost = addr.to_string();
    let about = |record: &MysqlFailover| recovery::lost(record).is_some_and(|server| server == lost);
    Ok(Json(recoveries(cluster, |record| about(record) && holds_back(cluster, record))).into_response())
}

/// Checks whether a recovery is still in its cooldown, which blocks the next recovery of the same kind.
fn holds_back(cluster: &Cluster, record: &MysqlFailover) -> bool {
    let (history, block_ms) = (&cluster.picture.history, cluster.picture.policy.failover.block_ms);
    let name = recovery::uid(record);
    throttle::blocking(&history.past, block_ms).any(|past| past.name == name)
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
    /// `by` is the name of the recovery whose cooldown blocks this one.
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

async fn blocked(State(world): State<World>, hint: Option<String>) -> Answer {
    let clusters = meant(&world, hint.as_deref()).await?;
    let blocked = clusters.iter().flat_map(|cluster| held_back(cluster).into_iter().chain(left_below(cluster)));
    Ok(Json(blocked.collect::<Vec<_>>()).into_response())
}

/// Returns the primary's failure if the cooldown of an earlier failover blocks its failover.
fn held_back(cluster: &Cluster) -> Option<Blocked> {
    let Picture { policy, history, view, .. } = &*cluster.picture;
    let view = view.as_ref().filter(|view| Reason::Blocked.is(view.readiness.reason))?;
    let failure = view.held_back.as_ref()?;
    let newest = throttle::blocking(&history.past, policy.failover.block_ms).min_by_key(|past| past.age_ms)?;
    Some(Blocked::new(cluster, &failure.server, &failure.code, &newest.name))
}

/// Returns the failed intermediate primaries whose replicas are not being relocated because of the cooldown of a recent
/// relocation.
fn left_below(cluster: &Cluster) -> Vec<Blocked> {
    let Picture { snapshot, policy, history, .. } = &*cluster.picture;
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
        hold::held(&history.relocations, block_ms, lost, &movable)?;
        let recent = history.relocations.iter().filter(|past| past.lost == *lost && past.counts(block_ms));
        let newest = recent.min_by_key(|past| past.age_ms)?;
        Some(Blocked::new(cluster, lost, analysis.code.name(), &newest.record))
    };
    let analyses = analyse_topology(snapshot, policy, cluster.picture.topology());
    analyses.iter().filter(|analysis| relocation::called_for(snapshot, analysis)).filter_map(blocked).collect()
}

/// Responds with the clusters that have automatic recovery enabled.
async fn filters(State(world): State<World>) -> Answer {
    let clusters = world.complete().await?;
    let acts = |mode: fn(&Cluster) -> Mode| {
        let chosen =
            clusters.iter().filter(|cluster| !cluster.picture.policy.paused && mode(cluster) == Mode::Automatic);
        chosen.map(Cluster::alias).collect::<Vec<_>>()
    };
    let told = serde_json::json!({
        "RecoverMasterClusterFilters": acts(|cluster| cluster.picture.policy.failover.mode),
        "RecoverIntermediateMasterClusterFilters": acts(|cluster| cluster.picture.policy.failover.intermediate),
        "RecoveryIgnoreHostnameFilters": [],
    });
    Ok(done("Automated recovery configuration details", told))
}
