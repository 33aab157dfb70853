//! Upgrades, mistakes and crashes on a standby that follows a repository.

use std::fs;

use serde_json::{Value, json};

use super::{
    pair::{self, Pair, READY, Session, assert_read_only, head, set_role, standby},
    repository::Bucket,
};
use crate::{
    backups::is_protected,
    fixture::{MYSQL_8_0, MYSQL_8_4, condition, ensure, holds, sites::Located, small_spec, stays, text, until},
};

#[test]
fn each_fault_is_named_and_loses_nothing() {
    let (bucket, pair) = (Bucket::start(), Pair::new("faults"));
    let (east, west) = (&pair.east, &pair.west);
    let spec = || small_spec(&json!({ "image": MYSQL_8_0 }));
    pair.case("a new primary side waits until it can tell that the other side has no data");
    bucket.east.cut();
    east.create(&bucket.side(east, spec(), ("east", "west"), "Primary"));
    east.wait("the reason", |it| text(&condition(it, READY)["message"]).contains("whether the other side has data"));
    stays(|| assert!(standby(east).is_null()));
    bucket.connect();
    east.settle();
    east.create_account();
    pair.write_to(&[east]);
    east.wait("a backup", is_protected);

    pair.case("both sides crash during the first copy");
    let mut spec = bucket.side(west, spec(), ("west", "east"), "Standby");
    west.create(&spec);
    until("the restore", || west.try_exec("shop-1", &["test", "-d", "/var/lib/mysql/clone"]));
    west.signal("KILL", "shop-1", "baton");
    east.crash_primary();
    pair.assert_in_step(east, west);

    pair.case("the primary side is upgraded first");
    east.change(&json!({ "image": MYSQL_8_4 }));
    assert!(west.wait_for_reason(READY, "SourceTooNew").contains("upgrade this cluster"));
    east.settle();
    pair.write_to(&[east]);
    west.change(&json!({ "image": MYSQL_8_4 }));
    west.settle();
    pair.assert_in_step(east, west);

    spec["instances"]["image"] = json!(MYSQL_8_4);
    is_recreated(&pair, &bucket, &spec);
    is_stopped(&pair);
    names_a_foreign_history(&pair, &bucket);
    names_an_expired_archive(&pair, &bucket);
    promotes_across_a_crash(&pair);

    pair.case("the section standby is removed from the primary side, and added again");
    pair.write_to(&[west]);
    west.patch(&json!({ "standby": null }));
    west.wait("no standby", |it| it["status"]["standby"].is_null() && it["status"]["formerSideId"].is_string());
    spec["standby"]["role"] = json!("Primary");
    west.patch(&json!({ "standby": spec["standby"] }));
    west.wait("the term", |it| it["status"]["standby"]["term"] == 2);
    pair.writes();
    pair.assert_in_step(west, east);
}

fn is_recreated(pair: &Pair, bucket: &Bucket, spec: &Value) {
    let (east, west) = (&pair.east, &pair.west);
    pair.case("the standby is deleted, and applied again without its section standby");
    let (instances, id) = (west.instances(), standby(west)["id"].take());
    west.kubectl(&["delete", "mysqlcluster", "shop", "--cascade=foreground"]);
    let mut plain = spec.clone();
    plain.as_object_mut().unwrap().remove("standby");
    west.create(&plain);
    assert!(west.wait_for_reason(READY, "SourceUnavailable").contains("belong to a standby"));
    west.settle();
    stays(|| assert_read_only(west));
    west.create(spec);
    pair.write_to(&[east]);
    pair.assert_in_step(east, west);
    assert_eq!((west.instances(), standby(west)["id"].take()), (instances, id));

    pair.case("the primary side is deleted and applied again, which starts a new history");
    let spec = east.object()["spec"].take();
    east.kubectl(&["delete", "mysqlcluster", "shop", "--cascade=foreground"]);
    bucket.west.cut();
    east.create(&spec);
    east.settle();
    pair.write_to(&[east]);
    east.wait("a backup", is_protected);
    bucket.connect();
    pair.assert_in_step(east, west);
}

fn is_stopped(pair: &Pair) {
    pair.case("the standby is stopped, and started again");
    pair.write_to(&[&pair.east]);
    pair.west.change(&json!({ "stopped": true }));
    pair.west.wait_for_reason(READY, "Stopped");
    pair.west.wait("no pods", |_| pair.west.pods().is_empty());
    pair.west.change(&json!({ "stopped": false }));
    pair.assert_in_step(&pair.east, &pair.west);
}

