//! The `Durable` condition for managed semi-sync: the guarantee in force, or the reason why it is not.

use std::collections::BTreeSet;

use super::{
    context::Context,
    restart,
    selection::{Choice, exclusion},
};
use crate::{
    failover::candidate::lacks_logs,
    model::{
        durability::Durability,
        id::ServerAddr,
        observation::{Observation, SchemaGrant, SemiSyncSource},
        policy::Policy,
        snapshot::Snapshot,
    },
    report::{reason::Reason, receiver_errors, status::ConditionValue},
    wording::counted,
};

/// Reports whether the semi-sync settings in the spec are in force. Returns `None` if Baton does not manage semi-sync
/// or the primary is unreachable.
pub fn durable(snapshot: &Snapshot, policy: &Policy) -> Option<ConditionValue> {
    let cx = Context::of(snapshot, policy)?;
    let choice = cx.choice();
    let not = |(reason, message): (&'static str, String)| {
        ConditionValue::new(Some(false), reason, message + &receiver_errors::suffix(snapshot, Some(cx.primary)))
    };
    let violation = hopeless(&choice)
        .or_else(|| purged(&cx))
        .or_else(|| plugins(&cx, &choice.ackers))
        .or_else(|| opens_at_start(&cx))
        .or_else(|| unable(&cx, &choice))
        .or_else(|| settings(&cx))
        .or_else(|| too_few(&cx, &choice))
        .or_else(|| strays(&cx, &choice.ackers))
        .or_else(|| alone(&cx));
    Some(violation.map_or_else(|| holds(&cx), not))
}

/// Number of replicas for which a message says why they send no ACKs.
const OBSTACLES_MAX: usize = 3;

