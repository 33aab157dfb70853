//! The confirmation dialog of an action, which shows what the action would do and whether its checks pass.

use std::time::Duration;

use askama::Template;
use baton_api::v1alpha1::{
    MysqlClusterStatus, MysqlFailoverSpec, MysqlOperationSpec, mysql_cluster::ServerStatus,
    mysql_operation::OperationAction, mysql_switchover::CheckStatus,
};
use baton_client::{
    records::seen::stated,
    render::{
        cluster::{condition, verdict},
        operation::wanted,
        pods::PodNames,
    },
};
use baton_core::{
    diagnose::analysis::analyse,
    failover::request::{Answer, Request, answer},
    maintain::operation::{Next, first_step},
    model::id::ServerAddr,
};
use baton_engine::cluster_state::ClusterState;
use tokio::time::{Instant, sleep};

use super::{
    Shared,
    form::{ActionForm, PageAction},
    risk::{self, Effect},
    text::to_html,
};
use crate::ui::Cluster;

/// Check result for a cluster whose state this operator replica does not have.
const NOT_PROBED: &str = "this operator pod is not probing the cluster";
/// Maximum wait for new probe results before a check fails. The operator itself refuses a request sooner than this.
const PROBE_WAIT: Duration = Duration::from_secs(6);
/// Interval between reads of the cluster state while a check is undecided.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// Whether the dialog requires a reason, accepts an optional one, or has no such field.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reason {
    Required,
    Optional,
    /// The dialog has no reason field, because the reason would not be stored.
    Omitted,
}

/// The server that the dialog lets the user select.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Selection {
    None,
    /// The user selects the new primary.
    Primary,
    /// The user selects the new replication source.
    Source,
}

/// A server in a selection list.
pub(super) struct Choice<'a> {
    pub(super) server: &'a str,
    pub(super) chosen: bool,
}

/// Template for the confirmation dialog.
#[derive(Template)]
#[template(path = "plan.html")]
pub(super) struct Plan<'a> {
    pub(super) form: &'a ActionForm,
    pub(super) title: String,
    /// Sentences that explain what the action would do.
    pub(super) sentences: Vec<String>,
    pub(super) checks: Vec<CheckStatus>,
    pub(super) selection: Selection,
    pub(super) choices: Vec<Choice<'a>>,
    pub(super) reason: Reason,
    pub(super) minutes: bool,
    pub(super) button: &'static str,
    /// Whether the button is styled as dangerous, for example because the action is irreversible.
    pub(super) dangerous: bool,
    pub(super) pods: PodNames,
}

impl<'a> Plan<'a> {
    pub(super) fn new(form: &'a ActionForm, title: String, sentences: &[String], button: &'static str) -> Self {
        Self {
            form,
            title,
            sentences: sentences.to_vec(),
            checks: Vec::new(),
            selection: Selection::None,
            choices: Vec::new(),
            reason: Reason::Optional,
            minutes: false,
            button,
            dangerous: false,
            pods: PodNames::default(),
        }
    }

    fn html(&self, sentence: &str) -> String {
        to_html(&self.pods.in_text(sentence))
    }

    fn possible(&self) -> bool {
        match self.form.act {
            // Always allow a forced failover. It is an emergency action, and the leader may know more than this
            // operator replica.
            PageAction::Failover => true,
            PageAction::Move if self.form.source.is_empty() => false,
            _ => self.checks.iter().all(|check| check.passed),
        }
    }

    fn requires_reason(&self) -> bool {
        self.reason == Reason::Required
    }

    fn has_reason_field(&self) -> bool {
        self.reason != Reason::Omitted
    }
}

/// Returns all servers except `without`, for the dialog's selection list.
pub(super) fn choices<'a>(status: &'a MysqlClusterStatus, without: Option<&str>, chosen: &str) -> Vec<Choice<'a>> {
    let others = status.servers.iter().filter(|server| Some(server.address.as_str()) != without);
    let choice = |server: &'a ServerStatus| Choice {
        server: &server.address,
        chosen: server.address.eq_ignore_ascii_case(chosen),
    };
    others.map(choice).collect()
}

/// Describes what a forced failover would do in the cluster's current state.
pub(super) fn forced(cluster: &Cluster, primary: &str, to: &str) -> Vec<String> {
    let writable = condition(&cluster.object, "Writable").is_some_and(|found| found.status == "True");
    let state = match writable {
        true => format!("{primary} is writable. Prefer a switchover, which loses no data and rolls back on failure."),
        false => format!("{primary} is not writable."),
    };
    let to = if to.is_empty() { "the best candidate" } else { to };
    let plan = format!("Baton would fence {primary}, promote {to}, and point clients and replicas to the new primary.");
    let ready = verdict(&cluster.object).map(|verdict| format!("{} {}", verdict.would, verdict.reasons.join("; ")));
    [Some(state), Some(plan), ready].into_iter().flatten().collect()
}

/// Describes what the action puts at risk, beyond its own description.
pub(super) fn risks(cluster: &Cluster, form: &ActionForm) -> Vec<String> {
    let Some((state, server)) = cluster.picture.as_ref().zip(form.server.parse::<ServerAddr>().ok()) else {
        return Vec::new();
    };
    let effect = match form.act {
        PageAction::Maintain => Effect::Maintenance,
        PageAction::Move if !form.source.is_empty() && form.source != form.primary => Effect::Moved,
        PageAction::Operate(offer) => match offer.action {
            OperationAction::StopReplica | OperationAction::Detach => Effect::Stopped,
            OperationAction::Regroup => Effect::Regrouped,
            _ => return Vec::new(),
        },
        _ => return Vec::new(),
    };
    risk::risks(state, &server, effect)
}

