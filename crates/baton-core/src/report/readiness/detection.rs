//! Predicts whether Baton would detect the death of the primary, by running the diagnosis on a simulated death.

use crate::{
    diagnose::analysis::{Analysis, Code, analyse},
    model::{
        id::ServerAddr,
        observation::{Channel, Receiver},
        policy::Policy,
        snapshot::{ServerState, Snapshot},
    },
    report::server_death,
};

/// Returns why the death of `primary` would start no failover, or `None` if it would start one.
pub(super) fn obstacle(snapshot: &Snapshot, primary: &ServerAddr, policy: &Policy) -> Option<String> {
    let receives = |state: &ServerState| {
        let runs = |it: &Channel| it.receiver == Receiver::Running && snapshot.source_of(it) == Some(primary);
        state.answering().is_some_and(|seen| seen.channels.iter().any(runs))
    };
    let connected = snapshot.servers.values().any(receives);
    let ordinary = |(addr, state): (&ServerAddr, &ServerState)| {
        state.answering().is_some_and(|seen| addr == primary || !seen.settings.writable())
    };
    // The simulation copies the snapshot, so skip it for a healthy cluster.
    if connected && snapshot.servers.iter().all(ordinary) {
        return None;
    }
    let decides = |found: &[Analysis]| found.iter().any(|it| it.calls_for_failover() || it.code == Code::WatchingAnew);
    if decides(&analyse(snapshot, policy)) {
        return None;
    }
    let responds = snapshot.answering(primary).is_some();
    let after = analyse(&server_death::after(snapshot, primary), policy);
    if decides(&after) && (connected || !responds) {
        return None;
    }
    let why = match after.iter().find(|it| it.server == *primary).and_then(|it| it.evidence.last()) {
        // The last evidence says why the diagnosis allows no action.
        Some(last) if connected => format!("{} {}", last.server, last.saw),
        _ if responds => "no replica receives from it; run START REPLICA, or fix the receivers' errors".to_owned(),
        _ => "no replica lost a connection to it; run START REPLICA, or force a failover".to_owned(),
    };
    Some(format!("no failover would start, because Baton could not confirm the death of the primary {primary}: {why}"))
}
