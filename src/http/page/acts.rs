//! Actions on the web page. Each has two requests: one shows the plan and one executes it. An action creates the same
//! resource or patch as `kubectl baton`, so the operator checks, executes and records it like any other.

use std::time::Duration;

use askama::Template;
use axum::{
    Json, Router,
    body::to_bytes,
    extract::{Path, Request, State},
    http::StatusCode,
    middleware::{self, Next},
    response::{Html, IntoResponse, Response},
    routing::post,
};
use jiff::{SignedDuration, Timestamp};
use tokio::time::timeout;

use super::{
    Change, Cluster, Rest, World,
    asked::{Act, Asked},
    cluster::holds,
    plan::{Plan, Reason, Selection, begins, check, choices, forced, operates},
};
use crate::{
    api::{
        MysqlClusterStatus, MysqlFailoverSpec, MysqlOperationSpec, MysqlRegistrationSpec, MysqlSwitchoverSpec,
        mysql_failover::{FORCED, FailoverCause, LostRole},
        mysql_operation::OperationAction,
        mysql_switchover::MAX_WRITE_BLOCK,
    },
    core::id::ClusterKey,
    http::{
        access::caller::{self, Caller},
        orchestrator::acts::Wish,
    },
    words::{gitops, record},
};

/// Maximum size of a request body, in bytes.
const ASKED_LEN_MAX: usize = 4096;
/// Timeout for receiving a request body.
const ARRIVAL: Duration = Duration::from_secs(10);
/// Maximum length of the requester text, in characters. This is the limit of a maintenance's `owner` field.
const WHO_LEN_MAX: usize = 128;
/// Maximum maintenance duration that the page accepts, in minutes (four weeks).
const MINUTES_MAX: i64 = 40_320;

/// Timeout for the checks of a switchover.
const PATIENCE: Duration = Duration::from_secs(20);
/// Success message for an action that only updates an existing resource.
const WRITTEN: &str = "it is written down; the operator acts by it from now on";

pub(super) fn routes() -> Router<World> {
    Router::new()
        .route("/web/clusters/{namespace}/{name}/plan", post(plan))
        .route("/web/clusters/{namespace}/{name}/do", post(act))
        .route("/web/operator/plan", post(plan_all))
        .route("/web/operator/do", post(act_all))
        .layer(middleware::from_fn(arrive))
}

/// Reads the whole request body, with a size limit and a timeout, so that a client cannot stall a handler by
/// withholding part of the body.
async fn arrive(request: Request, next: Next) -> Response {
    let (parts, body) = request.into_parts();
    match timeout(ARRIVAL, to_bytes(body, ASKED_LEN_MAX)).await {
        Ok(Ok(body)) => next.run(Request::from_parts(parts, body.into())).await,
        Ok(Err(_)) => {
            (StatusCode::PAYLOAD_TOO_LARGE, format!("the request is too long: the limit is {ASKED_LEN_MAX} bytes"))
                .into_response()
        }
        Err(_) => (StatusCode::REQUEST_TIMEOUT, "the request did not arrive").into_response(),
    }
}

/// Returns the requester text to record in resources: the user and address. Without authentication the address is
/// omitted, because only local clients can connect.
fn by() -> String {
    let Some(Caller { name: Some(user), from, .. }) = caller::current() else { return "web page".to_owned() };
    let place = format!(" at {from} on the web page");
    // Truncate a long user name, so that it cannot make the request fail validation.
    let room = WHO_LEN_MAX.saturating_sub(place.chars().count());
    format!("{user:.room$}{place}")
}

/// Template for the result of an action.
#[derive(Template)]
#[template(path = "result.html")]
struct Outcome {
    done: bool,
    what: String,
}

