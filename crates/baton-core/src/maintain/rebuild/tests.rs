//! Tests every reason to refuse a rebuild, one change at a time.

mod prerequisites;
mod progress;

use super::*;
use crate::{
    model::{
        observation::{Downstream, Receiver, SemiSyncSource},
        policy::{InstanceRole, Policy, ServerFacts},
    },
    testing::snapshot::{Cluster, addr, policy, transactions, uuid},
};

type Change = fn(&mut Fixture);

/// The inputs for a rebuild decision. In the initial state `x` may be rebuilt: `p` replaced it, and `r1` and `r2`
/// replicate from `p`.
struct Fixture {
    policy: Policy,
    one: Quarantined,
    replaced: Option<String>,
    promoted: GtidSet,
    saved: bool,
    rebuilt: bool,
    account: bool,
    open: Option<String>,
    primary: Option<ServerAddr>,
    writable: bool,
    ackers: BTreeSet<ServerAddr>,
    probe_results: BTreeMap<ServerAddr, Result<CloneProbe, String>>,
    verify: bool,
}

fn facts() -> Facts {
    let rights = ["CLONE_ADMIN", "SYSTEM_VARIABLES_ADMIN", "CONNECTION_ADMIN", "BACKUP_ADMIN"];
    Facts {
        plugin: true,
        closed_since_start: true,
        set_only_by_baton: true,
        binlog_filtered: false,
        blocks_ddl: false,
        is_donor: false,
        has_prepared_xa: false,
        alike: [("innodb_page_size".to_owned(), "16384".to_owned())].into(),
        rights: rights.map(str::to_owned).into(),
        account: "'baton'@'%'".to_owned(),
        checks_certificates: false,
        foreign: None,
        stopped: false,
    }
}

fn fixture() -> Fixture {
    let mut cluster = Cluster::primary_and_replicas(2);
    cluster.add("x");
    let errant = transactions(4, 3);
    let shared = cluster.server("p").observation.executed.clone();
    let old = &mut cluster.server("x").observation;
    old.executed = shared.union(&errant);
    (old.settings.read_only, old.settings.super_read_only) = (true, true);
    for name in ["r1", "r2"] {
        cluster.server(name).observation.channels[0].seconds_behind = Some(0);
        cluster.server(name).observation.channels[0].source_uuid = Some(uuid(1));
    }
    let snapshot = cluster.look();
    let seen = |name: &str| {
        let observation = snapshot.servers[&addr(name)].last.clone().unwrap();
        (addr(name), Ok(CloneProbe { observation, facts: facts() }))
    };
    let mut spec = policy();
    spec.failover.rebuild = true;
    Fixture {
        policy: spec,
        one: Quarantined {
            server: addr("x"),
            version: "9.7.4".parse().unwrap(),
            record: Some("shop-7".to_owned()),
            extra: Some(errant),
            acknowledged: Acknowledged::Impossible,
            reason: "because".to_owned(),
        },
        replaced: Some(uuid(4)),
        promoted: shared,
        saved: true,
        rebuilt: false,
        account: true,
        open: None,
        primary: Some(addr("p")),
        writable: true,
        ackers: BTreeSet::new(),
        probe_results: ["p", "r1", "r2", "x"].map(seen).into(),
        verify: false,
    }
}

impl Fixture {
    fn plan(&self) -> Result<Plan, Refusal> {
        plan(&DecisionInputs {
            policy: &self.policy,
            one: &self.one,
            replaced: self.replaced.as_deref().map(|uuid| (uuid, &self.promoted)),
            saved: self.saved,
            rebuilt: self.rebuilt,
            account: self.account,
            open: self.open.as_deref(),
            primary: self.primary.as_ref().map(|addr| (addr, self.writable)),
            ackers: &self.ackers,
            probe_results: &self.probe_results,
            verify: self.verify,
        })
    }