fn names_a_foreign_history(pair: &Pair, bucket: &Bucket) {
    let (east, west) = (&pair.east, &pair.west);
    pair.case("the standby is pointed to another cluster");
    let other = Located::new(east.site, "faults-other");
    let mut spec = small_spec(&json!({ "count": 1 }));
    spec["backup"] = bucket.prefix(&other, "other");
    other.create(&spec);
    other.wait("a backup", is_protected);
    let follow = |prefix: &str| west.patch(&json!({ "standby": { "repository": { "s3": { "prefix": prefix } } } }));
    follow("other");
    assert!(west.wait_for_reason(READY, "WrongSource").contains("no transaction in common"));
    assert!(east.wait_for_reason(READY, "Lagging").contains("WrongSource"));
    follow("east");
    pair.assert_in_step(east, west);
}

fn names_an_expired_archive(pair: &Pair, bucket: &Bucket) {
    let (east, west) = (&pair.east, &pair.west);
    pair.case("the archive expires while the standby cannot read it");
    bucket.west.cut();
    west.wait_for_reason(READY, "SourceUnavailable");
    west.request("mysql.baton.dev/recopy");
    west.wait("the delay", |it| text(&condition(it, READY)["message"]).contains("waits until the source can be read"));
    west.kubectl(&["annotate", "mysqlcluster", "shop", "mysql.baton.dev/recopy-"]);
    pair.write_to(&[east]);
    let segments = bucket.folder("east").join(text(&east.status()["backup"]["history"])).join("binlog");
    let list = || Vec::from_iter(fs::read_dir(&segments).unwrap().map(|entry| entry.unwrap().path()));
    let before = list().len();
    let expired = until("a segment", || ensure(list().len() >= before + 2, "none is new").map(|()| list()));
    east.apply_resource("MysqlBackup", "newer", &json!({ "clusterName": "shop" }));
    until("the backup", || ensure(east.get("mysqlbackups", "newer")?["status"]["phase"] == "Succeeded", "running"));
    expired.iter().for_each(|file| fs::remove_file(file).unwrap());
    bucket.connect();
    assert!(west.wait_for_reason(READY, "FellBehind").contains("archive lacks transactions"));
    pair::recopy(west);
    pair.assert_in_step(east, west);
}

fn promotes_across_a_crash(pair: &Pair) {
    let (east, west) = (&pair.east, &pair.west);
    pair.case("a MysqlUser and the proxy wait on the standby");
    for side in [east, west] {
        side.apply_resource("MysqlUser", "reports", &json!({ "clusterName": "shop" }));
    }
    east.wait_for_user("reports");
    until("the reason", || {
        let reason = text(&condition(&west.get("mysqlusers", "reports")?, "Ready")["reason"]);
        ensure(reason == "ClusterNotReady", reason)
    });
    west.turn_proxy_on();
    until("a read through the proxy", || west.log_in(&west.secret("shop-admin")));
    pair.assert_in_step(east, west);

    pair.case("the heads of both sides crash during the promotion");
    let old = head(west);
    let mut blocker = Session::open(west, &old);
    blocker.run("LOCK TABLES app.writes READ");
    pair.write_to(&[east, west]);
    set_role(west, "Primary");
    set_role(east, "Standby");
    west.wait("the promotion", |it| it["status"]["standby"]["phase"] == "Promoting");
    stays(|| assert!(!holds(&west.object(), "Writable")));
    west.signal("KILL", &old, "baton");
    east.signal("KILL", &head(east), "baton");
    pair::wait_for_primary(west);
    pair.writes();
    west.wait_for_user("reports");
    let message = text(&condition(&west.get("mysqlusers", "reports").unwrap(), "Ready")["message"]);
    assert!(message.contains("warning: each side of spec.standby generates another password"), "{message}");
    for password in [east, west].map(|side| side.secret("reports")["password"].clone()) {
        let mut secret = west.secret("reports");
        secret.insert("password".to_owned(), password);
        assert_eq!(until("a login with each side's password", || west.log_in(&secret)), "reports@%");
    }
    pair.assert_in_step(west, east);
}
