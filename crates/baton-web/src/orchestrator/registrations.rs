//! Calls for downtimes, maintenance, promotion rules and cluster aliases. These are stored in the cluster's
//! `MysqlRegistration` and expire after the same time as in orchestrator.

use std::hash::{DefaultHasher, Hash, Hasher};

use axum::{
    Json,
    extract::{Path, Query, State},
    response::IntoResponse,
    routing::get,
};
use baton_api::v1alpha1::{
    MysqlRegistrationSpec,
    mysql_registration::{Candidate, MaintenanceWindow},
};
use baton_core::model::id::ServerAddr;
use jiff::{SignedDuration, Timestamp};
use schemars::JsonSchema;
use serde::Serialize;

use super::{
    ApiResult, Backend, Parameters,
    cluster::{self, Cluster, Key},
    instance::{RULES, between_s, instance, stamp},
    names, success,
    table::Table,
};

/// Default duration of a downtime or maintenance.
const DEFAULT_DURATION: SignedDuration = SignedDuration::from_mins(10);
/// Lifetime of a registered promotion rule.
const RULE_LIFETIME: SignedDuration = SignedDuration::from_hours(1);
/// Width of a generated ID, in bits. It is small enough for every JSON parser to represent exactly.
const ID_BITS: u32 = 48;

type Server = (String, String);

/// The two ways to exclude a server from automatic actions.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Kind {
    /// Failures of the server are expected.
    Downtime,
    /// One owner is working on the server, and no other owner can begin maintenance on it.
    Maintenance,
}

impl Kind {
    fn of(self, registered: &mut MysqlRegistrationSpec) -> &mut Vec<MaintenanceWindow> {
        match self {
            Self::Downtime => &mut registered.downtimes,
            Self::Maintenance => &mut registered.maintenance,
        }
    }
}

pub(super) fn routes() -> Table {
    let downtime =
        |backend, Path((host, port, owner, reason, length)): Path<(String, String, String, String, String)>| {
            begin(backend, Kind::Downtime, (host, port), (owner, reason), Some(length))
        };
    let begins = |kind| {
        get(move |backend, Path((host, port, owner, reason)): Path<(String, String, String, String)>| {
            begin(backend, kind, (host, port), (owner, reason), None)
        })
    };
    let ends = |kind| get(move |backend, Path(server): Path<Server>| end(backend, kind, server));
    let downtime_summary = "Begins a downtime, during which Baton takes no automatic action on the server";
    let maintenance_summary = "Begins maintenance on a server, which only one owner can hold at a time";
    Table::default()
        .wrapped::<Key>("/begin-downtime/{host}/{port}/{owner}/{reason}", downtime_summary, begins(Kind::Downtime))
        .wrapped::<Key>("/begin-downtime/{host}/{port}/{owner}/{reason}/{length}", downtime_summary, get(downtime))
        .wrapped::<Key>("/end-downtime/{host}/{port}", "Ends the downtime of a server", ends(Kind::Downtime))
        .wrapped::<Key>(
            "/begin-maintenance/{host}/{port}/{owner}/{reason}",
            maintenance_summary,
            begins(Kind::Maintenance),
        )
        .wrapped::<Key>("/end-maintenance/{host}/{port}", "Ends the maintenance of a server", ends(Kind::Maintenance))
        .wrapped::<Key>("/end-maintenance/{id}", "Ends the maintenance with the given ID", get(end_by_id))
        .wrapped::<Option<Key>>(
            "/in-maintenance/{host}/{port}",
            "Checks whether a server is under maintenance; Message is true or false",
            get(in_maintenance),
        )
        .plain::<Vec<Maintenance>>("/maintenance", "Servers under maintenance", get(maintenance))
        .wrapped::<Key>(
            "/register-candidate/{host}/{port}/{rule}",
            "Sets the promotion rule of a server for an hour",
            get(candidate),
        )
        .plain::<Vec<Rule>>("/bulk-promotion-rules", "The promotion rules of all servers", get(rules))
        .wrapped::<String>("/set-cluster-alias/{hint}?alias", "Sets or removes the alias of a cluster", get(alias))
}

/// Parses a duration in orchestrator's format: a number followed by `s`, `m`, `h`, `d` or `w`.
fn length(text: &str) -> Result<SignedDuration, String> {
    let units = [("s", 1), ("m", 60), ("h", 3600), ("d", 86_400), ("w", 604_800)];
    let read = |(unit, seconds)| Some((text.strip_suffix(unit)?.parse::<u32>().ok()?, seconds));
    let found = units.into_iter().find_map(read);
    let (count, seconds) =
        found.ok_or_else(|| format!("invalid duration {text:?}; expected a value such as 30s, 10m, 2h, 3d or 1w"))?;
    Ok(SignedDuration::from_secs(i64::from(count) * seconds))
}

