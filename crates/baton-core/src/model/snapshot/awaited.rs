//! Remembers the semi-sync replicas that were connected to a primary before its outage. They need some time to
//! reconnect after it returns, and may then send ACKs.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::model::{observation::Observation, time::Mono};

/// Time that semi-sync replicas get to reconnect after the primary returns from an outage, in milliseconds.
const RETURN_MS: u64 = 10_000;

/// UUIDs of the former semi-sync replicas, each with the deadline for its reconnect.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Awaited(BTreeMap<String, Mono>);

impl Awaited {
    /// Updates the awaited semi-sync replicas from a probe of the primary. `returned` means that the preceding probes
    /// found no sign of life. No replica's deadline expires during an outage of the primary.
    pub fn fold(&mut self, last: Option<&Observation>, now: &Observation, returned: bool) {
        let seen = last.filter(|_| returned).map_or(now.at, |last| last.at);
        self.0.retain(|_, until| seen <= *until);
        let before = last.filter(|_| returned).and_then(|last| last.semi_sync.source.as_ref()?.replicas.as_ref());
        let until = now.at.plus_ms(RETURN_MS);
        self.0.extend(before.into_iter().flatten().map(|uuid| (uuid.clone(), until)));
    }

    /// Returns the UUIDs of the replicas that may still reconnect.
    pub fn named(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }
}
