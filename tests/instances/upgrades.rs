//! Upgrades from one release series to the next.

use serde_json::json;

use crate::fixture::{Cluster, MYSQL_8_0, MYSQL_8_4, MYSQL_9_7, items, text};

const SERIES: &str = "SELECT SUBSTRING_INDEX(@@version, '.', 2)";

#[test]
fn upgrades_from_8_0_to_9_7_survive_a_failover() {
    let cluster = Cluster::start("upgrades", &json!({ "image": MYSQL_8_0 }));
    cluster.assert_everywhere(SERIES, "8.0");

    cluster.case("skipping 8.4 is refused");
    let pods = cluster.pods();
    cluster.change(&json!({ "image": MYSQL_9_7 }));
    assert!(cluster.reason("UpgradeRefused").contains("upgrade to 8.4 first"));
    assert_eq!(cluster.pods(), pods);

    cluster.case("8.0 to 8.4");
    cluster.assert_rolls(|| cluster.change(&json!({ "image": MYSQL_8_4 })));
    cluster.assert_everywhere(SERIES, "8.4");
    assert!(cluster.status()["quarantined"].is_null(), "an upgrade must create no errant transaction");

    cluster.case("8.4 to 9.7, and the primary crashes after the first replica is upgraded");
    let pods = cluster.pods();
    cluster.change(&json!({ "image": MYSQL_9_7 }));
    let upgraded = |it: &serde_json::Value| text(&it["version"]).starts_with("9.7") && it["state"] == "Running";
    cluster.wait("an upgraded replica", |object| items(&object["status"]["instances"]).iter().any(upgraded));
    cluster.crash_primary();
    cluster.settle_without(&pods);
    cluster.assert_everywhere(SERIES, "9.7");
    cluster.assert_no_row_is_lost();
}
