//! Converts a cluster's failovers, switchovers and operations into the engine's history.

use jiff::Timestamp;

use super::{operations, records, switchovers};
use crate::{controllers::model::resources::Objects, core::model::id::ClusterKey, engine::facts::History};

/// Builds the engine's history of recoveries and pending user requests as of the time `now`.
pub(crate) fn history_at(objects: &Objects, key: &ClusterKey, now: Timestamp) -> History {
    let Objects { records, switchovers, operations } = objects;
    let read = records::history::history(records, &key.name, now);
    let requests = read.requests.into_iter().chain(switchovers::requests(switchovers, records, &key.name, now));
    History {
        past: read.past,
        unfinished: read.unfinished,
        switching: read.switching,
        hold: read.hold,
        last: read.last,
        requests: requests.collect(),
        accepted_losses: read.accepted_losses,
        unresolved: read.unresolved,
        relocations: read.relocations,
        relocating: read.relocating,
        operations: Some(operations::open(operations, records, &key.name)),
        barred: None,
    }
}