fn after(now: Timestamp, length: SignedDuration) -> Timestamp {
    now.checked_add(length).unwrap_or(Timestamp::MAX)
}

async fn begin(
    State(backend): State<Backend>,
    kind: Kind,
    server: Server,
    (owner, reason): (String, String),
    duration: Option<String>,
) -> ApiResult {
    let duration = duration.as_deref().map_or(Ok(DEFAULT_DURATION), length)?;
    let clusters = backend.all().await;
    let (cluster, addr) = cluster::server(&clusters, &server)?;
    let until = after(cluster.seen_at, duration);
    // orchestrator-client appends a newline to both values. Trim it, so that the same owner matches when using another
    // client.
    let [owner, reason] = [owner, reason].map(|text| text.trim().to_owned());
    let entry = MaintenanceWindow::new(addr.to_string(), cluster.seen_at, until, owner, reason);
    let change = move |registered: &mut MysqlRegistrationSpec| {
        let windows = kind.of(registered);
        let other = windows.iter().find(|window| window.server == entry.server && window.owner != entry.owner);
        if let Some(other) = other.filter(|_| kind == Kind::Maintenance) {
            return Err(format!("{} is under maintenance by {}: {}", other.server, other.owner, other.reason));
        }
        windows.retain(|window| window.server != entry.server);
        windows.push(entry.clone());
        Ok(())
    };
    backend.register(&cluster.key, Box::new(change)).await?;
    Ok(success(format!("{kind:?} of {addr} has begun and ends at {}", stamp(until)), Key::from(&addr)))
}

async fn end(State(backend): State<Backend>, kind: Kind, server: Server) -> ApiResult {
    let clusters = backend.all().await;
    let (cluster, addr) = cluster::server(&clusters, &server)?;
    end_of(&backend, cluster, kind, &addr).await
}

async fn end_of(backend: &Backend, cluster: &Cluster, kind: Kind, addr: &ServerAddr) -> ApiResult {
    let server = addr.to_string();
    let change = move |registered: &mut MysqlRegistrationSpec| {
        kind.of(registered).retain(|window| window.server != server);
        Ok(())
    };
    backend.register(&cluster.key, Box::new(change)).await?;
    Ok(success(format!("{kind:?} of {addr} has ended"), Key::from(addr)))
}

/// An active maintenance of a server, as returned by `maintenance`.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
struct Maintenance {
    maintenance_id: u64,
    key: Key,
    begin_timestamp: String,
    seconds_elapsed: u64,
    is_active: bool,
    owner: String,
    reason: String,
}

/// Derives a numeric ID by hashing. Every operator replica computes the same ID.
pub(super) fn number(of: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    of.hash(&mut hasher);
    hasher.finish() >> (u64::BITS - ID_BITS)
}

/// Returns the numeric ID by which clients identify a maintenance.
fn id(cluster: &Cluster, window: &MaintenanceWindow) -> u64 {
    number(&(&cluster.key.namespace, &cluster.key.name, &window.server, window.since.0.as_second()))
}

fn under_maintenance(clusters: &[Cluster]) -> impl Iterator<Item = (&Cluster, ServerAddr, &MaintenanceWindow)> {
    let all =
        clusters.iter().flat_map(|cluster| cluster.registered.maintenance.iter().map(move |window| (cluster, window)));
    all.filter_map(|(cluster, window)| Some((cluster, window.server.parse().ok()?, window)))
}

async fn maintenance(State(backend): State<Backend>) -> ApiResult {
    let clusters = backend.complete().await?;
    let describe = |(cluster, addr, window): (&Cluster, ServerAddr, &MaintenanceWindow)| Maintenance {
        maintenance_id: id(cluster, window),
        key: Key::from(&addr),
        begin_timestamp: stamp(window.since.0),
        seconds_elapsed: between_s(window.since.0, cluster.seen_at),
        is_active: true,
        owner: window.owner.clone(),
        reason: window.reason.clone(),
    };
    Ok(Json(under_maintenance(&clusters).map(describe).collect::<Vec<_>>()).into_response())
}

