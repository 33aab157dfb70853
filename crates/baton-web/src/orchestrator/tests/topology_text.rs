//! Tests for each token in the text output of `topology`.

use baton_core::{
    model::observation::{BinlogFormat, GtidMode, Observation},
    testing::snapshot::{addr, transactions},
};

use super::*;
use crate::orchestrator::tree::{Layout, text};

fn replica(fixture: &mut snapshot::Cluster) -> &mut Observation {
    &mut fixture.server("r1").observation
}

/// Builds a cluster with the primary `p` and its replica `r1`, then applies `happened`.
fn after(happened: fn(&mut snapshot::Cluster)) -> Cluster {
    let mut fixture = snapshot::Cluster::primary_and_replicas(1);
    fixture.look();
    happened(&mut fixture);
    cluster("shop", &mut fixture)
}

/// Returns the topology line of `r1`.
fn line(cluster: &Cluster) -> String {
    text(cluster, Layout::Plain).lines().find(|line| line.contains("r1:")).unwrap().to_owned()
}

/// Enables semi-sync on the replica, both as a source and as a replica. `active` sets whether the two roles are
/// operational.
fn semi_sync(fixture: &mut snapshot::Cluster, active: bool) {
    fixture.semi_sync(1);
    let mut source = fixture.server("p").observation.semi_sync.source.clone();
    source.as_mut().unwrap().active = active;
    let semi_sync = &mut replica(fixture).semi_sync;
    (semi_sync.source, semi_sync.replica_active) = (source, active);
}

#[test]
fn topology_line_uses_orchestrators_tokens() {
    type Change = fn(&mut snapshot::Cluster);
    let cases: &[(Change, &str)] = &[
        (|_| {}, "+ r1:3306 [0s,ok,9.7.4,ro,ROW,>>,GTID]"),
        (|fixture| replica(fixture).channels[0].seconds_behind = Some(20), "+ r1:3306 [20s,ok,9.7.4,ro,ROW,>>,GTID]"),
        (|fixture| replica(fixture).channels[0].seconds_behind = Some(21), "+ r1:3306 [21s,lag,9.7.4,ro,ROW,>>,GTID]"),
        (|fixture| replica(fixture).channels[0].seconds_behind = None, "+ r1:3306 [null,ok,9.7.4,ro,ROW,>>,GTID]"),
        (
            |fixture| {
                let channel = &mut replica(fixture).channels[0];
                (channel.seconds_behind, channel.delay_s) = (Some(3610), 3600);
            },
            "+ r1:3306 [3610s,ok,9.7.4,ro,ROW,>>,GTID]",
        ),
        (
            |fixture| replica(fixture).channels[0].applier_running = false,
            "- r1:3306 [null,nonreplicating,9.7.4,ro,ROW,>>,GTID]",
        ),
        (
            |fixture| {
                let channel = &mut replica(fixture).channels[0];
                channel.receiver = Receiver::Stopped;
                channel.applied_position.0 = "//binlog.000001:4".to_owned();
            },
            "- r1:3306 [detached,nonreplicating,9.7.4,ro,ROW,>>,GTID]",
        ),
        (|fixture| fixture.fail("r1", FailureKind::Refused), "- r1:3306 [unknown,invalid,9.7.4,ro,ROW,>>,GTID]"),
        (
            |fixture| {
                fixture.server("r1").looked_at = false;
                fixture.advance(11_000);
            },
            "- r1:3306 [unknown,unchecked,9.7.4,ro,ROW,>>,GTID]",
        ),
        (|fixture| replica(fixture).settings.read_only = false, "+ r1:3306 [0s,ok,9.7.4,rw,ROW,>>,GTID]"),
        (|fixture| replica(fixture).settings.log_bin = false, "+ r1:3306 [0s,ok,9.7.4,ro,nobinlog,GTID]"),
        (|fixture| replica(fixture).settings.log_replica_updates = false, "+ r1:3306 [0s,ok,9.7.4,ro,ROW,GTID]"),
        (
            |fixture| replica(fixture).settings.binlog_format = BinlogFormat::Mixed,
            "+ r1:3306 [0s,ok,9.7.4,ro,MIXED,>>,GTID]",
        ),
        (|fixture| replica(fixture).settings.gtid_mode = GtidMode::Off, "+ r1:3306 [0s,ok,9.7.4,ro,ROW,>>]"),
        (
            |fixture| replica(fixture).executed = transactions(1, 100).union(&transactions(2, 3)),
            "+ r1:3306 [0s,ok,9.7.4,ro,ROW,>>,GTID:errant]",
        ),
        (|fixture| semi_sync(fixture, true), "+ r1:3306 [0s,ok,9.7.4,ro,ROW,>>,GTID,semi:master,semi:replica]"),
        (|fixture| semi_sync(fixture, false), "+ r1:3306 [0s,ok,9.7.4,ro,ROW,>>,GTID]"),
        (
            |fixture| replica(fixture).facts.server_alias = Some("reports".to_owned()),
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
