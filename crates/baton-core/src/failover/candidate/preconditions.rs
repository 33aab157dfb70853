//! The one list of preconditions for a promotion. Both the failover and the `FailoverReady` condition evaluate it.
//!
//! There are three grades. An [`exclusion`] rules a server out. A [`handicap`] makes an equally complete server
//! preferable. An [`incompatibility`] keeps one replica from following one candidate.

use super::{EMPTY, SelectionInput, errant::errant, facts_of, login, rule_of};
use crate::{
    model::{
        id::ServerAddr,
        observation::{Channel, Facts, FilterKind, GtidMode, Observation, Receiver, ThreadError},
        policy::{PromotionRule, RelayLog, Within},
        snapshot::contact::no_connection,
        version::Flavor,
    },
    rules::{Rule, holds},
    wording::counted,
};

/// Exclusion reason for a server whose version is newer than that of most replicas.
pub(crate) const NEWER_THAN_MOST: &str =
    "most other replicas run an older version and could not replicate from this server";

/// Connections that a promotion may have to open on the new primary: one for the promotion lock, one for the epoch row.
const PROMOTION_CONNECTIONS: usize = 2;
/// Longest estimated time for its relay log with which a stopped applier is no handicap, in milliseconds.
const STOPPED_BACKLOG_MS: u64 = 3000;

/// Returns the exclusion reason for a server with `count` errant transactions.
pub(crate) fn errant_reason(count: u64) -> String {
    format!("the server has {}", counted(count, "errant transaction"))
}

/// Returns why a server cannot be promoted, or `None` if it can.
pub(super) fn exclusion(input: &SelectionInput<'_>, addr: &ServerAddr, seen: &Observation) -> Option<String> {
    let rejected = input.rejected.get(addr).cloned();
    rejected
        .or_else(|| owned_elsewhere(input))
        .or_else(|| excluded_by_spec(input, addr, seen))
        .or_else(|| cannot_be_source(seen).map(str::to_owned))
        .or_else(|| data_problem(input, addr, seen))
        .or_else(|| cannot_apply(input, seen))
        .or_else(|| lagging(input, seen))
        .or_else(|| location_problem(input, addr, seen))
}

/// Formats the message for a server whose owner lock is held by another `MysqlCluster`.
pub fn other_owner(server: &ServerAddr, connection: u64) -> String {
    format!(
        "another MysqlCluster manages {server} (connection {connection} holds the lock baton.owner); delete one of \
         the two MysqlClusters, or set its failover.mode to DetectOnly"
    )
}

fn owned_elsewhere(input: &SelectionInput<'_>) -> Option<String> {
    // The last probe of a dead primary may be outdated, so a user who names a candidate overrides it.
    let old = input.old.filter(|_| input.wanted.is_none()).map(|seen| (input.old_primary, seen));
    let replicas = input.replicas.iter().filter(|(_, seen)| seen.outside.channels.is_empty());
    old.into_iter().chain(replicas).find_map(|(addr, seen)| Some(other_owner(addr, seen.setup.other_owner?)))
}

fn excluded_by_spec(input: &SelectionInput<'_>, addr: &ServerAddr, seen: &Observation) -> Option<String> {
    let rule = rule_of(addr, seen, input.policy);
    if rule == PromotionRule::MustNot {
        return Some("the promotion rule is MustNot".to_owned());
    }
    let unknown = rule == PromotionRule::Neutral && seen.facts.promotion_rule.is_none();
    let failed = failed_query(seen, Facts::PROMOTION_RULE).filter(|_| unknown);
    let failed = failed.map(|error| format!("the promotion rule is unknown: {error}"));
    input.policy.exclusion_reason(addr).map(str::to_owned).or(failed)
}

fn failed_query(seen: &Observation, query: &str) -> Option<String> {
    seen.facts.errors.get(query).map(|error| format!("{query} failed: {error}"))
}

fn cannot_be_source(seen: &Observation) -> Option<&'static str> {
    let by_position = seen.channels.first().is_some_and(|channel| !channel.auto_position);
    match () {
        () if !seen.settings.log_bin => Some("binary logging is disabled (log_bin=OFF)"),
        () if !seen.settings.log_replica_updates => {
            Some("replicated transactions are not written to the binary log (log_replica_updates=OFF)")
        }
        () if seen.settings.gtid_mode != GtidMode::On || by_position => {
            Some("replication does not use GTID auto-positioning")
        }
        () => None,
    }
}

