//! The initial record of a recovery, which is persisted before any server is changed.

use std::collections::BTreeMap;

use super::{Cause, Part, Phase, Recovery, Timings};
use crate::id::Epoch;

impl Recovery {
    /// Creates a `Pending` record for the recovery of `cause.server`, with all other fields empty.
    #[must_use]
    pub fn intent(part: Part, epoch: Epoch, executor: &str, cause: Cause) -> Self {
        Self {
            record: String::new(),
            part,
            phase: Phase::Pending,
            epoch,
            executor: executor.to_owned(),
            job: None,
            old_primary: cause.server.clone(),
            cause,
            candidate: None,
            switchover: None,
            evidence: Vec::new(),
            candidates: Vec::new(),
            old_primary_uuid: None,
            server_uuids: BTreeMap::new(),
            old_primary_set: None,
            old_primary_dead: false,
            new_primary: None,
            promoted_set: None,
            lost: None,
            lost_replicas: Vec::new(),
            pending_replicas: Vec::new(),
            resting_replicas: Vec::new(),
            ackers: Vec::new(),
            gone_ackers: Vec::new(),
            unknown_ackers: 0,
            wait_count: 0,
            lossless: false,
            steps: Vec::new(),
            began_ms: None,
            timings: Timings::default(),
            hooks: Vec::new(),
            message: String::new(),
            acknowledged: false,
        }
    }
}
