//! Two sides that share only a bucket.

use std::path::PathBuf;

use baton::testing::storage::{KEY, Storage};
use serde_json::{Value, json};

use super::pair::{self, Pair, READY, assert_read_only, executed, head, scale_operator, set_role, standby};
use crate::{
    backups::{is_protected, plugin, repository},
    fixture::{
        commands::RUNTIME,
        condition, ensure,
        sites::{EAST, Link, Located, NODE, WEST},
        small_spec, stays, text, until,
    },
};

const EVENT: &str = "SELECT STATUS FROM information_schema.EVENTS ORDER BY EVENT_NAME";

/// The bucket, and each side's link to it.
pub(super) struct Bucket {
    storage: Storage,
    pub(super) east: Link,
    pub(super) west: Link,
}

impl Bucket {
    pub(super) fn start() -> Self {
        EAST.enter();
        let storage = RUNTIME.block_on(Storage::start_at(NODE)).unwrap();
        storage.bucket("backups").unwrap();
        let bucket = Self { storage, east: Link::new(&EAST, &EAST), west: Link::new(&WEST, &EAST) };
        bucket.connect();
        bucket
    }

    pub(super) fn connect(&self) {
        [&self.east, &self.west].iter().for_each(|link| link.lead_to(&format!("{NODE}:{}", self.storage.port())));
    }

    /// Returns a repository in the spec of `side`, and creates its Secrets.
    pub(super) fn prefix(&self, side: &Located, prefix: &str) -> Value {
        let link = if std::ptr::eq(side.site, &raw const *EAST) { &self.east } else { &self.west };
        let mut spec = repository(side, &self.storage, KEY);
        (spec["s3"]["prefix"], spec["s3"]["endpoint"]) =
            (json!(prefix), json!(format!("https://{NODE}:{}", link.port)));
        spec
    }

    /// Adds the repositories of both sides to a spec.
    pub(super) fn side(&self, side: &Located, mut spec: Value, (own, other): (&str, &str), role: &str) -> Value {
        spec["backup"] = self.prefix(side, own);
        spec["standby"] = json!({ "role": role, "repository": self.prefix(side, other) });
        spec
    }

    /// Returns the directory that holds the objects of a prefix.
    pub(super) fn folder(&self, prefix: &str) -> PathBuf {
        self.storage.bucket("backups").unwrap().join(prefix)
    }
}

#[test]
fn sides_change_twice_and_one_is_lost_and_comes_back() {
    let (bucket, pair) = (Bucket::start(), Pair::new("sides"));
    let (east, west) = (&pair.east, &pair.west);
    create(&pair, &bucket);
    survives_failovers_and_updates(&pair, &bucket);

    pair.case("both sides are told to be the primary");
    set_role(west, "Primary");
    assert!(west.wait_for_reason(READY, "SourceWritable").contains("acceptDataLoss to 1"));
    assert!(west.try_patch(&json!({ "standby": null })).unwrap_err().contains("only from the primary side"));
    stays(|| assert_read_only(west));
    pair.writes();

    pair.case("change the sides in the manifests");
    let before = east.sql(&east.primary(), "SELECT DATE_FORMAT(UTC_TIMESTAMP(), '%Y-%m-%dT%H:%i:%sZ')");
    pair.change_sides(east, west, || set_role(east, "Standby"));
    assert_read_only(east);
    assert_eq!(west.sql(&west.primary(), EVENT), "DISABLED\nENABLED");

    pair.case("a demotion is reverted");
    plugin(west, &["demote", "shop"]).unwrap();
    east.wait_for_reason(READY, "BothStandby");
    assert_eq!(standby(east)["wouldLose"], "nothing");
    plugin(west, &["promote", "shop"]).unwrap();

    pair.case("change back with the plugin, and repeat each step");
    pair.change_sides(west, east, || {
        for _ in 0..2 {
            plugin(east, &["promote", "shop", "--no-wait"]).unwrap();
            println!("{}", plugin(west, &["demote", "shop"]).unwrap());
        }
    });
    println!("{}", plugin(west, &["status", "shop"]).unwrap());
    restores_on_either_side(&pair, &before);
    loses_the_east(&pair, &bucket);

    pair.case("the side that was lost becomes the primary again");
    set_role(east, "Primary");
    pair.change_sides(west, east, || set_role(west, "Standby"));
    [east, west].iter().for_each(|side| drop(side.wait("backups", |it| crate::fixture::holds(it, "BackedUp"))));
}

