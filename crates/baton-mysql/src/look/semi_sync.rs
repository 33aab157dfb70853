//! Semi-synchronous replication as a server's variables, its status and its connections tell it.

use std::collections::BTreeSet;

use super::{
    super::{dialect::SemiSyncWords, rows::is_on},
    Kept,
};
use baton_core::observation::{SemiSync, SemiSyncSource};

fn number<T: std::str::FromStr>(text: Option<String>) -> Option<T> {
    text?.parse().ok()
}

/// The names of the semi-sync variables once both plugins are there: until then one may still be loaded.
pub(super) fn all_names(variables: &[(String, String)]) -> Vec<&str> {
    let has = |names: [&str; 2]| variables.iter().any(|(name, _)| names.contains(&name.as_str()));
    let both = has(["rpl_semi_sync_source_enabled", "rpl_semi_sync_master_enabled"])
        && has(["rpl_semi_sync_replica_enabled", "rpl_semi_sync_slave_enabled"]);
    variables.iter().filter(|_| both).map(|(name, _)| name.as_str()).collect()
}

/// The replicas behind `clients` connections that acknowledge, when each of them said who it is.
fn acknowledging(kept: &Kept, clients: u32) -> Option<BTreeSet<String>> {
    let all = &kept.acknowledging;
    let complete =
        u32::try_from(all.len()).is_ok_and(|count| count >= clients) && all.iter().all(|uuid| !uuid.is_empty());
    complete.then(|| all.iter().cloned().collect())
}

pub(super) fn read(kept: &Kept) -> SemiSync {
    let Some(words) = kept.words() else {
        return SemiSync::default();
    };
    let (source, replica) = match words {
        SemiSyncWords::SourceReplica => ("rpl_semi_sync_source", "rpl_semi_sync_replica"),
        SemiSyncWords::MasterSlave => ("rpl_semi_sync_master", "rpl_semi_sync_slave"),
    };
    let find = |all: &[(String, String)], name: String| {
        all.iter().find(|(found, _)| *found == name).map(|(_, value)| value.clone())
    };
    let variable = |part: &str, name: &str| find(&kept.semi_sync, format!("{part}_{name}"));
    let status = |part: &str, name: &str| find(&kept.status, format!("{part}_{name}"));
    let counts = ["wait_for_replica_count", "wait_for_slave_count"];
    let no_replica = ["wait_no_replica", "wait_no_slave"];
    let on = |text: Option<String>| text.is_some_and(|text| is_on(&text));
    let clients = number(status(source, "clients")).unwrap_or_default();
    SemiSync {
        source: variable(source, "enabled").map(|enabled| SemiSyncSource {
            enabled: is_on(&enabled),
            active: on(status(source, "status")),
            clients,
            // A connection that ended before they were listed is one that can acknowledge no more.
            replicas: acknowledging(kept, kept.clients_after.map_or(clients, |after| after.min(clients))),
            wait_count: counts.iter().find_map(|name| number(variable(source, name))).unwrap_or(1),
            after_sync: variable(source, "wait_point").is_some_and(|point| point.eq_ignore_ascii_case("AFTER_SYNC")),
            timeout_ms: number(variable(source, "timeout")).unwrap_or_default(),
            wait_no_replica: no_replica.iter().any(|name| on(variable(source, name))),
            waiting: number(status(source, "wait_sessions")).unwrap_or_default(),
        }),
        replica_enabled: variable(replica, "enabled").map(|enabled| is_on(&enabled)),
        replica_active: on(status(replica, "status")),
    }
}