/// Returns the refusal of an action whose plan showed another primary. The operator checks that again for the actions
/// that create a resource.
pub(super) fn outdated(cluster: &Cluster, form: &ActionForm) -> Option<String> {
    let is_for_any_primary = matches!(form.act, PageAction::Pause | PageAction::Resume | PageAction::Acknowledge);
    let expected = form.expected().filter(|_| !is_for_any_primary)?;
    let primary = cluster.object.status.as_ref().and_then(|status| status.primary.as_ref()?.parse().ok());
    let last = cluster.picture.as_ref().and_then(|state| state.history.last.as_ref());
    stated(&expected).map_or_else(Some, |seen| seen.outdated(primary.as_ref(), last))
}

/// Builds a check result. `objection` is the reason why the check failed, and `fine` is the detail to show if it
/// passed.
pub(super) fn check(name: &str, objection: Option<String>, fine: &str) -> CheckStatus {
    let passed = objection.is_none();
    CheckStatus { name: name.to_owned(), passed, detail: objection.unwrap_or_else(|| fine.to_owned()) }
}

/// Returns the reason why the operator cannot start a failover or operation now, as far as this operator replica knows.
fn busy(shared: &Shared, ClusterState { history, view, .. }: &ClusterState) -> Option<&'static str> {
    let recovers = history.unfinished.is_some() || view.as_ref().is_some_and(|view| view.recovering.is_some());
    match shared.clusters.node().leader {
        None => Some("the operator has no leader, so no action can start"),
        Some(_) => recovers.then_some("another failover or switchover is in progress"),
    }
}

/// The operator's predicted response to a failover or operation request, with a description of the action or the reason
/// against it.
enum Reply {
    Yes(String),
    No(String),
    /// The current probe results do not allow the action, but later ones might.
    NotYet(String),
}

/// Predicts whether the operator would accept a failover or operation request. Like the operator, it waits a few
/// seconds for new probe results before it reports a refusal.
async fn predict(
    shared: &Shared,
    cluster: &Cluster,
    what: &str,
    evaluate: impl Fn(&ClusterState, Duration) -> Reply + Send,
) -> CheckStatus {
    let objection = |reason: String| check(what, Some(reason), "");
    let Some(mut picture) = cluster.picture.clone() else { return objection(NOT_PROBED.to_owned()) };
    let began = Instant::now();
    loop {
        if let Some(reason) = busy(shared, &picture) {
            return objection(reason.to_owned());
        }
        let open = began.elapsed();
        let reply = evaluate(&picture, open);
        match reply {
            Reply::Yes(done) => return check(what, None, &done),
            Reply::NotYet(_) if open < PROBE_WAIT => sleep(POLL_INTERVAL).await,
            Reply::No(reason) | Reply::NotYet(reason) => return objection(reason),
        }
        let seen = shared.source.one(cluster.key.clone()).await;
        picture = seen.and_then(|cluster| cluster.picture).unwrap_or(picture);
    }
}

/// Checks whether the operator would start this failover.
pub(super) async fn check_failover(shared: &Shared, cluster: &Cluster, spec: &MysqlFailoverSpec) -> CheckStatus {
    let read = |text: &Option<String>| text.as_deref().map(str::parse::<ServerAddr>).transpose();
    let (server, candidate) = match (read(&spec.cause.server), read(&spec.candidate)) {
        (Ok(server), Ok(candidate)) => (server, candidate),
        (Err(error), _) | (_, Err(error)) => return check("failover", Some(error.to_string()), ""),
    };
    let request = Request { server, candidate, ..Request::default() };
    let evaluate = |ClusterState { snapshot, policy, .. }: &ClusterState, open: Duration| {
        let open_ms = u64::try_from(open.as_millis()).unwrap_or(u64::MAX);
        match answer(&request, open_ms, snapshot, policy, &analyse(snapshot, policy)) {
            Answer::Refuse(reason) => Reply::No(reason),
            Answer::Wait => Reply::NotYet("not all servers have been probed yet".to_owned()),
            _ => Reply::Yes("ready to start".to_owned()),
        }
    };
    predict(shared, cluster, "failover", evaluate).await
}

/// Checks whether the operator would start this operation, and reports its first steps.
pub(super) async fn check_operation(shared: &Shared, cluster: &Cluster, spec: &MysqlOperationSpec) -> CheckStatus {
    let (server, task) = match wanted(spec) {
        Ok(wanted) => wanted,
        Err(reason) => return check("operation", Some(reason), ""),
    };
    let evaluate = |picture: &ClusterState, _| {
        let last = picture.history.last.as_ref();
        match first_step(&server, task.clone(), &picture.snapshot, &picture.policy, last) {
            Next::Do(due) => {
                let first = due.iter().map(|step| format!("{} on {}", step.action.name(), step.server));
                let first = first.collect::<Vec<_>>().join(", ");
                let first = if first.is_empty() { first } else { format!(", beginning with {first}") };
                Reply::Yes(format!("ready to start{first}"))
            }
            Next::Done(_) => Reply::Yes("the server is already in the requested state".to_owned()),
            Next::Wait(reason) => Reply::NotYet(reason),
            Next::Never(reason) => Reply::No(reason),
        }
    };
    predict(shared, cluster, "operation", evaluate).await
}