async fn end_by_id(State(backend): State<Backend>, Path(wanted): Path<u64>) -> ApiResult {
    let clusters = backend.all().await;
    let found = under_maintenance(&clusters).find(|(cluster, _, window)| id(cluster, window) == wanted);
    let (cluster, addr, _) = found.ok_or_else(|| format!("no maintenance has the ID {wanted}"))?;
    end_of(&backend, cluster, Kind::Maintenance, &addr).await
}

async fn in_maintenance(State(backend): State<Backend>, Path(server): Path<Server>) -> ApiResult {
    let clusters = backend.all().await;
    let (cluster, addr) = names::server(&backend, &clusters, &server).await?;
    let active = cluster.registered.maintenance.iter().any(|window| window.server == addr.to_string());
    Ok(success(active.to_string(), active.then(|| Key::from(&addr))))
}

async fn candidate(
    State(backend): State<Backend>,
    Path((host, port, rule)): Path<(String, String, String)>,
) -> ApiResult {
    let named = RULES.iter().find(|(_, _, name)| *name == rule);
    let known = || RULES.map(|(_, _, name)| name).join(", ");
    let (rule, ..) = named.ok_or_else(|| format!("invalid promotion rule {rule:?}; expected one of {}", known()))?;
    let clusters = backend.all().await;
    let (cluster, addr) = cluster::server(&clusters, &(host, port))?;
    let entry = Candidate::new(addr.to_string(), *rule, after(cluster.seen_at, RULE_LIFETIME));
    let change = move |registered: &mut MysqlRegistrationSpec| {
        registered.candidates.retain(|one| one.server != entry.server);
        registered.candidates.push(entry.clone());
        Ok(())
    };
    backend.register(&cluster.key, Box::new(change)).await?;
    Ok(success("Registered candidate", Key::from(&addr)))
}

/// Promotion rule of a server, as returned by `bulk-promotion-rules`.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "PascalCase")]
struct Rule {
    hostname: String,
    port: u16,
    promotion_rule: &'static str,
    last_suggested_string: String,
    promotion_rule_expiry: String,
}

/// Responds with the effective promotion rule of every server, whether it was registered or configured.
async fn rules(State(backend): State<Backend>) -> ApiResult {
    let clusters = backend.complete().await?;
    let rule = |(cluster, addr): (&Cluster, &ServerAddr)| {
        let registered = cluster.registered.candidates.iter().find(|one| one.server == addr.to_string());
        Some(Rule {
            hostname: addr.host().to_owned(),
            port: addr.port(),
            promotion_rule: instance(cluster, addr)?.check.promotion_rule,
            last_suggested_string: registered.map(|one| stamp(one.until.0 - RULE_LIFETIME)).unwrap_or_default(),
            promotion_rule_expiry: registered.map(|one| stamp(one.until.0)).unwrap_or_default(),
        })
    };
    let servers = clusters.iter().flat_map(|cluster| cluster.servers().map(move |addr| (cluster, addr)));
    Ok(Json(servers.filter_map(rule).collect::<Vec<_>>()).into_response())
}

/// Sets the alias of a cluster, or removes it if the new alias is empty.
async fn alias(State(backend): State<Backend>, Path(hint): Path<String>, Query(params): Parameters) -> ApiResult {
    let cluster = names::find_exact(&backend, &hint).await?;
    let clusters = backend.complete().await?;
    let alias = params.get("alias").map(|alias| alias.trim().to_owned()).filter(|alias| !alias.is_empty());
    let taken = |other: &&Cluster| alias.as_ref().is_some_and(|alias| other.is_called(alias));
    if let Some(other) = clusters.iter().filter(|other| other.key != cluster.key).find(taken) {
        return Err(format!("the alias is already a name of cluster {}", other.key).into());
    }
    let message = match &alias {
        Some(alias) => format!("Alias of {} is now {alias}", cluster.name()),
        None => format!("Removed the alias of {}", cluster.name()),
    };
    let change = move |registered: &mut MysqlRegistrationSpec| {
        registered.alias.clone_from(&alias);
        Ok(())
    };
    backend.register(&cluster.key, Box::new(change)).await?;
    Ok(success(message, cluster.name()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_parsed_as_in_orchestrator() {
        for (text, seconds) in [("30s", 30), ("10m", 600), ("2h", 7200), ("3d", 259_200), ("1w", 604_800)] {
            assert_eq!(length(text), Ok(SignedDuration::from_secs(seconds)), "{text}");
        }
        for text in ["", "m", "10", "-1m", "1.5h", "10 m", "1mm"] {
            assert!(length(text).is_err(), "{text:?}");
        }
    }
}