    fn seen(&mut self, name: &str) -> &mut CloneProbe {
        self.probe_results.get_mut(&addr(name)).unwrap().as_mut().unwrap()
    }
}

/// Applies a change and returns the reason for the refusal.
fn refusal(change: impl FnOnce(&mut Fixture)) -> String {
    let mut fixture = fixture();
    change(&mut fixture);
    match fixture.plan() {
        Ok(plan) => panic!("{plan:?}"),
        Err(Refusal::Waits(reason)) => reason,
        Err(Refusal::Unfit(reason)) => format!("unfit: {reason}"),
        Err(Refusal::Doubt(reason)) => format!("doubt: {reason}"),
    }
}

/// Applies a change and returns the chosen donor and the plan's note.
fn donor(change: impl FnOnce(&mut Fixture)) -> (String, String) {
    let mut fixture = fixture();
    change(&mut fixture);
    let plan = fixture.plan().unwrap();
    (plan.donor.to_string(), plan.note)
}

#[test]
fn old_primary_is_rebuilt_if_all_preconditions_hold() {
    let fixture = fixture();
    let plan = fixture.plan().unwrap();
    assert_eq!((plan.recipient, plan.uuid), (addr("x"), uuid(4)));
    assert_eq!((plan.donor, plan.note), (addr("r1"), String::new()));
    assert_eq!(plan.extra, transactions(4, 3));
    assert_eq!(plan.allowed, fixture.probe_results[&addr("x")].as_ref().unwrap().observation.executed);
}

#[test]
fn rebuild_is_refused_if_disabled_or_not_provably_safe() {
    let cases: [(&str, Change); 13] = [
        ("spec.failover.rebuild is Never", |fixture| fixture.policy.failover.rebuild = false),
        ("a rebuild requires spec.failover.oldPrimary: Rejoin", |fixture| {
            fixture.policy.failover.old_primary = OldPrimary::Fence
        }),
        ("the cluster is paused (spec.paused)", |fixture| fixture.policy.paused = true),
        ("x:3306 is under maintenance", |fixture| assert!(fixture.policy.maintenance.insert(addr("x")))),
        (
            "review and rebuild x:3306 manually, because its errant transactions may be confirmed writes: because",
            |fixture| {
                fixture.one.acknowledged = Acknowledged::Possible;
            },
        ),
        (
            "review and rebuild x:3306 manually, because its errant transactions may be confirmed writes: because",
            |fixture| {
                fixture.one.record = None;
            },
        ),
        ("MariaDB has no CLONE; rebuild x:3306 manually (see status.quarantined[].instructions)", |fixture| {
            fixture.one.version = "10.11.6-MariaDB".parse().unwrap();
        }),
        (
            "MySQL before 8.0.17 has no CLONE; rebuild x:3306 manually (see status.quarantined[].instructions)",
            |fixture| fixture.one.version = "8.0.16".parse().unwrap(),
        ),
        ("the errant transactions on x:3306 may still grow", |fixture| fixture.one.extra = None),
        ("a rebuild of x:3306 was already attempted after this failover; rebuild it manually", |fixture| {
            fixture.rebuilt = true;
        }),
        ("recovery shop-8 is running or requested", |fixture| fixture.open = Some("shop-8".to_owned())),
        ("the errant transactions on x:3306 are not exported yet; see status.quarantined[].export", |fixture| {
            fixture.saved = false
        }),
        ("x:3306 is still listed as a semi-sync replica in status.semiSync", |fixture| {
            assert!(fixture.ackers.insert(addr("x")))
        }),
    ];
    for (reason, change) in cases {
        assert_eq!(refusal(change), reason);
    }
}

