//! The failover state machine over a fleet of fake servers, driven step by step: dead primaries, lagging
//! and dead replicas, crashes of the executor at every point.
//!
//! Checked in every run: nothing acknowledged is lost under semi-sync (I1), two servers never accept
//! acknowledged writes at the same time (I3), the machine ends (I6).
#![allow(missing_docs, unreachable_pub, clippy::unwrap_used, clippy::panic, clippy::indexing_slicing)]

mod appliers;
mod cases;
mod chaos;
mod drive;
mod filtered;
mod fleet;
mod following;
mod forced;

mod found;
mod interrupted;
mod invariants;
mod journal;
mod late;
mod moved;
mod properties;
mod records;
mod relocation;
mod reopening;
mod resting;
mod rolled_back;
mod servers;
mod shortage;
mod switchover;
