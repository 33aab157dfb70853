//! Actions on the web page. Each has two HTTP requests: one shows the plan and one executes it. An action creates the
//! same resource or patch as `kubectl baton`, so the operator checks, executes and records it like any other.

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
use baton_api::v1alpha1::{
    Expected, MysqlClusterStatus, MysqlFailoverSpec, MysqlOperationSpec, MysqlRegistrationSpec, MysqlSwitchoverSpec,
    mysql_failover::{FORCED, FailoverCause, LostRole},
    mysql_operation::OperationAction,
    mysql_switchover::MAX_WRITE_BLOCK,
};
use baton_client::{
    records,
    render::{gitops, record},
};
use baton_core::model::id::ClusterKey;
use jiff::{SignedDuration, Timestamp};
use tokio::time::timeout;

use super::{
    Change, MaintenanceRequest, Shared,
    cluster::restrictions,
    form::{ActionForm, PageAction},
    plan::{Plan, Reason, Selection, check, check_failover, check_operation, choices, forced, outdated, risks},
};
use crate::{
    access::caller::{self, Caller},
    orchestrator::operations::ActionRequest,
    ui::Cluster,
};

/// Maximum size of a request body, in bytes.
const BODY_LEN_MAX: usize = 4096;
/// Timeout for receiving a request body.
const BODY_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum length of the requester text, in characters. This is the limit of a maintenance's `owner` field.
const REQUESTER_LEN_MAX: usize = 128;
/// Maximum maintenance duration that the page accepts, in minutes (four weeks).
const MINUTES_MAX: i64 = 40_320;

/// Timeout for the checks of a switchover.
const CHECK_TIMEOUT: Duration = Duration::from_secs(20);
/// Success message for an action that only updates an existing resource.
const SAVED: &str = "The change is saved and takes effect as soon as the operator observes it.";

pub(super) fn routes() -> Router<Shared> {
    Router::new()
        .route("/web/clusters/{namespace}/{name}/plan", post(plan))
        .route("/web/clusters/{namespace}/{name}/do", post(act))
        .route("/web/operator/plan", post(plan_all))
        .route("/web/operator/do", post(act_all))
        .layer(middleware::from_fn(read_body))
}

/// Reads the whole request body, with a size limit and a timeout, so that a client cannot stall a handler by
/// withholding part of the body.
async fn read_body(request: Request, next: Next) -> Response {
    let (parts, body) = request.into_parts();
    match timeout(BODY_TIMEOUT, to_bytes(body, BODY_LEN_MAX)).await {
        Ok(Ok(body)) => next.run(Request::from_parts(parts, body.into())).await,
        Ok(Err(_)) => {
            (StatusCode::PAYLOAD_TOO_LARGE, format!("the request body exceeds the limit of {BODY_LEN_MAX} bytes"))
                .into_response()
        }
        Err(_) => (StatusCode::REQUEST_TIMEOUT, "timed out reading the request body").into_response(),
    }
}

/// Returns the requester text to record in resources: the user and address. Without authentication the address is
/// omitted, because only local clients can connect.
fn requester() -> String {
    let Some(Caller { name: Some(user), from, .. }) = caller::current() else { return "web page".to_owned() };
    let place = format!(" at {from} on the web page");
    // Truncate a long user name, so that it cannot make the request fail validation.
    let room = REQUESTER_LEN_MAX.saturating_sub(place.chars().count());
    format!("{user:.room$}{place}")
}

/// Template for the result of an action.
#[derive(Template)]
#[template(path = "result.html")]
struct Outcome {
    done: bool,
    what: String,
}

fn respond(template: &impl Template) -> Response {
    match template.render() {
        Ok(text) => Html(text).into_response(),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, error.to_string()).into_response(),
    }
}

async fn plan(
    State(shared): State<Shared>,
    Path((namespace, name)): Path<(String, String)>,
    Json(form): Json<ActionForm>,
) -> Response {
    let key = ClusterKey { namespace, name };
    match shared.source.one(key).await {
        Some(cluster) => {
            let form = form.expecting(Expected::of(&cluster.object));
            let mut plan = Plan { pods: cluster.pod_names(), ..planned(&shared, &cluster, &form).await };
            plan.sentences.extend(risks(&cluster, &form));
            let hint = form.act.field().and_then(|field| gitops::hint(&cluster.object, field));
            plan.sentences.extend(hint);
            respond(&plan)
        }
        None => respond(&Outcome { done: false, what: "cluster not found".to_owned() }),
    }
}

