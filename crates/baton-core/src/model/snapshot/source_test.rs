//! Tracks when a replica's source test began. The server does not report that time.

use serde::{Deserialize, Serialize};

use super::ServerState;
use crate::model::{
    observation::{Observation, Receiver, SourceTest},
    time::Mono,
};

/// The two probes between which a source test began.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TestStart {
    /// Start of the last probe that showed no attempt.
    pub after: Mono,
    /// End of the first probe that showed the attempt.
    pub by: Mono,
}

/// Returns the test if its attempt has begun. The channel exists a moment before its receiver starts.
fn attempt(seen: &Observation) -> Option<&SourceTest> {
    seen.setup.source_test.as_ref().filter(|test| test.receiver != Receiver::Stopped || test.error.is_some())
}

impl ServerState {
    /// Updates the start of the source test with the probe `now`. A response to the test counts as a sign of the source,
    /// as a new connection of the receiver does.
    pub(super) fn track_source_test(&mut self, now: &Observation) {
        let (Some(last), Some(test)) = (&self.last, attempt(now)) else {
            self.source_test = None;
            return;
        };
        if attempt(last).is_none() {
            self.source_test = Some(TestStart { after: last.began(), by: now.at });
        }
        if !test.answered() || attempt(last).is_some_and(SourceTest::answered) {
            return;
        }
        for channel in now.channels.iter().filter(|it| it.source == test.source && it.receiver == Receiver::Running) {
            if let Some(contact) = self.hearing.get_mut(&channel.name) {
                (contact.heard_at, contact.heard_after) = (Some(now.at), Some(last.at));
            }
        }
    }
}
