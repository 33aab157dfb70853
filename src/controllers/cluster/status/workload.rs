//! Converts between `status.primaryWorkload` and the core's `Recorded` type.

use std::collections::BTreeSet;

use crate::{
    core::model::{
        id::Epoch,
        observation::{EventName, Events},
        snapshot::workload::Recorded,
    },
    v1alpha1::mysql_cluster::{EventReference, WorkloadStatus},
};

pub(super) fn render(recorded: &Recorded) -> WorkloadStatus {
    let references = |names: &BTreeSet<EventName>| {
        names.iter().map(|event| EventReference { schema: event.schema.clone(), name: event.name.clone() }).collect()
    };
    WorkloadStatus {
        epoch: i64::try_from(recorded.epoch.0).unwrap_or(i64::MAX),
        feeds: recorded.feeds.iter().map(ToString::to_string).collect(),
        event_scheduler: recorded.events.scheduler,
        enabled_events: references(&recorded.events.enabled),
        disabled_events: references(&recorded.events.disabled),
    }
}

pub(crate) fn parse(status: &WorkloadStatus) -> Recorded {
    let names = |events: &[EventReference]| {
        events.iter().map(|event| EventName { schema: event.schema.clone(), name: event.name.clone() }).collect()
    };
    Recorded {
        epoch: Epoch(u64::try_from(status.epoch).unwrap_or_default()),
        feeds: status.feeds.iter().filter_map(|source| source.parse().ok()).collect(),
        events: Events {
            scheduler: status.event_scheduler,
            enabled: names(&status.enabled_events),
            disabled: names(&status.disabled_events),
            replica_side_disabled: BTreeSet::new(),
        },
    }
}
