//! Tests of the pure decisions on catalogs, and of the stored objects in a directory.

mod decisions;
mod objects;

use baton_core::model::gtid::GtidSet;
use jiff::Timestamp;

use crate::format::{Backup, Blob, FORMAT, Position};

const UUID: &str = "3e11fa47-71ca-11e1-9e33-c80aa9429562";

/// Returns a GTID set of the test server from intervals such as `1-5:8`.
pub(crate) fn set(intervals: &str) -> GtidSet {
    format!("{UUID}:{intervals}").parse().unwrap()
}

fn at(second: i64) -> Timestamp {
    Timestamp::from_second(second).unwrap()
}

/// Returns a backup whose ID is `b` and its time.
pub(crate) fn backup(second: i64, gtids: &str) -> Backup {
    Backup {
        format: FORMAT,
        id: format!("b{second:03}"),
        name: "nightly".into(),
        time: at(second),
        epoch: 1,
        timeline: 0,
        version: "8.4.2".into(),
        image: "mysql:8.4".into(),
        settings: Default::default(),
        gtids: set(gtids),
        keep: false,
        data_bytes: 0,
        data: Blob::default(),
    }
}

fn position(sequence: u64, gtids: &str, until: i64) -> Position {
    Position {
        sequence,
        gtids: set(gtids),
        until: at(until),
        epoch: 1,
        version: "8.4.2".into(),
        void: Vec::new(),
        start: None,
    }
}
