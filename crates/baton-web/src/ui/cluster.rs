//! The page of one cluster: its problems, what would happen if the primary failed, its replication topology and its
//! history.

use askama::Template;
use baton_api::v1alpha1::{MysqlCluster, MysqlClusterStatus, MysqlOperation, mysql_cluster::ServerStatus};
use baton_client::render::{
    cluster::{self, Restriction, Verdict},
    health::{Health, Level},
    history::{self, Entry},
    instances::inactive,
    pods::PodNames,
    record, times, tree,
};
use baton_core::{failover::recovery::CandidateRecord, model::id::ServerAddr};
use jiff::Timestamp;

use super::{
    Page, PageData, Part, audit, backups, instances,
    operations::{Offer, offers},
    state::{Problem, State, Style, problems, running_recovery},
    text::{self, Numbers, to_html},
    topology,
};
use crate::ui::Cluster;

/// Number of history entries on this page. Older entries are on the history page.
const PAST_MAX: usize = 25;

#[derive(Template)]
#[template(path = "cluster.html")]
struct Head<'a> {
    cluster: &'a Cluster,
    state: State,
    has_leader: bool,
    /// Name of the running recovery, if any.
    recovery: Option<&'a str>,
    status: &'a MysqlClusterStatus,
    paused: bool,
    /// Whether the operator-wide pause is active.
    all_paused: bool,
    /// Whether the cluster is neither being created nor stopped.
    active: bool,
    pods: &'a PodNames,
}

#[derive(Template)]
#[template(path = "wrong.html")]
struct Problems<'a> {
    problems: Vec<Problem<'a>>,
    quarantined: Vec<Quarantined<'a>>,
}

/// A quarantined server.
struct Quarantined<'a> {
    why: String,
    /// Progress of exporting the server's errant transactions and of rebuilding the server.
    progress: Vec<String>,
    instructions: &'a [String],
}

#[derive(Template)]
#[template(path = "verdict.html")]
struct Failover<'a> {
    verdict: Option<Verdict>,
    restrictions: Vec<RestrictionItem>,
    candidates: &'a [CandidateRecord],
    /// Whether something prevents an automatic failover from starting.
    blocked: bool,
    pods: &'a PodNames,
}

impl Failover<'_> {
    fn predicted(&self, candidate: &CandidateRecord) -> &'static str {
        record::predicted(candidate, self.blocked)
    }
}

/// A condition that blocks automatic actions.
struct RestrictionItem {
    /// Description of the restriction in one sentence, as HTML. It includes the command that clears the restriction,
    /// because buttons need JavaScript.
    line: String,
    /// Name of the MysqlFailover record to acknowledge, if that clears the restriction.
    record: Option<String>,
}

/// A server and its position in the topology tree.
struct Server<'a> {
    node: tree::Node<'a>,
    numbers: Numbers,
    notes: String,
    primary: bool,
    in_maintenance: bool,
    offers: Vec<&'static Offer>,
}

#[derive(Template)]
#[template(path = "servers.html")]
struct Servers<'a> {
    servers: Vec<Server<'a>>,
    pods: &'a PodNames,
}

/// A status condition of the `MysqlCluster`.
struct Condition<'a> {
    kind: &'a str,
    status: &'a str,
    reason: &'a str,
    since: String,
    message: String,
}

#[derive(Template)]
#[template(path = "conditions.html")]
struct Conditions<'a> {
    conditions: Vec<Condition<'a>>,
}

/// Template for the history table.
#[derive(Template)]
#[template(path = "past.html")]
pub(super) struct HistoryTable<'a> {
    /// History entries, each with its cluster.
    pub(super) entries: Vec<(&'a Cluster, Entry)>,
    pub(super) now: Timestamp,
    /// On the history page, the cluster filter, which is empty for all clusters. `None` on a cluster's page.
    pub(super) all: Option<&'a str>,
    /// HTML link to older entries.
    pub(super) older: String,
}

impl HistoryTable<'_> {
    fn age(&self, entry: &Entry) -> String {
        text::ago(entry.began, self.now)
    }

    fn took(entry: &Entry) -> String {
        entry.block_ms.map(times::took).unwrap_or_default()
    }
}

