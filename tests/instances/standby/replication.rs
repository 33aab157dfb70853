//! Two sides that replicate from each other, at first without a bucket.

use baton::mysql::dialect::instance::server::HAS_REPLICAS;
use serde_json::{Value, json};

use super::{
    pair::{self, Pair, READY, assert_read_only, head, set_role, standby},
    repository::Bucket,
};
use crate::{
    backups::is_protected,
    fixture::{
        condition, ensure, holds, items,
        sites::{EAST, Link, Located, NODE, WEST},
        small_spec, stays, text, until,
    },
};

/// Each side's link to the replica Service of the other.
pub(super) struct Links {
    pub(super) to_west: Link,
    pub(super) to_east: Link,
}

impl Links {
    pub(super) fn new() -> Self {
        Self { to_west: Link::new(&EAST, &WEST), to_east: Link::new(&WEST, &EAST) }
    }

    pub(super) fn connect(&self, pair: &Pair) {
        for (link, side) in [(&self.to_west, &pair.west), (&self.to_east, &pair.east)] {
            if let Ok(service) = side.get("services", "shop-replicas") {
                link.lead_to(&format!("{}:3306", text(&service["spec"]["clusterIP"])));
            }
        }
    }
}

/// Returns `spec.standby`, and creates its Secret. `ca` has signed the other side's certificate.
pub(super) fn section(side: &Located, role: &str, link: &Link, ca: Option<&str>) -> Value {
    let mut data = json!({ "username": "standby", "password": "Both-sides-1" });
    let mut server = json!({ "host": NODE.to_string(), "port": link.port, "secretName": "link" });
    if let Some(ca) = ca {
        (data["ca.crt"], server["tlsName"]) = (json!(ca), json!(format!("shop.{}.svc", side.namespace)));
    }
    side.apply(&json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "link" }, "stringData": data }));
    json!({ "role": role, "server": server })
}

#[test]
fn standby_replicates_and_the_repository_closes_a_gap() {
    let links = Links::new();
    let pair = Pair::new("link");
    let (east, west) = (&pair.east, &pair.west);
    create(&pair, &links);

    pair.case("the primary side fails over under writers");
    pair.write_to(&[east]);
    east.crash_primary();
    pair.writes();
    pair.assert_in_step(east, west);

    pair.case("each replica of the primary side in turn stops replicating");
    pair.write_to(&[east]);
    for replica in east.replicas() {
        begin_maintenance(east, &replica);
        east.sql(&replica, "STOP REPLICA");
        pair.writes();
        pair::wait_for_arrival(east, west);
        east.patch(&json!({ "maintenance": null }));
        east.sql(&replica, "START REPLICA");
        east.settle();
    }

    pair.case("change the sides, and back");
    set_role(west, "Primary");
    pair.change_sides(east, west, || set_role(east, "Standby"));
    set_role(east, "Primary");
    pair.change_sides(west, east, || demote_with_a_prepared_transaction(west));
    assert_eq!(east.sql(&east.primary(), "SELECT id FROM xa.t"), "1");

    survives_crashes_during_a_change(&pair, &links);
    closes_a_gap(&pair, &links);
    promotes_behind_a_stopped_applier(&pair, &links);
}

fn begin_maintenance(side: &Located, instance: &str) {
    let window = json!({ "servers": [side.address(instance)], "reason": "test", "until": "2999-01-01T00:00:00Z" });
    side.patch(&json!({ "maintenance": [window] }));
    side.wait("the maintenance", |it| it["status"]["observedGeneration"] == it["metadata"]["generation"]);
}

fn demote_with_a_prepared_transaction(side: &Located) {
    let primary = side.primary();
    side.sql(
        &primary,
        "CREATE DATABASE xa; CREATE TABLE xa.t (id INT PRIMARY KEY); \
         XA START 'x'; INSERT INTO xa.t VALUES (1); XA END 'x'; XA PREPARE 'x'",
    );
    set_role(side, "Standby");
    side.wait("the advice", |it| text(&condition(it, READY)["message"]).contains("XA RECOVER"));
    stays(|| assert_eq!(standby(side)["phase"], "Demoting"));
    side.sql(&primary, "XA COMMIT 'x'");
}

fn create(pair: &Pair, links: &Links) {
    let (east, west) = (&pair.east, &pair.west);
    pair.case("a running cluster gets a standby");
    east.create(&small_spec(&json!({})));
    east.settle();
    east.create_account();
    pair.write_to(&[east]);
    east.patch(&json!({ "standby": section(east, "Primary", &links.to_west, None) }));
    east.settle();
    links.connect(pair);
    let (mut spec, ca) = (small_spec(&json!({})), east.secret("shop-admin").remove("ca.crt").unwrap());
    spec["standby"] = section(west, "Standby", &links.to_east, Some(&ca));
    west.create(&spec);
    west.wait_for_reason(READY, "Following");
    west.settle();
    links.connect(pair);
    assert_eq!(standby(west)["route"], "Replication");
    east.wait_for_reason(READY, "Primary");
    pair.assert_in_step(east, west);
    assert_eq!(items(&east.status()["servers"]).len(), 3, "the standby is no server of the primary side");
    for replica in east.replicas() {
        assert_eq!(east.sql(&replica, HAS_REPLICAS), "0", "a shutdown must not wait for the standby to take over");
    }
}