fn data_problem(input: &SelectionInput<'_>, addr: &ServerAddr, seen: &Observation) -> Option<String> {
    if holds(Rule::EmptyIsReset) && seen.total().is_empty() && has_transactions(input) {
        return Some(EMPTY.to_owned());
    }
    let errant = errant(input, addr, seen);
    if holds(Rule::ErrantOut) && !errant.is_empty() {
        // A former primary has transactions of its own, which the current one normally has too.
        let unverified = || {
            let count = counted(errant.count(), "errant transaction");
            format!("the server may have {count}; Baton cannot compare it with the primary until that responds")
        };
        return Some(input.old_set.map_or_else(unverified, |_| errant_reason(errant.count())));
    }
    if let Some(channel) = seen.outside.channels.first().filter(|_| seen.is_multi_source()) {
        return Some(format!("the server also replicates from another cluster, through {}", channel.label()));
    }
    let filtered = seen.channels.iter().any(|channel| channel.filtered);
    filtered.then(|| match seen.filters() {
        filters if filters.is_empty() => "replication filters are set".to_owned(),
        filters => format!("replication filters are set that the primary does not have: {filters}"),
    })
}

/// Checks whether the cluster has any transaction. Only then is an empty server suspicious.
fn has_transactions(input: &SelectionInput<'_>) -> bool {
    let old = input.old_set.is_some_and(|old| !old.is_empty());
    old || input.replicas.values().any(|seen| !seen.total().is_empty())
}

fn drained(seen: &Observation) -> bool {
    seen.channels.iter().all(|channel| channel.drained(&seen.executed))
}

fn cannot_apply(input: &SelectionInput<'_>, seen: &Observation) -> Option<String> {
    let channel = seen.channels.first()?;
    let discards = seen.identity.version.flavor == Flavor::MariaDb && channel.stopped();
    let reason = match &channel.applier_error {
        _ if channel.delay_s > 0 => "replication is delayed (SOURCE_DELAY is set)",
        _ if drained(seen) => return None,
        Some(error) => return Some(format!("the applier thread stopped with error {}", error.code)),
        None if discards => {
            "both replication threads are stopped, and MariaDB discards the unapplied relay log when either one starts"
        }
        None if input.policy.promotion.relay_log == RelayLog::Refuse => {
            "the relay log is not fully applied, and promotion.relayLog is Refuse"
        }
        None => return None,
    };
    Some(reason.to_owned())
}

fn lagging(input: &SelectionInput<'_>, seen: &Observation) -> Option<String> {
    let max = input.policy.promotion.max_lag_s?;
    match (seen.facts.lag_s, failed_query(seen, Facts::LAG)) {
        (Some(lag), _) => (lag >= max).then(|| format!("replication lag is at or above promotion.maxLag ({max} s)")),
        (None, Some(error)) => Some(format!("replication lag is unknown, and promotion.maxLag is set: {error}")),
        // An applied relay log proves nothing, because the receiver may have stopped long ago.
        (None, None) => {
            Some("replication lag is unknown, and promotion.maxLag is set: the lag query has not run yet".to_owned())
        }
    }
}

/// Returns why `promotion.within` excludes a server: it is in another zone or region than the old primary, or a
/// location is unknown.
fn location_problem(input: &SelectionInput<'_>, addr: &ServerAddr, seen: &Observation) -> Option<String> {
    let old = facts_of(input.old_primary, input.old, input.policy);
    let own = facts_of(addr, Some(seen), input.policy);
    let (what, query, old_place, own_place) = match input.policy.promotion.within {
        Within::Anywhere => return None,
        Within::Region => ("region", Facts::REGION, old.region, own.region),
        Within::Zone => ("zone", Facts::ZONE, old.zone, own.zone),
    };
    let unknown = |whose: &str, seen: Option<&Observation>| {
        let error = seen.and_then(|seen| failed_query(seen, query));
        format!(
            "{whose} {what} is unknown, and promotion.within requires it: {}",
            error.unwrap_or_else(|| format!("set it in spec.servers or with {query}"))
        )
    };
    match (old_place, own_place) {
        (Some(old), Some(own)) => (old != own)
            .then(|| format!("the server is in a different {what} than the primary, which promotion.within forbids")),
        // Neither server has a location, and no location query failed.
        (None, None) if !seen.facts.errors.contains_key(query) => None,
        (_, None) => Some(unknown("the server's", Some(seen))),
        (None, Some(_)) => Some(unknown("the primary's", input.old)),
    }
}