pub(super) fn page(found: &Cluster, data: &PageData) -> Page {
    let (now, pods) = (data.now, &found.pod_names());
    let nothing = MysqlClusterStatus::default();
    let status = found.object.status.as_ref().unwrap_or(&nothing);
    let state = State::of(found, now);
    let title = format!("{} {}", state.level.mark(), found.key.name);
    let recovery = running_recovery(found).and_then(|record| record.metadata.name.as_deref());
    let active = inactive(&found.object).is_none();
    let head = Head {
        cluster: found,
        has_leader: data.node.has_leader(),
        state,
        recovery,
        status,
        paused: found.object.spec.paused,
        all_paused: !data.recoveries_enabled || cluster::global_pause(&found.object).is_some(),
        active,
        pods,
    };
    let entries = entries(found, data);
    let older = text::older("../../history", &found.key.to_string(), PAST_MAX, entries.len());
    let entries = entries.into_iter().take(PAST_MAX).map(|entry| (found, entry)).collect();
    let past = HistoryTable { entries, now, all: None, older };
    let parts = vec![
        Part::new("head", &head),
        Part::new("wrong", &problem_section(found, status, pods, now)),
        topology::part(found, status, pods),
        instances::part(&found.object, now),
        if active { Part::new("failover", &failover(found, pods, now)) } else { Part::hidden("failover") },
        if active { Part::new("servers", &servers(found, status, pods)) } else { Part::hidden("servers") },
        backups::part(&found.object, now),
        Part::new("past", &past),
        audit::changes(found),
        Part::new("conditions", &conditions(status, pods, now)),
    ];
    Page { title, parts, rows: Vec::new() }
}

/// Returns the failovers, switchovers and operations of a cluster, newest first.
pub(super) fn entries(found: &Cluster, data: &PageData) -> Vec<Entry> {
    let mut entries = history::entries(&found.records, &found.switchovers, &found.pod_names());
    entries.extend(data.operations.get(&found.key).into_iter().flat_map(|all| all.iter()).map(operation));
    entries.sort_by_key(|entry| std::cmp::Reverse(entry.began));
    entries
}

/// Converts an operation to a history entry. The requester follows the reason in parentheses, as for a forced failover.
fn operation(object: &MysqlOperation) -> Entry {
    let (spec, status) = (&object.spec, object.status.clone().unwrap_or_default());
    let pods = PodNames::stored(&status.pods);
    let below = spec.source.as_ref().map(|source| format!(" to source {}", pods.label(source))).unwrap_or_default();
    let why = status.message.map(|message| pods.in_text(message)).or_else(|| spec.reason.clone());
    Entry {
        name: format!("myo/{}", object.metadata.name.as_deref().unwrap_or_default()),
        recorded: false,
        began: object.metadata.creation_timestamp.as_ref().map(|created| created.0),
        cause: format!("{:?} on {}{below}", spec.action, pods.label(&spec.server)),
        from: String::new(),
        to: String::new(),
        block_ms: None,
        lost: String::new(),
        outcome: status.phase.map_or("waiting".to_owned(), |phase| format!("{phase:?}")),
        noted: String::new(),
        reason: String::new(),
        message: match (why, &spec.requested_by) {
            (Some(why), Some(who)) => format!("{why} ({who})"),
            (why, who) => why.or_else(|| who.clone()).unwrap_or_default(),
        },
    }
}

fn problem_section<'a>(
    found: &'a Cluster,
    status: &'a MysqlClusterStatus,
    pods: &PodNames,
    now: Timestamp,
) -> Problems<'a> {
    let kept = status.quarantined.iter().map(|one| {
        let exporting = one
            .export
            .as_ref()
            .map(|export| format!("Export of the errant transactions: {:?}, {}", export.state, export.place));
        let rebuilding = one.rebuild.as_ref().map(|rebuild| {
            let message =
                rebuild.message.as_ref().map(|message| format!(": {}", pods.in_text(message))).unwrap_or_default();
            format!("Rebuild by clone: {:?}{message}", rebuild.state)
        });
        let progress = exporting.into_iter().chain(rebuilding).collect();
        Quarantined { why: pods.in_text(cluster::quarantine_reason(one)), progress, instructions: &one.instructions }
    });
    Problems { problems: problems(found, Level::Warning, now), quarantined: kept.collect() }
}

