//! A program written against release 0b8b100 that builds resources.

use baton::api::{
    MysqlCluster, MysqlClusterSpec, MysqlFailover, MysqlFailoverSpec, MysqlSwitchover, MysqlSwitchoverSpec, MysqlUser,
    MysqlUserSpec,
    common::Duration,
    mysql_cluster::{
        Durability, DurabilityMode, Instances,
        instances::{Storage, Update},
    },
    mysql_failover::{FORCED, FailoverCause, LostRole},
    quantity::Quantity,
};
use serde_json::{Value, json};

fn accepted(resource: &impl serde::Serialize) -> Value {
    let object = json!(resource);
    assert_eq!(crate::schema::broken(&object, None), [""; 0], "{object}");
    object
}

#[test]
fn cluster_of_instances_is_accepted() {
    let size = Quantity::of_bytes(20 << 30);
    let instances = Instances {
        count: 3,
        image: "mysql:8.4".to_owned(),
        storage: Storage { size, class_name: None, grow_to: None, when_deleted: Default::default() },
        resources: None,
        config: [("max_connections".to_owned(), json!(500))].into(),
        pod_template_name: None,
        certificate_secret_name: None,
        update: Update::default(),
        replace_after: Duration::from_ms(1_800_000),
        stopped: false,
    };
    let spec = MysqlClusterSpec {
        cluster_name: None,
        domain: None,
        instances: Some(instances),
        backup: None,
        restore: None,
        servers: Vec::new(),
        pod_selector: None,
        port: 3306,
        discovery: Default::default(),
        credentials: Default::default(),
        tls: Default::default(),
        promotion: Default::default(),
        queries: None,
        durability: Durability { mode: DurabilityMode::SemiSync, acks: None, zones: None },
        detection: Default::default(),
        failover: Default::default(),
        repair: Default::default(),
        hooks: Vec::new(),
        routing: None,
        paused: false,
        maintenance: Vec::new(),
    };
    let cluster = accepted(&MysqlCluster::new("shop", spec));
    assert_eq!(cluster["spec"]["instances"]["config"], json!({ "max_connections": 500 }));
}

#[test]
fn user_is_accepted() {
    let user = MysqlUserSpec {
        cluster_name: "shop".to_owned(),
        name: None,
        host: "%".to_owned(),
        secret_name: None,
        grants: Vec::new(),
        keep_old_password: None,
        max_connections: Some(10),
        require_tls: None,
        adopt: false,
        when_deleted: None,
    };
    assert_eq!(accepted(&MysqlUser::new("orders", user))["spec"]["maxConnections"], 10);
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