#[test]
fn rebuild_requires_a_writable_primary() {
    let cases: [(&str, Change); 9] = [
        ("the primary is unknown", |fixture| fixture.primary = None),
        ("x:3306 is the primary, which is never rebuilt", |fixture| fixture.primary = Some(addr("x"))),
        ("the primary p:3306 is under maintenance", |fixture| assert!(fixture.policy.maintenance.insert(addr("p")))),
        ("failed to probe p:3306: gone", |fixture| {
            drop(fixture.probe_results.insert(addr("p"), Err("gone".to_owned())))
        }),
        ("p:3306 has not been probed", |fixture| drop(fixture.probe_results.remove(&addr("p")))),
        ("the primary p:3306 is not writable, or is itself a replica", |fixture| fixture.writable = false),
        ("the primary p:3306 is not writable, or is itself a replica", |fixture| {
            fixture.seen("p").observation.settings.read_only = true
        }),
        ("the primary p:3306 is not writable, or is itself a replica", |fixture| {
            let channel = fixture.seen("r1").observation.channels[0].clone();
            fixture.seen("p").observation.channels.push(channel);
        }),
        ("the primary p:3306 has too few semi-sync replicas to commit", |fixture| {
            let mut cluster = Cluster::primary_and_replicas(1);
            cluster.semi_sync(1);
            let source = cluster.server("p").observation.semi_sync.source.clone().unwrap();
            fixture.seen("p").observation.semi_sync.source = Some(SemiSyncSource { clients: 0, ..source });
        }),
    ];
    for (reason, change) in cases {
        assert_eq!(refusal(change), reason);
    }
}

#[test]
fn rebuild_is_refused_if_the_server_changed_since_its_quarantine() {
    let cases: [(&str, Change); 14] = [
        ("failed to probe x:3306: gone", |fixture| {
            drop(fixture.probe_results.insert(addr("x"), Err("gone".to_owned())))
        }),
        ("the MySQL version of x:3306 has changed", |fixture| {
            fixture.seen("x").observation.identity.version = "9.7.5".parse().unwrap();
        }),
        ("super_read_only is off on x:3306", |fixture| fixture.seen("x").observation.settings.super_read_only = false),
        ("super_read_only is off on x:3306", |fixture| fixture.seen("x").observation.settings.read_only = false),
        (
            "x:3306 filters its binary log (binlog-do-db, binlog-ignore-db), so the export may be incomplete",
            |fixture| fixture.seen("x").facts.binlog_filtered = true,
        ),
        ("commits on x:3306 still wait for semi-sync ACKs", |fixture| {
            let mut cluster = Cluster::primary_and_replicas(1);
            cluster.semi_sync(1);
            let source = cluster.server("p").observation.semi_sync.source.clone().unwrap();
            fixture.seen("x").observation.semi_sync.source = Some(SemiSyncSource { waiting: 1, ..source });
        }),
        ("the applier thread is running on x:3306", |fixture| {
            let channel = fixture.seen("r1").observation.channels[0].clone();
            fixture.seen("x").observation.channels.push(channel);
        }),
        ("db-9 replicates from x:3306 or reads its binary logs", |fixture| {
            let replica = Downstream { host: "db-9".to_owned(), port: None, server_id: None, uuid: None };
            fixture.seen("x").observation.downstream.push(replica);
        }),
        ("r2:3306 replicates from x:3306", |fixture| {
            fixture.seen("r2").observation.channels[0].source_uuid = Some(uuid(4))
        }),
        ("r2:3306 replicates from x:3306", |fixture| {
            fixture.seen("r2").observation.channels[0].source = Some(addr("x"))
        }),
        // The recipient is also known under a second address.
        ("p:3306 has the same server_uuid as the server to rebuild", |fixture| {
            fixture.seen("p").observation.identity.uuid = uuid(4)
        }),
        ("r1:3306 has the same server_uuid as the server to rebuild", |fixture| {
            fixture.seen("r1").observation.identity.uuid = uuid(4)
        }),
        ("the errant transactions on x:3306 differ from the exported set", |fixture| {
            let observation = &mut fixture.seen("x").observation;
            observation.executed = observation.executed.union(&transactions(4, 4));
        }),
        ("the errant transactions on x:3306 differ from the exported set", |fixture| {
            let observation = &mut fixture.seen("p").observation;
            observation.executed = observation.executed.union(&transactions(4, 1));
        }),
    ];
    for (reason, change) in cases {
        assert_eq!(refusal(change), reason);
    }
    let received = refusal(|fixture| {
        let mut channel = fixture.seen("r1").observation.channels[0].clone();
        (channel.receiver, channel.applier_running, channel.received) = (Receiver::Stopped, false, transactions(9, 5));
        fixture.seen("x").observation.channels.push(channel);
    });
    assert_eq!(received, "the old primary's relay log has transactions that the primary lacks");
    for replaced in [None, Some(uuid(5))] {
        let message = refusal(|fixture| fixture.replaced = replaced);
        assert_eq!(message, "the MysqlFailover does not identify x:3306 (by server_uuid) as the old primary");
    }
    let order = refusal(|fixture| fixture.seen("x").observation.at = fixture.seen("x").observation.at.plus_ms(1000));
    assert_eq!(order, "the primary was not probed after x:3306; retrying");
}