fn create(pair: &Pair, bucket: &Bucket) {
    let (east, west) = (&pair.east, &pair.west);
    pair.case("a standby waits for its source");
    let spec = |side, own, other, role| bucket.side(side, small_spec(&json!({})), (own, other), role);
    let mut wrong_key = spec(west, "west", "east", "Standby");
    wrong_key["standby"]["repository"].as_object_mut().unwrap().remove("encryption");
    west.create(&wrong_key);
    let first = spec(east, "east", "west", "Primary");
    east.create(&first);
    assert!(west.wait_for_reason(READY, "CopyFailed").contains("has no archive of another cluster"));
    east.settle();
    east.create_account();
    let event =
        |name, status| format!("CREATE DEFINER = app EVENT app.{name} ON SCHEDULE EVERY 1 DAY {status} DO DO 0");
    east.sql(&east.primary(), &event("off", "DISABLE"));
    pair.write_to(&[east]);
    east.wait("a backup", is_protected);

    pair.case("the key is missing");
    west.wait("the error", |it| text(&condition(it, READY)["message"]).contains("encrypted"));
    west.create(&spec(west, "west", "east", "Standby"));
    west.wait_for_reason(READY, "Following");
    east.sql(&east.primary(), &event("runs", "ENABLE"));
    pair::wait_for_arrival(east, west);
    pair.assert_in_step(east, west);
    assert_read_only(west);
    east.wait_for_reason(READY, "Primary");
    west.wait("a backup of the standby", is_protected);
    assert_eq!(west.log_in(&west.secret("shop-admin")).unwrap(), "baton_admin@%");
}

fn survives_failovers_and_updates(pair: &Pair, bucket: &Bucket) {
    let (east, west) = (&pair.east, &pair.west);
    pair.write_to(&[east]);
    pair.case("the head of the standby crashes, and so does the primary");
    let old = head(west);
    west.signal("STOP", &old, "baton");
    west.signal("KILL", &old, "mysqld");
    east.crash_primary();
    west.wait("another head", |it| it["status"]["standby"]["head"] != old);
    pair::wait_for_arrival(east, west);
    west.signal("CONT", &old, "baton");

    pair.case("a rolling update of the standby, and new passwords on the primary side");
    east.request("mysql.baton.dev/rotate-passwords");
    west.settle();
    let pods = west.pods();
    west.request("mysql.baton.dev/restart");
    until("new pods", || ensure(west.deleted_since(&pods).len() == 3, "some are old"));
    west.settle();
    assert!(west.list("mysqlfailovers").is_empty() && west.list("mysqlswitchovers").is_empty());

    pair.case("the bucket is down");
    bucket.west.cut();
    assert!(west.wait_for_reason(READY, "SourceUnavailable").contains("does not respond"));
    west.wait("the loss", |it| text(&it["status"]["standby"]["wouldLose"]).contains("commits after 20"));
    bucket.connect();

    pair.case("the prefix of the primary side is mistyped");
    let prefix = |name: &str| json!({ "standby": { "repository": { "s3": { "prefix": name } } } });
    east.patch(&prefix("nowhere"));
    east.wait_for_reason(READY, "SourceUnavailable");
    pair.writes();
    east.patch(&prefix("west"));
    pair.assert_in_step(east, west);
    until("the standby's own administrator", || west.log_in(&west.secret("shop-admin")));
    pair.write_to(&[east]);
}

/// Tests the restore of a time before the changes of sides, and of the latest state, from the history of the west.
fn restores_on_either_side(pair: &Pair, time: &str) {
    pair.case("one history restores the times before and after the changes of sides");
    for (name, target) in [("before", json!({ "time": time })), ("latest", json!({}))] {
        pair.west.apply_resource("MysqlBackup", name, &json!({ "clusterName": "shop", "testOnly": target }));
        let status = until("the test", || {
            let status = pair.west.get("mysqlbackups", name)?["status"].take();
            ensure(status["phase"] == "Succeeded" || status["phase"] == "Failed", text(&status["message"]))
                .map(|()| status)
        });
        assert_eq!(status["phase"], "Succeeded", "{status}");
    }
}

fn loses_the_east(pair: &Pair, bucket: &Bucket) {
    let (east, west) = (&pair.east, &pair.west);
    pair.case("the east loses its network, confirms more writes, and then loses power");
    bucket.east.cut();
    pair.write_to(&[east]);
    let unsent = pair.take_writers().unwrap();
    let (instances, last) = (east.instances(), executed(east, &east.primary()));
    scale_operator(east, 0);
    instances.iter().for_each(|instance| east.signal("KILL", instance, "baton"));

    pair.case("the west is promoted only after the loss is accepted");
    set_role(west, "Primary");
    west.wait_for_reason(READY, "SourceWritable");
    pair::force(west);
    pair.write_to(&[west]);
    let address = west.service();
    assert_eq!(pair::lost(&address, &unsent) as u64, unsent.1.counts().0, "exactly the writes after the cut are lost");

    pair.case("the east returns with role Primary, never becomes writable, and exports what only it has");
    bucket.connect();
    let epoch = east.status()["epoch"].take();
    scale_operator(east, 1);
    east.wait_for_reason(READY, "Diverged");
    let export = text(
        &east.wait("the export", |it| it["status"]["standby"]["export"].is_string())["status"]["standby"]["export"],
    );
    let (instance, file) = export.split_once(':').unwrap();
    let manifest: Value =
        serde_json::from_str(&east.try_exec(instance, &["cat", &file.replace(".binlog", ".json")]).unwrap()).unwrap();
    assert_eq!(manifest["count"], last.subtract(&executed(west, &west.primary())).count());
    assert_eq!((east.status()["epoch"].take(), executed(east, instance)), (epoch, last));
    east.wait_for_event("SideReplaced", "term");

    pair.case("the east becomes the standby");
    set_role(east, "Standby");
    pair::recopy(east);
    pair.assert_in_step(west, east);
}
