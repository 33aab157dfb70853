//! Replicas that a primary named before it was away: they connect to it again only after a while, and may acknowledge then.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{observation::Observation, time::Mono};

/// How long they may take, in milliseconds.
const RETURN_MS: u64 = 10_000;

/// UUIDs of those that acknowledged before, each with until when it may come back.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Awaited(BTreeMap<String, Mono>);

impl Awaited {
    /// Folds in a look at the primary; `returned`: looks before it found nobody there. While it is away nobody is given up.
    pub fn fold(&mut self, last: Option<&Observation>, now: &Observation, returned: bool) {
        let seen = last.filter(|_| returned).map_or(now.at, |last| last.at);
        self.0.retain(|_, until| seen <= *until);
        let before = last.filter(|_| returned).and_then(|last| last.semi_sync.source.as_ref()?.replicas.as_ref());
        let until = now.at.plus_ms(RETURN_MS);
        self.0.extend(before.into_iter().flatten().map(|uuid| (uuid.clone(), until)));
    }

    /// Their UUIDs.
    pub fn named(&self) -> impl Iterator<Item = &String> {
        self.0.keys()
    }
}
