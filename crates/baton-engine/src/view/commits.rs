//! The part of the condition `Writable` that depends on commits: a primary whose `read_only` is off may still confirm
//! none.

use baton_core::{
    model::{
        observation::Observation,
        snapshot::{ServerState, Snapshot},
    },
    report::status::{ClusterView, ConditionValue},
};

/// Time for which commits must have waited for semi-sync ACKs, with none completing, in milliseconds.
const WAITED_MS: u64 = 2000;

/// Returns `writable`, or False if it is True although the primary cannot confirm a commit.
pub(super) fn confirming(snapshot: &Snapshot, writable: ConditionValue) -> ConditionValue {
    let obstacle = || {
        let (addr, state) = snapshot.servers.get_key_value(snapshot.primary.as_ref()?)?;
        let obstacle = obstacle(state, state.answering().filter(|seen| seen.settings.writable())?)?;
        Some(format!("primary {addr} is not read-only, but {obstacle}"))
    };
    match obstacle().filter(|_| writable.value == Some(true)) {
        Some(message) => ConditionValue::new(Some(false), ClusterView::COMMITS_WAIT, message),
        None => writable,
    }
}

fn obstacle(state: &ServerState, seen: &Observation) -> Option<&'static str> {
    let source = seen.semi_sync.source.as_ref();
    match () {
        () if source.is_some_and(|source| source.lossless() && source.clients < source.wait_count) => {
            Some("too few semi-sync replicas are connected for a commit to be confirmed")
        }
        () if state.stuck_since.is_some_and(|since| seen.at.since_ms(since) >= WAITED_MS) => {
            Some("its commits get no semi-sync ACK")
        }
        () if state.stall.is_some_and(|stall| stall.is_sure(seen.at)) => Some("its commits hang"),
        () => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use baton_core::{model::observation::SemiSyncSource, testing::snapshot::Cluster};

    fn reason(ms: u64, change: impl FnOnce(&mut SemiSyncSource)) -> &'static str {
        let mut cluster = Cluster::primary_and_replicas(2);
        cluster.semi_sync(1);
        change(cluster.server("p").observation.semi_sync.source.as_mut().unwrap());
        cluster.look();
        cluster.advance(ms);
        confirming(&cluster.look(), ConditionValue::new(Some(true), "Writable", "")).reason
    }

    #[test]
    fn primary_that_confirms_no_commit_is_not_writable() {
        assert_eq!(reason(5000, |_| {}), "Writable");
        assert_eq!(reason(0, |source| source.clients = 0), "CommitsWait");
        assert_eq!(reason(2000, |source| source.waiting = 3), "CommitsWait");
        assert_eq!(reason(500, |source| source.waiting = 3), "Writable", "the ACKs may be in transit");
        assert_eq!(reason(0, |source| (source.clients, source.timeout_ms) = (0, 100)), "Writable", "it falls back");
    }
}
