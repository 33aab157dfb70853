//! Checks that the target of a switchover has room for the proxy's connections. Performs no IO.

use baton_proxy::control::Report;

use crate::core::{failover::switchover::Check, model::id::ServerAddr};

/// The numbers of the proxy's connections.
#[derive(Debug, Clone, Copy)]
pub(super) struct Load {
    writers: u64,
    readers: u64,
}

impl Load {
    /// Returns `None` if there is no connection to the primary.
    pub(super) fn of<'a>(reports: impl Iterator<Item = &'a Report>) -> Option<Self> {
        let sum = |(all, readers), it: &Report| (all + it.connections, readers + it.readers.unwrap_or(0));
        let (all, readers) = reports.fold((0, 0), sum);
        (all > readers).then(|| Self { writers: all - readers, readers })
    }

    /// `target` has the `limit` of connections, and `used` ones. The proxy's readers leave it if there are other `replicas`.
    pub(super) fn check(self, target: &ServerAddr, [limit, used]: [u64; 2], replicas: usize) -> Check {
        let staying = if replicas > 1 { used.saturating_sub(self.readers) } else { used };
        let (writers, passed) = (self.writers, staying + self.writers <= limit);
        let detail = match passed {
            true => format!("{target} has room for the connections of the proxy"),
            false => format!(
                "{target} has {staying} connections and max_connections={limit}, so the {writers} connections of the proxy \
                 do not fit; raise max_connections on it, or set spec.routing.proxy.includeReplicaService so that readers \
                 leave it"
            ),
        };
        Check { name: "TargetHasRoom", passed, detail }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::snapshot::addr;

    #[test]
    fn only_readers_that_stay_can_crowd_out_the_writers() {
        let passes = |connections, readers, replicas| {
            let load = Load::of([Report { connections, readers, ..Report::default() }].iter()).unwrap();
            load.check(&addr("r1"), [151, 75], replicas).passed
        };
        assert_eq!([passes(100, None, 2), passes(170, Some(70), 2), passes(170, Some(70), 1)], [false, true, false]);
        assert!(passes(76, None, 1));
    }
}