async fn planned<'a>(shared: &Shared, cluster: &'a Cluster, form: &'a ActionForm) -> Plan<'a> {
    let (name, server) = (&cluster.key.name, &form.server);
    let label = cluster.pod_names().label(server);
    let plan = |title: String, sentences: &[String], button| Plan::new(form, title, sentences, button);
    match form.act {
        PageAction::Switchover => switchover(shared, cluster, form).await,
        PageAction::Failover => {
            let status = cluster.object.status.as_ref();
            let primary = status.and_then(|status| status.primary.as_deref());
            let mut sentences = forced(cluster, primary.unwrap_or("the primary"), server);
            let checks = vec![check_failover(shared, cluster, &failover(cluster, form)).await];
            if checks.iter().any(|check| !check.passed) {
                let anyway =
                    "You can submit despite the failed check. The leading operator pod makes the final decision.";
                sentences.push(anyway.to_owned());
            }
            let forced = plan(format!("Force a failover of {name}"), &sentences, "Force the failover");
            Plan { reason: Reason::Required, dangerous: true, checks, ..forced }
        }
        PageAction::Move => {
            let sentences = [format!(
                "{server} is repointed to another source in the cluster, using GTIDs. The primary does not change."
            )];
            let choices = cluster.object.status.as_ref().map(|status| choices(status, Some(server), &form.source));
            let checks = match form.source.as_str() {
                "" => Vec::new(),
                _ => vec![check_operation(shared, cluster, &operation(cluster, form, OperationAction::Relocate)).await],
            };
            let moved = plan(format!("Change the replication source of {label}"), &sentences, "Change source");
            Plan { selection: Selection::Source, choices: choices.unwrap_or_default(), checks, ..moved }
        }
        PageAction::Maintain => {
            let sentences = [format!(
                "During maintenance, Baton does not promote {server}, and does not replace it automatically if it fails."
            )];
            let dialog = plan(format!("Maintenance of {label}"), &sentences, "Start maintenance");
            Plan { reason: Reason::Required, minutes: true, ..dialog }
        }
        PageAction::Serve => {
            let sentences = [format!("Baton can again promote {server}, and replace it if it fails.")];
            plan(format!("End the maintenance of {label}"), &sentences, "End maintenance")
        }
        PageAction::Pause => {
            let sentences =
                ["Baton keeps monitoring but takes no automatic action, even if the primary fails.".to_owned()];
            Plan { dangerous: true, ..plan(format!("Pause {name}"), &sentences, "Pause") }
        }
        PageAction::Resume => {
            let left = restrictions(cluster, false, Timestamp::now());
            let acts = if left.is_empty() {
                "Automatic actions are enabled again."
            } else {
                "Remaining restrictions on automatic failover:"
            };
            let sentences: Vec<_> = [acts.to_owned()].into_iter().chain(left.into_iter().map(|one| one.text)).collect();
            plan(format!("Resume {name}"), &sentences, "Resume")
        }
        PageAction::Acknowledge => {
            let sentences =
                ["This ends the failover's cooldown. If its cause remains, another failover can follow at once."
                    .to_owned()];
            plan(format!("Acknowledge {}", form.record), &sentences, "Acknowledge")
        }
        PageAction::Operate(offer) => {
            let checks = vec![check_operation(shared, cluster, &operation(cluster, form, offer.action)).await];
            let operation = plan(format!("{}: {label}", offer.button), &[offer.description.to_owned()], offer.button);
            Plan { dangerous: offer.dangerous, checks, ..operation }
        }
    }
}