fn survives_crashes_during_a_change(pair: &Pair, links: &Links) {
    let (east, west) = (&pair.east, &pair.west);
    pair.case("the link is down during a demotion, and both the fenced primary and the head crash");
    pair.write_to(&[east, west]);
    [&links.to_west, &links.to_east].iter().for_each(|link| link.cut());
    east.wait_for_reason(READY, "SourceUnavailable");
    pair.writes();
    set_role(west, "Primary");
    set_role(east, "Standby");
    east.wait("the fence", |it| it["status"]["standby"]["phase"] == "Demoting" && !holds(it, "Writable"));
    east.signal("KILL", &east.primary(), "mysqld");
    west.signal("KILL", &head(west), "mysqld");
    west.wait("the advice", |it| text(&condition(it, READY)["message"]).contains("acceptDataLoss"));
    links.connect(pair);
    pair::wait_for_primary(west);
    pair.writes();
    pair.assert_in_step(west, east);
}

/// Makes the primary side commit and purge transactions while the standby cannot reach it.
fn purge_unsent(pair: &Pair, links: &Links, wait_for_archive: bool) {
    let (east, west) = (&pair.east, &pair.west);
    links.to_west.cut();
    east.wait("the lost link", |it| text(&condition(it, READY)["message"]).contains("does not respond"));
    pair.write_to(&[west]);
    pair.stop_writers();
    if wait_for_archive {
        pair::wait_for_arrival(west, east);
    }
    let all = pair::executed(west, &west.primary());
    for instance in west.instances() {
        west.sql(&instance, &format!("DO WAIT_FOR_EXECUTED_GTID_SET('{all}', 60); FLUSH LOCAL BINARY LOGS"));
        until("the purge", || {
            let left = west.sql(&instance, "PURGE BINARY LOGS BEFORE NOW() + INTERVAL 1 DAY; SELECT GTID_SUBTRACT(@@global.gtid_executed, @@global.gtid_purged)");
            ensure(left.is_empty(), left)
        });
    }
    links.connect(pair);
}

fn closes_a_gap(pair: &Pair, links: &Links) {
    let (east, west, bucket) = (&pair.east, &pair.west, Bucket::start());
    pair.case("the source has purged its logs");
    purge_unsent(pair, links, false);
    assert!(east.wait_for_reason(READY, "FellBehind").contains("recopy"));
    pair::recopy(east);
    pair.assert_in_step(west, east);

    pair.case("with a repository too, the archive takes the place of the link");
    west.patch(&json!({ "backup": bucket.prefix(west, "west") }));
    west.wait("a backup", is_protected);
    east.patch(&json!({ "standby": { "repository": bucket.prefix(east, "west") } }));
    purge_unsent(pair, links, true);
    east.wait("replication", |it| it["status"]["standby"]["route"] == "Replication");

    pair.case("a primary side that still runs stops when it sees that it was replaced");
    [&links.to_west, &links.to_east, &bucket.east].iter().for_each(|link| link.cut());
    pair::force(east);
    links.connect(pair);
    bucket.connect();
    west.wait("the fence", |it| it["status"]["standby"]["phase"] == "Standby" && !holds(it, "Writable"));
    assert_read_only(west);

    pair.case("it has nothing of its own, so it follows without a new copy");
    set_role(west, "Standby");
    pair.write_to(&[east]);
    pair.assert_in_step(east, west);
}

fn promotes_behind_a_stopped_applier(pair: &Pair, links: &Links) {
    let (east, west) = (&pair.east, &pair.west);
    pair.case("the only server that the standby can reach has a stopped applier, and a loss is accepted");
    let replica = east.replicas().remove(0);
    begin_maintenance(east, &replica);
    links.to_east.cut();
    pair.write_to(&[east]);
    east.sql(&replica, "STOP REPLICA SQL_THREAD");
    pair.writes();
    pair.stop_writers();
    links.to_east.lead_to(&east.address(&replica));
    west.wait("the cause", |it| text(&condition(it, READY)["message"]).contains("has stopped replicating"));
    pair::force(west);
    pair::wait_for_primary(west);
    assert!(pair::executed(west, &west.primary()).contains(&pair::executed(east, &replica)));
    east.wait_for_reason(READY, "Diverged");
    assert_read_only(east);
}