#[test]
fn missing_privileges_and_certificates_are_reported() {
    let message = refusal(|fixture| assert!(fixture.seen("x").facts.rights.remove("CLONE_ADMIN")));
    assert!(message.starts_with("unfit: Baton's account lacks privileges on x:3306; rebuild it manually"), "{message}");
    assert!(message.contains("GRANT CLONE_ADMIN ON *.* TO 'baton'@'%'"), "{message}");
    let message = refusal(|fixture| {
        for name in ["p", "r1", "r2"] {
            fixture.seen(name).facts.rights.clear();
        }
    });
    let grant = "unfit: Baton's account lacks privileges on p:3306; run GRANT BACKUP_ADMIN ON *.* TO 'baton'@'%'";
    assert!(message.starts_with(grant), "{message}");
    let message = refusal(|fixture| fixture.verify = true);
    assert!(
        message.starts_with("unfit: spec.tls requires verifying the donor's certificate, but x:3306 has no CA"),
        "{message}"
    );
}

#[test]
fn donor_is_a_current_replica_without_errant_transactions() {
    assert_eq!(donor(|_| {}), ("r1:3306".to_owned(), String::new()));
    assert_eq!(
        donor(|fixture| assert!(fixture.ackers.insert(addr("r1")))).0,
        "r2:3306",
        "a replica that sends no semi-sync ACKs is preferred"
    );
    let changes: [(&str, Change); 14] = [
        ("probe failed: gone", |fixture| drop(fixture.probe_results.insert(addr("r1"), Err("gone".to_owned())))),
        ("the server is under maintenance", |fixture| assert!(fixture.policy.maintenance.insert(addr("r1")))),
        ("the server is being rebuilt", |fixture| assert!(fixture.policy.rebuilding.insert(addr("r1")))),
        ("not exactly one replication channel", |fixture| fixture.seen("r1").observation.channels.clear()),
        ("not a direct replica of the primary", |fixture| {
            let channel = &mut fixture.seen("r1").observation.channels[0];
            (channel.source, channel.source_uuid) = (Some(addr("r2")), Some(uuid(3)));
        }),
        ("receiver thread or applier thread is not running", |fixture| {
            fixture.seen("r1").observation.channels[0].receiver = Receiver::Connecting
        }),
        ("receiver thread or applier thread is not running", |fixture| {
            fixture.seen("r1").observation.channels[0].applier_running = false
        }),
        ("GTID auto-positioning is off", |fixture| fixture.seen("r1").observation.channels[0].auto_position = false),
        ("replication is filtered", |fixture| fixture.seen("r1").observation.channels[0].filtered = true),
        ("replication is delayed", |fixture| fixture.seen("r1").observation.channels[0].delay_s = 1),
        ("read_only is off", |fixture| fixture.seen("r1").observation.settings.read_only = false),
        ("errant transactions", |fixture| {
            let observation = &mut fixture.seen("r1").observation;
            observation.executed = observation.executed.union(&transactions(2, 1));
        }),
        ("replication lag is unknown or too high", |fixture| {
            fixture.seen("r1").observation.channels[0].seconds_behind = None
        }),
        ("replication lag is unknown or too high", |fixture| {
            fixture.seen("r1").observation.channels[0].seconds_behind = Some(11)
        }),
    ];
    for (reason, change) in changes {
        let (chosen, note) = donor(|fixture| {
            change(fixture);
            fixture.seen("r2").observation.channels[0].filtered = true;
        });
        assert_eq!(chosen, "p:3306", "{reason}");
        assert!(note.contains(&format!("r1:3306: {reason}")), "{reason}: {note}");
        assert_eq!(donor(change).0, "r2:3306", "{reason}");
    }
    let alone = donor(|fixture| fixture.probe_results.retain(|one, _| *one == addr("p") || *one == addr("x")));
    assert_eq!(alone.1, "cloning the primary, because no replica can be the donor: the cluster has no other replica");
}