/// Builds the plan of a switchover, with the results of the leader's dry-run checks.
async fn switchover<'a>(shared: &Shared, cluster: &'a Cluster, form: &'a ActionForm) -> Plan<'a> {
    let title = format!("Switch over {}", cluster.key.name);
    let checked = timeout(CHECK_TIMEOUT, shared.source.check(&cluster.key, switchover_spec(cluster, form, true))).await;
    let late = |_| {
        Err(format!(
            "no result within {} s; check on the Operator page that there is a leader",
            CHECK_TIMEOUT.as_secs()
        ))
    };
    let (sentences, checks) = match checked.unwrap_or_else(late) {
        Ok(checked) => {
            (record::switchover_result(&checked), checked.status.map(|status| status.checks).unwrap_or_default())
        }
        Err(reason) => ("The switchover checks could not be run.".to_owned(), vec![check("checks", Some(reason), "")]),
    };
    let block = MAX_WRITE_BLOCK.as_ms() / 1000;
    let taken_back = format!(
        "Writes pause, and open transactions are rolled back unless they use the proxy. If the new primary has not caught \
         up after {block} s, the old one becomes writable again. A slow API server or promotion can prolong the pause."
    );
    let primary = cluster.object.status.as_ref().and_then(|status| status.primary.as_deref());
    let choices = cluster.object.status.as_ref().map(|status| choices(status, primary, &form.server));
    let plan = Plan::new(form, title, &[sentences, taken_back], "Switch over");
    Plan { selection: Selection::Primary, choices: choices.unwrap_or_default(), checks, ..plan }
}

/// Trims a form value, and returns `None` if it is empty.
fn non_empty(text: &str) -> Option<String> {
    Some(text.trim().to_owned()).filter(|text| !text.is_empty())
}

fn switchover_spec(cluster: &Cluster, form: &ActionForm, dry_run: bool) -> MysqlSwitchoverSpec {
    MysqlSwitchoverSpec {
        cluster_name: cluster.key.name.clone(),
        to: non_empty(&form.server),
        dry_run,
        max_write_block: MAX_WRITE_BLOCK,
        not_before: None,
        deadline: None,
        reason: non_empty(&form.reason),
        requested_by: Some(requester()),
        expected: form.expected(),
    }
}

async fn act(
    State(shared): State<Shared>,
    Path((namespace, name)): Path<(String, String)>,
    Json(form): Json<ActionForm>,
) -> Response {
    let Some(cluster) = shared.source.one(ClusterKey { namespace, name }).await else {
        return respond(&Outcome { done: false, what: "cluster not found".to_owned() });
    };
    let done = execute(&shared, &cluster, &form).await;
    respond(&Outcome { done: done.is_ok(), what: cluster.pod_names().in_text(done.unwrap_or_else(|reason| reason)) })
}

/// Executes an action and returns a message that describes the result or the failure.
async fn execute(shared: &Shared, cluster: &Cluster, form: &ActionForm) -> Result<String, String> {
    if let Some(refusal) = outdated(cluster, form) {
        return Err(refusal);
    }
    let change = match form.act {
        PageAction::Switchover | PageAction::Failover | PageAction::Move | PageAction::Operate(_) => {
            let outcome = shared.source.ask(&cluster.key, request_of(cluster, form)).await?;
            let operated = || match form.act {
                PageAction::Operate(offer) => format!("{}: {}", offer.button, form.server),
                _ => format!("{} replicates from {}", form.server, form.source),
            };
            return Ok(outcome.as_ref().map_or_else(operated, record::result));
        }
        PageAction::Maintain => Change::Maintain { server: form.server.clone(), rest: Some(maintenance_window(form)?) },
        PageAction::Serve => Change::Maintain { server: form.server.clone(), rest: None },
        PageAction::Pause | PageAction::Resume => {
            let reason = non_empty(&form.reason);
            Change::Pause { paused: form.act == PageAction::Pause, by: requester(), reason }
        }
        PageAction::Acknowledge => {
            let comment = non_empty(&form.reason);
            let stored = records::find(cluster.records.iter(), &form.record).and_then(|it| it.metadata.name.clone());
            Change::Acknowledge { record: stored.unwrap_or_else(|| form.record.clone()), by: requester(), comment }
        }
    };
    let known = |status: &MysqlClusterStatus| status.servers.iter().any(|server| server.address == form.server);
    // Reject an unknown server. A misspelled name would otherwise be accepted and protect no server.
    if form.act == PageAction::Maintain && !cluster.object.status.as_ref().is_some_and(known) {
        return Err(format!("{} is not a server of {}", form.server, cluster.key.name));
    }
    // End the server's registered downtime and maintenance first, so that neither still applies once the
    // `spec.maintenance` entry is removed.
    if form.act == PageAction::Serve {
        let servers = vec![form.server.clone()];
        let end = move |registered: &mut MysqlRegistrationSpec| {
            registered.end_rests(&servers);
            Ok(())
        };
        shared.clusters.register(&cluster.key, Box::new(end)).await?;
    }
    shared.source.change(&cluster.key, change).await?;
    Ok(SAVED.to_owned())
}

