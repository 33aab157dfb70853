//! The server to which the proxies should send clients, and the connections that they should hold. Performs no IO.

use baton_proxy::control::Hold;
use tokio::time::Instant;

use super::replicas::Replicas;
use crate::core::{
    model::id::{Epoch, ServerAddr},
    report::status::Writer,
};

/// A hold of connections.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Holding {
    pub(super) hold: Hold,
    /// The time until which the switchover waits for the connections to reach a transaction boundary.
    pub(super) awaited_until: Instant,
    /// The time at which the hold ends by itself.
    pub(super) until: Instant,
}

/// The instruction for all proxies of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub(super) struct Target {
    /// Whether this leader has decided on `primary`. Until then the proxies keep what an earlier leader has told them.
    pub(super) is_known: bool,
    pub(super) epoch: Epoch,
    pub(super) primary: Option<ServerAddr>,
    /// The last value of `primary` that was not `None`.
    last_primary: Option<ServerAddr>,
    pub(super) next: Option<ServerAddr>,
    pub(super) holding: Option<Holding>,
    /// `None` while they are unknown.
    pub(super) replicas: Option<Replicas>,
}

impl Target {
    /// Returns the servers for readers. The target of a switchover gets them only if no other replica stays, and the
    /// primary only if none does.
    pub(super) fn readers(&self, may_use_primary: bool) -> Option<Vec<&ServerAddr>> {
        let replicas =
            self.replicas.as_ref()?.readable.iter().filter(|(addr, _)| self.last_primary.as_ref() != Some(addr));
        let rank = |addr, is_leaving| if is_leaving { 3 } else { u8::from(self.next.as_ref() == Some(addr)) };
        let primary = self.last_primary.iter().filter(|_| may_use_primary).map(|addr| (2, addr));
        let ranked = Vec::from_iter(replicas.map(|(addr, is_leaving)| (rank(addr, *is_leaving), addr)).chain(primary));
        let best = ranked.iter().map(|(rank, _)| *rank).min();
        Some(ranked.into_iter().filter(|(rank, _)| Some(*rank) == best).map(|(_, addr)| addr).collect())
    }

    /// Sends all connections to a server that is writable.
    pub(super) fn resume(&mut self, primary: &ServerAddr) {
        (self.primary, self.last_primary) = (Some(primary.clone()), Some(primary.clone()));
        (self.is_known, self.next, self.holding) = (true, None, None);
    }

    /// Follows a recovery's change of routing. A new primary can be routed to just before it is writable, so only a return
    /// to the old one resumes the connections.
    pub(super) fn route(&mut self, primary: Option<&ServerAddr>) {
        match primary {
            None => (self.is_known, self.primary) = (true, None),
            Some(old) if self.last_primary.as_ref() == Some(old) => self.resume(old),
            Some(_) => {}
        }
    }

    /// Follows the engine's view. A view of an earlier epoch was made before the recovery that this target belongs to.
    pub(super) fn follow(&mut self, view: &View<'_>) {
        let epoch = view.writer.map_or(view.epoch, |writer| writer.epoch.max(view.epoch));
        if epoch >= self.epoch {
            self.epoch = epoch;
            view.writer
                .filter(|writer| writer.sure || !view.is_recovering)
                .inspect(|writer| self.resume(&writer.server));
        }
    }
}

/// The part of the engine's view that the target follows.
pub(super) struct View<'a> {
    pub(super) epoch: Epoch,
    pub(super) writer: Option<&'a Writer>,
    pub(super) is_recovering: bool,
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::snapshot::addr;

    fn follow(
        target: &mut Target,
        epoch: u64,
        writer: Option<(&str, bool)>,
        is_recovering: bool,
    ) -> Option<ServerAddr> {
        let epoch = Epoch(epoch);
        let writer = writer.map(|(name, sure)| Writer { server: addr(name), epoch, sure });
        target.follow(&View { epoch, writer: writer.as_ref(), is_recovering });
        target.primary.clone()
    }

    fn held() -> Target {
        let mut target = Target { epoch: Epoch(2), ..Target::default() };
        target.resume(&addr("p"));
        target.route(None);
        target
    }

    #[test]
    fn held_connections_resume_only_on_a_writable_server() {
        let mut target = held();
        assert_eq!(follow(&mut target, 1, Some(("p", true)), false), None, "the view is outdated");
        assert_eq!(follow(&mut target, 2, Some(("p", false)), true), None);
        target.route(Some(&addr("r1")));
        assert_eq!(target.primary, None, "the new primary may still be read-only");
        assert_eq!(follow(&mut target, 2, Some(("r1", true)), true), Some(addr("r1")));
    }

    #[test]
    fn abandoned_recovery_resumes_on_the_old_primary() {
        let mut target = held();
        target.route(Some(&addr("p")));
        assert_eq!(target.primary, Some(addr("p")));
        assert_eq!(follow(&mut held(), 2, Some(("p", false)), false), Some(addr("p")));
    }

    #[test]
    fn new_leader_takes_the_epoch_but_decides_nothing_without_a_writable_server() {
        for is_recovering in [true, false] {
            let mut target = Target::default();
            follow(&mut target, 2, None, is_recovering);
            assert_eq!((target.is_known, target.epoch), (false, Epoch(2)));
        }
    }

    #[test]
    fn readers_avoid_the_next_primary_and_use_the_primary_last() {
        let readers = |replicas: &[(&str, bool)], may_use_primary| {
            let readable = replicas.iter().map(|(name, is_leaving)| (addr(name), *is_leaving)).collect();
            let replicas = Some(Replicas { readable, failed: Vec::new() });
            let target = Target { replicas, next: Some(addr("next")), ..held() };
            Vec::from_iter(target.readers(may_use_primary).unwrap().iter().map(|addr| addr.host())).join(" ")
        };
        assert_eq!(
            readers(&[("next", false), ("p", false), ("r1", false), ("r2", true), ("r3", false)], true),
            "r1 r3"
        );
        assert_eq!(readers(&[("next", false), ("r1", true)], true), "next");
        assert_eq!([true, false].map(|it| readers(&[("r1", true)], it)), ["p", "r1"]);
    }
}