type Violation = Option<(&'static str, String)>;

fn hopeless(choice: &Choice) -> Violation {
    let unmet = choice.unmet.as_ref().filter(|unmet| unmet.hopeless())?;
    Some((unmet.reason(), unmet.to_string()))
}

/// Reports transactions that too few replicas have, and that the primary cannot send.
fn purged(cx: &Context<'_>) -> Violation {
    let (stale, complete): (Vec<_>, Vec<_>) = cx.answering().partition(|(_, seen)| lacks_logs(seen, cx.seen));
    (!stale.is_empty() && !cx.enough(complete.len())).then(|| {
        let message = format!(
            "the primary {} has transactions that its replicas lack and that are not in its binary logs (gtid_purged); \
             the replicas must be cloned again",
            cx.primary
        );
        ("PurgedTransactions", message)
    })
}

fn plugins(cx: &Context<'_>, wanted: &BTreeSet<ServerAddr>) -> Violation {
    let replica =
        |addr: &&ServerAddr| cx.snapshot.last(addr).is_some_and(|seen| seen.semi_sync.replica_enabled.is_none());
    let source = cx.seen.semi_sync.source.is_none().then_some(cx.primary);
    let without_plugin: Vec<_> =
        source.into_iter().chain(wanted.iter().filter(replica)).map(ToString::to_string).collect();
    (!without_plugin.is_empty()).then(|| {
        let message = "a semi-sync plugin is not loaded; set plugin-load-add, or from MySQL 8.0.33 on, grant Baton's \
            account INSERT on mysql.plugin so that Baton can install it";
        ("PluginMissing", format!("{}: {message}", without_plugin.join(", ")))
    })
}

/// Reports a primary on which Baton may not persist `super_read_only`.
fn opens_at_start(cx: &Context<'_>) -> Violation {
    let setup = &cx.seen.setup;
    (restart::is_pending(cx) && setup.missing_schemas.contains(&SchemaGrant::PersistOnly)).then(|| {
        let (grant, account) = (SchemaGrant::PersistOnly.describe().0, setup.account.as_deref());
        let message = format!(
            "the primary {} may restart writable after a failover; so that Baton can prevent that, run GRANT {grant} TO {}",
            cx.primary,
            account.unwrap_or("Baton's account")
        );
        ("OpenAtStart", message)
    })
}

/// Reports why no replica can begin to send ACKs to a primary that is alone.
fn unable(cx: &Context<'_>, choice: &Choice) -> Violation {
    if !cx.spec.lowers || cx.snapshot.protects(cx.primary).is_some() {
        return None;
    }
    let source = cx.seen.semi_sync.source.as_ref().filter(|source| source.clients > 0);
    if cx.attached(&choice.ackers) > 0 {
        let is_known = cx.snapshot.lists_only(source, |addr| cx.is_direct(addr));
        let message = "a client that Baton does not know, such as a binlog reader, sends semi-sync ACKs; turn that off, \
            or add the server to spec.servers";
        return (!is_known).then(|| ("StrayAcker", message.to_owned()));
    }
    let obstacle = |(addr, seen): (&ServerAddr, &Observation)| {
        let stopped = (!cx.receives(seen)).then_some("the receiver thread is not connected");
        let excluded = cx.policy.exclusion_reason(addr).or_else(|| exclusion(addr, seen, cx.policy));
        let obstacle = excluded.or(stopped).or(seen.setup.restart_risk.as_deref())?;
        Some(format!("; {addr}: {obstacle}"))
    };
    let obstacles: String = cx.answering().filter_map(obstacle).take(OBSTACLES_MAX).collect();
    let message = format!("no replica sends semi-sync ACKs to the primary {}{obstacles}", cx.primary);
    Some((Reason::TooFewAckers.name(), message))
}

/// Reports a primary whose earlier commits are not yet proven to be on a semi-sync replica.
fn alone(cx: &Context<'_>) -> Violation {
    (cx.policy.auto && cx.snapshot.protects(cx.primary).is_none()).then(|| {
        let message = match restart::is_pending(cx) {
            true => "the primary is not known yet to restart read-only",
            false => "no semi-sync replica is known yet to have the commits that the primary confirmed without an ACK",
        };
        ("CatchingUp", message.to_owned())
    })
}

/// Checks the primary's semi-sync settings. Those that let commits through without an ACK are reported first.
fn settings(cx: &Context<'_>) -> Violation {
    let found = cx.seen.semi_sync.source.as_ref()?;
    let SemiSyncSource { timeout_ms, wait_count, .. } = found;
    let (acks, attached) = (cx.spec.acks, cx.attached(cx.answering().map(|(addr, _)| addr)));
    let primary = cx.primary;
    match () {
        () if !found.enabled && !cx.enough(attached) => Some((
            Reason::TooFewAckers.name(),
            format!(
                "semi-sync stays disabled until enough semi-sync replicas are connected (required: {acks}, connected: \
                 {attached})"
            ),
        )),
        () if !found.enabled && cx.spec.lowers && !cx.is_suspended() => alone(cx),
        () if !found.enabled => Some(("SwitchedOff", format!("semi-sync is disabled on the primary {primary}"))),
        () if *timeout_ms < SemiSyncSource::TIMEOUT_LOSSLESS_MS => Some((
            "Timeout",
            format!(
                "semi-sync on the primary {primary} falls back to asynchronous replication after {timeout_ms} ms \
                 (rpl_semi_sync_source_timeout)"
            ),
        )),
        () if !found.after_sync => {
            let message = format!(
                "the primary {primary} makes a transaction visible before a replica has it \
                 (rpl_semi_sync_source_wait_point=AFTER_COMMIT)"
            );
            Some(("WaitPoint", message))
        }
        () if !found.wait_no_replica => Some((
            "NoReplicaNoWait",
            format!(
                "the primary {primary} does not wait for ACKs when too few semi-sync replicas are connected \
                 (rpl_semi_sync_source_wait_no_replica=OFF)"
            ),
        )),
        () if *wait_count != acks => Some((
            "WaitCount",
            format!("the semi-sync wait count on the primary {primary} is {wait_count}, but durability.acks is {acks}"),
        )),
        () if !found.active => Some((
            "FellBack",
            format!(
                "semi-sync on the primary {primary} has fallen back to asynchronous replication and has not resumed yet"
            ),
        )),
        () => None,
    }
}

/// Reports that too few semi-sync replicas are connected, so that commits would block.
fn too_few(cx: &Context<'_>, choice: &Choice) -> Violation {
    let attached = cx.attached(&choice.ackers);
    if let Some(unmet) = &choice.unmet {
        return Some((unmet.reason(), unmet.to_string()));
    }
    let acks = cx.spec.acks;
    (!cx.enough(attached)).then(|| {
        let message = format!(
            "commits hang, because too few semi-sync replicas are connected (required: {acks}, connected: {attached})"
        );
        (Reason::TooFewAckers.name(), message)
    })
}

/// Reports unwanted or unknown semi-sync replicas. A commit that one of them acknowledged may be on no other replica.
fn strays(cx: &Context<'_>, wanted: &BTreeSet<ServerAddr>) -> Violation {
    if let Some((addr, seen)) = cx.strays(wanted).first() {
        return Some((
            "StrayAcker",
            format!(
                "{addr} has semi-sync enabled but is not selected as a semi-sync replica: {}",
                cx.why_unwanted(addr, seen)
            ),
        ));
    }
    let unknown = Durability::unknown_replicas_to_report(cx.snapshot, cx.primary);
    // An unknown replica may be a member of the cluster that discovery has not found yet.
    (unknown > 0).then(|| {
        (
            "StrayAcker",
            format!(
                "the primary {} reports {} that Baton does not know; check SHOW PROCESSLIST on the primary",
                cx.primary,
                counted(unknown, "semi-sync replica")
            ),
        )
    })
}

fn holds(cx: &Context<'_>) -> ConditionValue {
    let acks = cx.spec.acks;
    let zones = match cx.spec.zones {
        0 | 1 => String::new(),
        zones => format!(", in {zones} zones including the primary's"),
    };
    let message = format!("every confirmed write is on the primary and at least {}{zones}", counted(acks, "replica"));
    ConditionValue::new(Some(true), "SemiSync", message)
}