/// Responds with the plan for pausing or resuming all clusters.
async fn plan_all(Json(form): Json<ActionForm>) -> Response {
    let plan = |title: &str, sentences: &str, button| {
        let plan = Plan::new(&form, title.to_owned(), &[sentences.to_owned()], button);
        Plan { reason: Reason::Omitted, dangerous: form.act == PageAction::Pause, ..plan }
    };
    match form.act {
        PageAction::Pause => {
            let sentences =
                "Baton keeps monitoring but takes no automatic action in any cluster, even if a primary fails.";
            respond(&plan("Pause all clusters", sentences, "Pause all"))
        }
        PageAction::Resume => {
            let sentences = "Automatic actions are enabled again, except in clusters that are paused individually.";
            respond(&plan("Resume all clusters", sentences, "Resume all"))
        }
        _ => respond(&unsupported_for_all()),
    }
}

async fn act_all(State(shared): State<Shared>, Json(form): Json<ActionForm>) -> Response {
    if !matches!(form.act, PageAction::Pause | PageAction::Resume) {
        return respond(&unsupported_for_all());
    }
    let done = shared.clusters.let_act(form.act == PageAction::Resume).await;
    respond(&Outcome { done: done.is_ok(), what: done.err().unwrap_or_else(|| SAVED.to_owned()) })
}

fn unsupported_for_all() -> Outcome {
    Outcome { done: false, what: "only pause and resume can be applied to all clusters".to_owned() }
}

fn failover(cluster: &Cluster, form: &ActionForm) -> MysqlFailoverSpec {
    let reason = non_empty(&form.reason).map(|reason| record::reason(&reason, &requester()));
    MysqlFailoverSpec {
        cluster_name: cluster.key.name.clone(),
        cause: FailoverCause { analysis: FORCED.to_owned(), server: None, reason },
        role: LostRole::Primary,
        candidate: non_empty(&form.server),
        skip_hooks: false,
        gone_servers: Vec::new(),
        expected: form.expected(),
    }
}

fn request_of(cluster: &Cluster, form: &ActionForm) -> ActionRequest {
    match form.act {
        PageAction::Failover => ActionRequest::Failover(Box::new(failover(cluster, form))),
        PageAction::Move => ActionRequest::Operation(Box::new(operation(cluster, form, OperationAction::Relocate))),
        PageAction::Operate(offer) => ActionRequest::Operation(Box::new(operation(cluster, form, offer.action))),
        _ => ActionRequest::Switchover(Box::new(switchover_spec(cluster, form, false))),
    }
}

fn operation(cluster: &Cluster, form: &ActionForm, action: OperationAction) -> MysqlOperationSpec {
    MysqlOperationSpec {
        cluster_name: cluster.key.name.clone(),
        action,
        server: form.server.clone(),
        source: non_empty(&form.source),
        binary_log: None,
        delay: None,
        reason: non_empty(&form.reason),
        requested_by: Some(requester()),
        expected: form.expected(),
    }
}

fn maintenance_window(form: &ActionForm) -> Result<MaintenanceRequest, String> {
    let minutes = form.minutes.parse().ok().filter(|minutes| (1..=MINUTES_MAX).contains(minutes));
    let minutes = minutes.ok_or_else(|| format!("the duration must be from 1 to {MINUTES_MAX} minutes"))?;
    let reason = non_empty(&form.reason).ok_or("a reason is required for maintenance")?;
    let until = Timestamp::now().checked_add(SignedDuration::from_mins(minutes)).unwrap_or(Timestamp::MAX);
    Ok(MaintenanceRequest { until, reason, by: requester() })
}
