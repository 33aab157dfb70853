//! Step-by-step tests of the failover state machine on a fake cluster, with dead primaries, lagging and dead replicas,
//! and executor crashes at every point.
//!
//! The tests check that no confirmed commit is lost with semi-sync (I1), that two servers never confirm commits at the
//! same time (I3), and that the machine finishes (I6).
#![allow(missing_docs, unreachable_pub, clippy::unwrap_used, clippy::panic, clippy::indexing_slicing)]

mod ack_shortage;
mod already_repointed;
mod appliers;
mod cases;
mod chaos;
mod drive;
mod filtered;
mod fleet;
mod forced;
mod handoff;
mod interrupted;
mod invariants;
mod late_results;
mod long_binlog;
mod maintenance;
mod overload;
mod properties;
mod protection;
mod readdressed;
mod records;
mod regressions;
mod relocation;
mod reopening;
mod rewind;
mod rolled_back;
mod routing;
mod servers;
mod switchover;