/// Returns why most of the working replicas could not replicate from a server. This excludes the server only if another
/// one has all its transactions.
pub(super) fn too_new(input: &SelectionInput<'_>, addr: &ServerAddr, seen: &Observation) -> Option<&'static str> {
    let others =
        || input.replicas.iter().filter(|(other, it)| *other != addr && !is_broken(it)).map(|(_, other)| other);
    let most = |count: usize| count * 2 > others().count();
    let older = others().filter(|other| other.identity.version.series() < seen.identity.version.series());
    let lower_format = others().filter(|other| other.settings.binlog_format < seen.settings.binlog_format);
    if most(older.count()) {
        Some(NEWER_THAN_MOST)
    } else if most(lower_format.count()) {
        Some("most other replicas have a binlog_format with which they could not replicate from this server")
    } else {
        None
    }
}

/// Checks whether a replica stopped replicating for a reason of its own.
fn is_broken(seen: &Observation) -> bool {
    seen.channels.iter().any(|channel| !channel.applier_running || receiver_failed(channel))
}

/// Checks whether a receiver has an error. Errors caused by a failing or fenced source do not count.
fn receiver_failed(channel: &Channel) -> bool {
    // Too many connections, shutdown in progress, offline mode, and the retry messages that wrap them.
    let of_source = |error: &ThreadError| no_connection(error) || matches!(error.code, 1040 | 1053 | 1927 | 3032);
    channel.receiver != Receiver::Running && channel.receiver_error.as_ref().is_some_and(|error| !of_source(error))
}

/// Checks whether an applier is stopped. The failover starts it, unless it has an error.
pub(super) fn applier_stopped(seen: &Observation) -> bool {
    seen.channels.iter().any(|channel| !channel.applier_running)
}

/// Checks whether one of the primary's `replicas` has free connections for its promotion and for all the others.
pub(crate) fn has_room_for(seen: &Observation, replicas: usize) -> bool {
    seen.has_free_connections(replicas.saturating_sub(1).saturating_add(PROMOTION_CONNECTIONS))
}

/// Returns why promoting the server might block or fail, or why its data may be wrong.
pub(super) fn handicap(input: &SelectionInput<'_>, seen: &Observation) -> Option<&'static str> {
    let failed = |it: &Channel| receiver_failed(it) || !it.applier_running && it.applier_error.is_some();
    Some(match () {
        () if seen.setup.skips_errors => "its applier skips errors",
        () if seen.setup.lock.is_some() => "a lock would block its promotion",
        () if !seen.lacks.is_empty() => "Baton's account lacks privileges on it",
        () if seen.channels.iter().any(failed) => "its replication stopped with an error",
        () if applier_stopped(seen) && seen.apply_ms() > STOPPED_BACKLOG_MS => {
            "its applier is stopped and has a long backlog"
        }
        () if !has_room_for(seen, input.replicas.len()) => "it has too few free connections",
        () => return None,
    })
}

/// Returns why the configuration of the two servers keeps `replica` from replicating from `source`, and how to fix it.
/// Versions are compared separately, because the user may prefer a newer server during an upgrade.
pub fn incompatibility(replica: &Observation, source: &Observation) -> Option<String> {
    let id = source.identity.server_id;
    let channel = replica.channels.first();
    let ignores =
        |channel: &Channel| channel.setup.filters.rules(FilterKind::IgnoreServerIds).any(|it| it.parse() == Ok(id));
    let host_len_max = replica.identity.version.source_host_len_max();
    let reason = match channel {
        _ if replica.identity.server_id == id => {
            format!(
                "the replica and the new primary both have server_id {id}; run SET GLOBAL server_id on one of \
                 them and update its configuration file"
            )
        }
        _ if replica.identity.uuid == source.identity.uuid => {
            "the replica and the new primary have the same server_uuid; delete auto.cnf on one of them and restart it"
                .to_owned()
        }
        _ if replica.identity.version.flavor < source.identity.version.flavor => {
            "MySQL cannot replicate from MariaDB by GTID".to_owned()
        }
        _ if source.setup.host_len > host_len_max => {
            format!(
                "the replica truncates MASTER_HOST to {host_len_max} characters; list the new primary under a shorter \
                 host name or its IP address"
            )
        }
        Some(channel) if ignores(channel) => {
            format!(
                "the replica's channel ignores the new primary's server_id {id}; run CHANGE REPLICATION SOURCE TO \
                 IGNORE_SERVER_IDS = () on the replica"
            )
        }
        Some(channel) if channel.tls && source.setup.no_tls => {
            "the replica's channel uses TLS, but the new primary has no certificate; set ssl_cert and ssl_key on the \
             new primary"
                .to_owned()
        }
        Some(channel) if !channel.tls && source.setup.requires_tls => {
            "the new primary has require_secure_transport=ON; run CHANGE REPLICATION SOURCE TO SOURCE_SSL = 1 on the \
             replica"
                .to_owned()
        }
        Some(_) if replica.setup.unstored_account && source.setup.logins.is_empty() && !source.setup.pending => {
            "the replica's channel has no stored account; add replication-username and replication-password to the \
             cluster's Secret"
                .to_owned()
        }
        Some(channel) => return login::refused(channel, &source.setup.logins),
        None => return None,
    };
    Some(reason)
}