fn answer(template: &impl Template) -> Response {
    match template.render() {
        Ok(text) => Html(text).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}

async fn plan(
    State(world): State<World>,
    Path((namespace, name)): Path<(String, String)>,
    Json(asked): Json<Asked>,
) -> Response {
    let key = ClusterKey { namespace, name };
    match world.source.one(key).await {
        Some(cluster) => {
            let mut plan = Plan { pods: cluster.pod_names(), ..planned(&world, &cluster, &asked).await };
            let hint = asked.act.field().and_then(|field| gitops::hint(&cluster.object, field));
            plan.says.extend(hint);
            answer(&plan)
        }
        None => answer(&Outcome { done: false, what: "there is no such cluster".to_owned() }),
    }
}

async fn planned<'a>(world: &World, cluster: &'a Cluster, asked: &'a Asked) -> Plan<'a> {
    let (name, server) = (&cluster.key.name, &asked.server);
    let label = cluster.pod_names().label(server);
    let plan = |title: String, says: &[String], button| Plan::new(asked, title, says, button);
    match asked.act {
        Act::Switchover => switchover(world, cluster, asked).await,
        Act::Failover => {
            let status = cluster.object.status.as_ref();
            let primary = status.and_then(|status| status.primary.as_deref());
            let mut says = forced(cluster, primary.unwrap_or("the primary"), server);
            let checks = vec![begins(world, cluster, &failover(cluster, asked)).await];
            if checks.iter().any(|check| !check.passed) {
                let anyway = "You can go on although the check fails: the replica of the operator that leads decides.";
                says.push(anyway.to_owned());
            }
            let forced = plan(format!("Force a failover of {name}"), &says, "Force the failover");
            Plan { reason: Reason::Needed, grave: true, checks, ..forced }
        }
        Act::Move => {
            let says = ["It replicates from another server of the cluster, by GTID; the primary stays.".to_owned()];
            let choices = cluster.object.status.as_ref().map(|status| choices(status, Some(server), &asked.source));
            let checks = match asked.source.as_str() {
                "" => Vec::new(),
                _ => vec![operates(world, cluster, &operation(cluster, asked, OperationAction::Relocate)).await],
            };
            let moved = plan(format!("Move {label}"), &says, "Move it");
            Plan { selection: Selection::Source, choices: choices.unwrap_or_default(), checks, ..moved }
        }
        Act::Maintain => {
            let says = [format!("{server} is neither replaced nor promoted meanwhile, whatever happens to it.")];
            let rests = plan(format!("Maintenance of {label}"), &says, "Begin maintenance");
            Plan { reason: Reason::Needed, minutes: true, ..rests }
        }
        Act::Serve => {
            let says = ["Baton replaces it and promotes it again where that is called for.".to_owned()];
            plan(format!("End the maintenance of {label}"), &says, "End maintenance")
        }
        Act::Pause => {
            let says = ["Baton looks on and does nothing by itself, also when the primary dies.".to_owned()];
            Plan { grave: true, ..plan(format!("Pause {name}"), &says, "Pause") }
        }
        Act::Resume => {
            let left = holds(cluster, false, Timestamp::now());
            let acts = if left.is_empty() { "Baton acts again." } else { "This still holds Baton back:" };
            let says: Vec<_> = [acts.to_owned()].into_iter().chain(left.into_iter().map(|one| one.text)).collect();
            plan(format!("Resume {name}"), &says, "Resume")
        }
        Act::Acknowledge => {
            let says = ["It holds the next automatic failover back no longer.".to_owned()];
            plan(format!("Acknowledge {}", asked.record), &says, "Acknowledge")
        }
        Act::Operate(offer) => {
            let checks = vec![operates(world, cluster, &operation(cluster, asked, offer.action)).await];
            let operation = plan(format!("{}: {label}", offer.button), &[offer.says.to_owned()], offer.button);
            Plan { grave: offer.grave, checks, ..operation }
        }
    }
}

/// Builds the plan of a switchover, with the results of the leader's dry-run checks.
async fn switchover<'a>(world: &World, cluster: &'a Cluster, asked: &'a Asked) -> Plan<'a> {
    let title = format!("Switch {} over", cluster.key.name);
    let checked = timeout(PATIENCE, world.source.check(&cluster.key, handover(cluster, asked, true))).await;
    let late = |_| Err(format!("nobody has checked it within {} s: does an operator lead?", PATIENCE.as_secs()));
    let (says, checks) = match checked.unwrap_or_else(late) {
        Ok(checked) => (record::handover(&checked), checked.status.map(|status| status.checks).unwrap_or_default()),
        Err(reason) => ("whether it can be done is not known".to_owned(), vec![check("checks", Some(reason), "")]),
    };
    let block = MAX_WRITE_BLOCK.as_ms() / 1000;
    let taken_back = format!("If nobody can write for more than {block} s, it is taken back.");
    let primary = cluster.object.status.as_ref().and_then(|status| status.primary.as_deref());
    let choices = cluster.object.status.as_ref().map(|status| choices(status, primary, &asked.server));
    let plan = Plan::new(asked, title, &[says, taken_back], "Switch over");
    Plan { selection: Selection::Primary, choices: choices.unwrap_or_default(), checks, ..plan }
}

/// Trims a form value, and returns `None` if it is empty.
fn wished(text: &str) -> Option<String> {
    Some(text.trim().to_owned()).filter(|text| !text.is_empty())
}

fn handover(cluster: &Cluster, asked: &Asked, dry_run: bool) -> MysqlSwitchoverSpec {
    MysqlSwitchoverSpec {
        cluster_name: cluster.key.name.clone(),
        to: wished(&asked.server),
        dry_run,
        max_write_block: MAX_WRITE_BLOCK,
        not_before: None,
        deadline: None,
        reason: wished(&asked.reason),
        requested_by: Some(by()),
    }
}

async fn act(
    State(world): State<World>,
    Path((namespace, name)): Path<(String, String)>,
    Json(asked): Json<Asked>,
) -> Response {
    let Some(cluster) = world.source.one(ClusterKey { namespace, name }).await else {
        return answer(&Outcome { done: false, what: "there is no such cluster".to_owned() });
    };
    let done = done(&world, &cluster, &asked).await;
    answer(&Outcome { done: done.is_ok(), what: cluster.pod_names().in_text(done.unwrap_or_else(|reason| reason)) })
}

/// Executes an action and returns a message that describes the result or the failure.
async fn done(world: &World, cluster: &Cluster, asked: &Asked) -> Result<String, String> {
    let change = match asked.act {
        Act::Switchover | Act::Failover | Act::Move | Act::Operate(_) => {
            let told = world.source.ask(&cluster.key, wish(cluster, asked)).await?;
            let operated = || match asked.act {
                Act::Operate(offer) => format!("{}: {}", offer.button, asked.server),
                _ => format!("{} replicates from {}", asked.server, asked.source),
            };
            return Ok(told.as_ref().map_or_else(operated, record::result));
        }
        Act::Maintain => Change::Maintain { server: asked.server.clone(), rest: Some(rest(asked)?) },
        Act::Serve => Change::Maintain { server: asked.server.clone(), rest: None },
        Act::Pause | Act::Resume => {
            let reason = wished(&asked.reason);
            Change::Pause { paused: asked.act == Act::Pause, by: by(), reason }
        }
        Act::Acknowledge => {
            let comment = wished(&asked.reason);
            Change::Acknowledge { record: asked.record.clone(), by: by(), comment }
        }
    };
    let known = |status: &MysqlClusterStatus| status.servers.iter().any(|server| server.address == asked.server);
    // Reject an unknown server. A misspelled name would otherwise be accepted and protect no server.
    if asked.act == Act::Maintain && !cluster.object.status.as_ref().is_some_and(known) {
        return Err(format!("{} is no server of {}", asked.server, cluster.key.name));
    }
    // End the server's registered downtime and maintenance first, so that neither still applies once the
    // `spec.maintenance` entry is removed.
    if asked.act == Act::Serve {
        let servers = vec![asked.server.clone()];
        let end = move |registered: &mut MysqlRegistrationSpec| {
            registered.end_rests(&servers);
            Ok(())
        };
        world.clusters.register(&cluster.key, Box::new(end)).await?;
    }
    world.source.change(&cluster.key, change).await?;
    Ok(WRITTEN.to_owned())
}

/// Responds with the plan for pausing or resuming all clusters.
async fn plan_all(Json(asked): Json<Asked>) -> Response {
    let plan = |title: &str, says: &str, button| {
        let plan = Plan::new(&asked, title.to_owned(), &[says.to_owned()], button);
        Plan { reason: Reason::Unasked, grave: asked.act == Act::Pause, ..plan }
    };
    match asked.act {
        Act::Pause => {
            let says = "Baton looks on and does nothing by itself in any cluster, also when a primary dies.";
            answer(&plan("Pause all clusters", says, "Pause all"))
        }
        Act::Resume => {
            let says = "Baton acts again, but for clusters that are paused themselves.";
            answer(&plan("Resume all clusters", says, "Resume all"))
        }
        _ => answer(&not_of_all()),
    }
}

async fn act_all(State(world): State<World>, Json(asked): Json<Asked>) -> Response {
    if !matches!(asked.act, Act::Pause | Act::Resume) {
        return answer(&not_of_all());
    }
    let done = world.clusters.let_act(asked.act == Act::Resume).await;
    answer(&Outcome { done: done.is_ok(), what: done.err().unwrap_or_else(|| WRITTEN.to_owned()) })
}

fn not_of_all() -> Outcome {
    Outcome { done: false, what: "all clusters at once can only be paused and resumed".to_owned() }
}

fn failover(cluster: &Cluster, asked: &Asked) -> MysqlFailoverSpec {
    let reason = wished(&asked.reason).map(|reason| record::reason(&reason, &by()));
    MysqlFailoverSpec {
        cluster_name: cluster.key.name.clone(),
        cause: FailoverCause { analysis: FORCED.to_owned(), server: None, reason },
        role: LostRole::Primary,
        candidate: wished(&asked.server),
        skip_hooks: false,
        gone_servers: Vec::new(),
    }
}

fn wish(cluster: &Cluster, asked: &Asked) -> Wish {
    match asked.act {
        Act::Failover => Wish::Failover(Box::new(failover(cluster, asked))),
        Act::Move => Wish::Operation(Box::new(operation(cluster, asked, OperationAction::Relocate))),
        Act::Operate(offer) => Wish::Operation(Box::new(operation(cluster, asked, offer.action))),
        _ => Wish::Switchover(Box::new(handover(cluster, asked, false))),
    }
}

fn operation(cluster: &Cluster, asked: &Asked, action: OperationAction) -> MysqlOperationSpec {
    MysqlOperationSpec {
        cluster_name: cluster.key.name.clone(),
        action,
        server: asked.server.clone(),
        source: wished(&asked.source),
        binary_log: None,
        delay: None,
        reason: wished(&asked.reason),
        requested_by: Some(by()),
    }
}

fn rest(asked: &Asked) -> Result<Rest, String> {
    let minutes = asked.minutes.parse().ok().filter(|minutes| (1..=MINUTES_MAX).contains(minutes));
    let minutes = minutes.ok_or_else(|| format!("for how many minutes? 1 to {MINUTES_MAX}"))?;
    let reason = wished(&asked.reason).ok_or("maintenance needs a reason")?;
    let until = Timestamp::now().checked_add(SignedDuration::from_mins(minutes)).unwrap_or(Timestamp::MAX);
    Ok(Rest { until, reason, by: by() })
}
