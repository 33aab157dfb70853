//! Tests for each token in the text output of `topology`.

use super::*;
use crate::{
    core::observation::{BinlogFormat, GtidMode, Observation},
    http::orchestrator::tree::{Layout, text},
    testing::snapshot::{addr, transactions},
};

fn replica(seen: &mut snapshot::Cluster) -> &mut Observation {
    &mut seen.server("r1").observation
}

/// Builds a cluster with the primary `p` and its replica `r1`, then applies `happened`.
fn after(happened: fn(&mut snapshot::Cluster)) -> Cluster {
    let mut seen = snapshot::Cluster::primary_and_replicas(1);
    seen.look();
    happened(&mut seen);
    cluster("shop", &mut seen)
}

/// Returns the topology line of `r1`.
fn line(cluster: &Cluster) -> String {
    text(cluster, Layout::Plain).lines().find(|line| line.contains("r1:")).unwrap().to_owned()
}

/// Enables semi-sync on the replica, both as a source and as a replica. `active` sets whether the two roles are
/// operational.
fn semi_sync(seen: &mut snapshot::Cluster, active: bool) {
    seen.semi_sync(1);
    let mut source = seen.server("p").observation.semi_sync.source.clone();
    source.as_mut().unwrap().active = active;
    let semi_sync = &mut replica(seen).semi_sync;
    (semi_sync.source, semi_sync.replica_active) = (source, active);
}

#[test]
fn topology_line_uses_orchestrators_tokens() {
    type Change = fn(&mut snapshot::Cluster);
    let cases: &[(Change, &str)] = &[
        (|_| {}, "+ r1:3306 [0s,ok,9.7.4,ro,ROW,>>,GTID]"),
        (|seen| replica(seen).channels[0].seconds_behind = Some(20), "+ r1:3306 [20s,ok,9.7.4,ro,ROW,>>,GTID]"),
        (|seen| replica(seen).channels[0].seconds_behind = Some(21), "+ r1:3306 [21s,lag,9.7.4,ro,ROW,>>,GTID]"),
        (|seen| replica(seen).channels[0].seconds_behind = None, "+ r1:3306 [null,ok,9.7.4,ro,ROW,>>,GTID]"),
        (
            |seen| {
                let channel = &mut replica(seen).channels[0];
                (channel.seconds_behind, channel.delay_s) = (Some(3610), 3600);
            },
            "+ r1:3306 [3610s,ok,9.7.4,ro,ROW,>>,GTID]",
        ),
        (
            |seen| replica(seen).channels[0].applier_running = false,
            "- r1:3306 [null,nonreplicating,9.7.4,ro,ROW,>>,GTID]",
        ),
        (
            |seen| {
                let channel = &mut replica(seen).channels[0];
                channel.receiver = Receiver::Stopped;
                channel.applied_position.0 = "//binlog.000001:4".to_owned();
            },
            "- r1:3306 [detached,nonreplicating,9.7.4,ro,ROW,>>,GTID]",
        ),
        (|seen| seen.fail("r1", FailureKind::Refused), "- r1:3306 [unknown,invalid,9.7.4,ro,ROW,>>,GTID]"),
        (
            |seen| {
                seen.server("r1").looked_at = false;
                seen.advance(11_000);
            },
            "- r1:3306 [unknown,unchecked,9.7.4,ro,ROW,>>,GTID]",
        ),
        (|seen| replica(seen).settings.read_only = false, "+ r1:3306 [0s,ok,9.7.4,rw,ROW,>>,GTID]"),
        (|seen| replica(seen).settings.log_bin = false, "+ r1:3306 [0s,ok,9.7.4,ro,nobinlog,GTID]"),
        (|seen| replica(seen).settings.log_replica_updates = false, "+ r1:3306 [0s,ok,9.7.4,ro,ROW,GTID]"),
        (|seen| replica(seen).settings.binlog_format = BinlogFormat::Mixed, "+ r1:3306 [0s,ok,9.7.4,ro,MIXED,>>,GTID]"),
        (|seen| replica(seen).settings.gtid_mode = GtidMode::Off, "+ r1:3306 [0s,ok,9.7.4,ro,ROW,>>]"),
        (
            |seen| replica(seen).executed = transactions(1, 100).union(&transactions(2, 3)),
            "+ r1:3306 [0s,ok,9.7.4,ro,ROW,>>,GTID:errant]",
        ),
        (|seen| semi_sync(seen, true), "+ r1:3306 [0s,ok,9.7.4,ro,ROW,>>,GTID,semi:master,semi:replica]"),
        (|seen| semi_sync(seen, false), "+ r1:3306 [0s,ok,9.7.4,ro,ROW,>>,GTID]"),
        (
            |seen| replica(seen).facts.server_alias = Some("reports".to_owned()),
            "+ r1:3306 (reports) [0s,ok,9.7.4,ro,ROW,>>,GTID]",
        ),
    ];
    for (happened, wanted) in cases {
        assert_eq!(line(&after(*happened)), *wanted);
    }
    let mut rests = after(|_| {});
    Arc::make_mut(&mut rests.picture).policy.maintenance.insert(addr("r1"));
    assert_eq!(line(&rests), "+ r1:3306 [0s,ok,9.7.4,ro,ROW,>>,GTID,downtimed]");
}