/// Returns the notes about a server, without the hint that the list of problems already has.
pub(super) fn notes(health: &Health<'_>, status: &MysqlClusterStatus, node: &tree::Node<'_>) -> String {
    let notes = tree::notes(status, node);
    let is_listed = health
        .problems()
        .any(|it| it.analysis.is_none() && it.server == Some(&node.server.address) && it.reason == node.server.state);
    notes.split_once("; hint: ").filter(|_| is_listed).map_or(&*notes, |(cause, _)| cause).to_owned()
}

/// Lists what would block automatic actions if `spec.paused` were `paused`. Includes the downtimes and maintenance in
/// the `MysqlRegistration`.
pub(super) fn restrictions(found: &Cluster, paused: bool, now: Timestamp) -> Vec<Restriction> {
    let mut object = MysqlCluster::clone(&found.object);
    object.spec.paused = paused;
    object.spec.maintenance.extend(found.registered.rests());
    cluster::restrictions(&object, &found.records, now)
}

fn failover<'a>(found: &'a Cluster, pods: &'a PodNames, now: Timestamp) -> Failover<'a> {
    let view = found.picture.as_ref().and_then(|picture| picture.view.as_ref());
    let restriction = |Restriction { text, record }| RestrictionItem { line: to_html(&pods.in_text(text)), record };
    let (restrictions, mut verdict) =
        (restrictions(found, found.object.spec.paused, now), cluster::verdict(&found.object));
    for record in restrictions.iter().filter_map(|restriction| restriction.record.as_ref()) {
        // The restriction states this cooldown, and has its button.
        let repeats = |reason: &String| reason.split([' ', '`']).any(|word| word == record);
        verdict.iter_mut().for_each(|verdict| verdict.reasons.retain(|reason| !repeats(reason)));
    }
    Failover {
        verdict,
        restrictions: restrictions.into_iter().map(restriction).collect(),
        candidates: view.map_or(&[], |view| &view.readiness.candidates),
        blocked: cluster::is_blocked(&found.object),
        pods,
    }
}

fn servers<'a>(found: &'a Cluster, status: &'a MysqlClusterStatus, pods: &'a PodNames) -> Servers<'a> {
    let in_maintenance = |address: &str| {
        let policy = found.picture.as_ref().map(|picture| &picture.policy);
        policy.is_some_and(|policy| policy.maintenance.iter().any(|addr| addr.to_string() == address))
    };
    let offered = |server: &ServerStatus| {
        let addr = server.address.parse::<ServerAddr>().ok();
        let state = found.picture.as_ref().zip(addr).and_then(|(picture, addr)| picture.snapshot.servers.get(&addr));
        state.map(|state| offers(cluster::role(server), state)).unwrap_or_default()
    };
    let health = Health::of(&found.object);
    let server = |node: tree::Node<'a>| Server {
        numbers: found.picture.as_ref().map(|picture| Numbers::of(picture, &node.server.address)).unwrap_or_default(),
        notes: pods.in_text(notes(&health, status, &node)),
        primary: status.primary.as_ref() == Some(&node.server.address),
        in_maintenance: in_maintenance(&node.server.address),
        offers: offered(node.server),
        node,
    };
    Servers { servers: tree::nodes(status).into_iter().map(server).collect(), pods }
}

fn conditions<'a>(status: &'a MysqlClusterStatus, pods: &PodNames, now: Timestamp) -> Conditions<'a> {
    let conditions = status.conditions.iter().map(|found| Condition {
        kind: &found.type_,
        status: &found.status,
        reason: &found.reason,
        since: times::age(found.last_transition_time.0, now),
        message: to_html(&pods.in_text(&found.message)),
    });
    Conditions { conditions: conditions.collect() }
}
