//! The state of a cluster that the author of a request saw. A request applies only to that primary.

use super::recovery::Recovery;
use crate::model::id::{Epoch, ServerAddr};

/// The primary and the epoch for which a failover, switchover or operation was requested.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Seen {
    /// The primary, if known.
    pub primary: Option<ServerAddr>,
    /// The epoch, if known. It detects a primary that was replaced and then promoted again.
    pub epoch: Option<Epoch>,
}

impl Seen {
    /// Fills the unknown parts with the current state, so that a request that waits never applies to a later primary.
    pub fn pin(&mut self, primary: Option<&ServerAddr>, epoch: Epoch) {
        self.primary = self.primary.take().or_else(|| primary.cloned());
        self.epoch.get_or_insert(epoch);
    }

    /// Returns the refusal of a request for this state, if the primary has changed since. `last` is the newest recovery
    /// that promoted another server. A recovery without a promotion also raises the epoch, but is ignored.
    pub fn outdated(&self, primary: Option<&ServerAddr>, last: Option<&Recovery>) -> Option<String> {
        let later = last.filter(|last| self.epoch.is_some_and(|epoch| last.epoch > epoch));
        let replaced = later.and_then(|last| {
            let (record, old, new) = (&last.record, &last.old_primary, last.new_primary.as_ref()?);
            Some(format!("the primary has changed since the request was made: {new} replaced {old} in {record}"))
        });
        let other = self.primary.as_ref().zip(primary).filter(|(seen, primary)| seen != primary);
        let other =
            other.map(|(seen, primary)| format!("the request is for the primary {seen}, but the primary is {primary}"));
        replaced
            .or(other)
            .map(|change| format!("{change}; check the cluster, and repeat the request if you still want it"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{record::recovery, snapshot::addr};

    fn seen(primary: &str, epoch: u64) -> Seen {
        Seen { primary: Some(addr(primary)), epoch: Some(Epoch(epoch)) }
    }

    #[test]
    fn request_is_outdated_by_another_primary_or_a_later_promotion() {
        let last = Recovery { new_primary: Some(addr("b")), ..recovery(7, "operator", &addr("a")) };
        let refusal = |seen: Seen| seen.outdated(Some(&addr("b")), Some(&last));
        assert!(refusal(seen("a", 6)).unwrap().contains("b:3306 replaced a:3306 in"));
        assert!(refusal(seen("b", 5)).is_some(), "b was replaced and promoted again");
        assert!(
            refusal(seen("a", 7)).unwrap().contains("the primary is b:3306"),
            "the epoch rises before the promotion"
        );
        assert_eq!([seen("b", 7), seen("b", 9), Seen::default()].map(refusal), [None, None, None]);
    }

    #[test]
    fn pin_keeps_what_the_author_stated() {
        let mut stated = Seen { primary: Some(addr("a")), epoch: None };
        stated.pin(Some(&addr("b")), Epoch(3));
        stated.pin(Some(&addr("c")), Epoch(4));
        assert_eq!(stated, seen("a", 3));
    }
}