#[test]
fn donor_and_recipient_must_be_compatible() {
    let all = |change: fn(&mut CloneProbe)| {
        refusal(|fixture| {
            for name in ["p", "r1", "r2"] {
                change(fixture.seen(name));
            }
        })
    };
    let other = all(|seen| drop(seen.facts.alike.insert("innodb_page_size".to_owned(), "8192".to_owned())));
    assert_eq!(other, "innodb_page_size differs between p:3306 and the server to rebuild");
    let blocks = all(|seen| seen.facts.blocks_ddl = true);
    assert_eq!(blocks, "p:3306 would block DDL during the clone; set clone_block_ddl = OFF");
    let other = all(|seen| seen.facts.foreign = Some("app.log".to_owned()));
    assert_eq!(
        other,
        "unfit: p:3306 has non-InnoDB tables such as app.log, which CLONE leaves empty; convert \
         them to InnoDB"
    );
    let other = all(|seen| seen.observation.identity.version = "9.6.0".parse().unwrap());
    assert_eq!(other, "cannot clone p:3306 (MySQL 9.6.0) to MySQL 9.7.4");
    let purged = all(|seen| seen.observation.purged = transactions(1, 1_000_000));
    assert_eq!(purged, "the primary has purged binary logs that a clone of p:3306 would need");
    let of = |from: &str, to: &str| {
        let (from, to): (crate::model::version::Version, crate::model::version::Version) =
            (from.parse().unwrap(), to.parse().unwrap());
        let mut fixture = fixture();
        for name in ["p", "r1", "r2"] {
            fixture.seen(name).observation.identity.version = from;
        }
        (fixture.seen("x").observation.identity.version, fixture.one.version) = (to, to);
        fixture.plan().is_ok()
    };
    assert!(of("8.0.27", "8.0.27") && of("8.0.37", "8.0.39") && of("8.4.1", "8.4.3") && of("9.7.5", "9.7.4"));
    assert!(!of("8.0.26", "8.0.26"), "a donor before 8.0.27 blocks DDL");
    assert!(!of("8.0.36", "8.0.37") && !of("8.0.17", "8.0.18") && !of("8.4.0", "9.0.0") && !of("5.7.44", "8.0.17"));
    // `CLONE` does not accept IPv6 addresses.
    let mut fixture = fixture();
    let v6: ServerAddr = "[2001:db8::1]:3306".parse().unwrap();
    let replica = fixture.probe_results.remove(&addr("r1")).unwrap();
    fixture.probe_results.remove(&addr("r2"));
    fixture.probe_results.insert(v6, replica);
    assert_eq!(fixture.plan().unwrap().donor, addr("p"));
}
