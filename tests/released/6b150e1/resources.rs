//! A program written against release 6b150e1 that builds resources.

use baton::api::{
    MysqlCluster, MysqlClusterSpec, MysqlFailover, MysqlFailoverSpec, MysqlSwitchover, MysqlSwitchoverSpec,
    common::Duration,
    mysql_cluster::{Detection, Failover, Mode, PromotionRule, Server, Tier},
    mysql_failover::{FORCED, FailoverCause, LostRole},
};
use serde_json::{Value, json};

fn accepted(resource: &impl serde::Serialize) -> Value {
    let object = json!(resource);
    assert_eq!(crate::schema::broken(&object, None), [""; 0], "{object}");
    object
}

#[test]
fn cluster_is_accepted_with_the_released_defaults() {
    let server = |host: &str| Server {
        host: host.to_owned(),
        port: 3306,
        zone: None,
        region: None,
        labels: Default::default(),
        promotion: Some(PromotionRule::Prefer),
    };
    let spec = MysqlClusterSpec {
        servers: vec![server("db-1"), server("db-2")],
        detection: Detection { tier: Tier::Relaxed, ..Detection::default() },
        failover: Failover { mode: Mode::DetectOnly, ..Failover::default() },
        // A literal with every field of 6b150e1 does not compile, because release 0b8b100 requires three more.
        ..serde_json::from_value(json!({ "credentials": { "secretName": "accounts" } })).unwrap()
    };
    let spec = &accepted(&MysqlCluster::new("shop", spec))["spec"];
    assert_eq!([&spec["durability"]["mode"], &spec["failover"]["rebuild"]], ["AsFound", "Never"]);
}

#[test]
fn requests_are_accepted() {
    let switchover = MysqlSwitchoverSpec {
        cluster_name: "shop".to_owned(),
        to: Some("db-2:3306".to_owned()),
        dry_run: false,
        max_write_block: Duration::from_ms(3000),
        not_before: None,
        deadline: None,
        reason: Some("new kernel".to_owned()),
        requested_by: None,
    };
    assert_eq!(accepted(&MysqlSwitchover::new("move", switchover))["spec"]["maxWriteBlock"], "3s");
    let failover = MysqlFailoverSpec {
        cluster_name: "shop".to_owned(),
        cause: FailoverCause { analysis: FORCED.to_owned(), server: None, reason: Some("failing disk".to_owned()) },
        role: LostRole::Primary,
        candidate: None,
        skip_hooks: false,
        gone_servers: Vec::new(),
    };
    assert_eq!(accepted(&MysqlFailover::new("disk", failover))["spec"]["cause"]["analysis"], "Forced");
}
