//! `MysqlUser` and `MysqlDatabase` on existing servers: creation, drift, rotation, refusals and deletion.

use std::time::Duration;

use baton::testing::{
    process::run,
    series::Series,
    servers::{Account, Server, options},
};
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, core::DynamicObject};
use mysql_async::{Conn, prelude::Queryable};
use serde_json::{Value, json};

use super::fixture::{API_SERVER, Fixture, condition, servers_of};

const USER: &str = "MysqlUser";
const DATABASE: &str = "MysqlDatabase";
const DEADLINE: Duration = Duration::from_secs(120);

/// Applies an object for the cluster `shop`, waits until its `Ready` condition has `reason`, and returns the message.
async fn apply(fixture: &Fixture, kind: &str, name: &str, mut spec: Value, reason: &str) -> String {
    spec["clusterName"] = json!("shop");
    let object =
        json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": kind, "metadata": { "name": name }, "spec": spec });
    fixture.kubernetes.apply(kind, object).await.unwrap();
    reaches(fixture, kind, name, reason).await
}

async fn reaches(fixture: &Fixture, kind: &str, name: &str, reason: &str) -> String {
    let has_reason = |object: &DynamicObject| {
        let generation = json!(object.metadata.generation);
        condition(object, "Ready").is_some_and(|it| it["reason"] == reason && it["observedGeneration"] == generation)
    };
    let waited = fixture.kubernetes.wait(kind, name, reason, DEADLINE, has_reason).await;
    let object = waited.unwrap_or_else(|error| panic!("{error}\n{}", fixture.log_tail()));
    condition(&object, "Ready").unwrap()["message"].as_str().unwrap().to_owned()
}

async fn delete(fixture: &Fixture, kind: &str, name: &str) {
    fixture.kubernetes.delete(kind, name).await.unwrap();
    fixture.until("deletion", async || fixture.kubernetes.get(kind, name).await.unwrap().is_none()).await;
}

async fn secret(fixture: &Fixture, name: &str) -> Secret {
    Api::namespaced(fixture.kubernetes.client().clone(), fixture.namespace()).get(name).await.unwrap()
}

fn key(secret: &Secret, key: &str) -> String {
    String::from_utf8(secret.data.as_ref().unwrap()[key].0.clone()).unwrap()
}

/// Checks whether `user` can log in and execute `statement`.
async fn can(server: &Server, user: &str, password: &str, statement: &str) -> bool {
    let login = options(server.addr(), Account::App).user(Some(user)).pass(Some(password)).db_name(None::<String>);
    let Ok(mut connection) = Conn::new(login).await else { return false };
    let executed = connection.query_drop(statement).await.is_ok();
    drop(connection.disconnect().await);
    executed
}

#[tokio::test]
async fn account_and_database_follow_their_objects_from_creation_to_deletion() {
    let _shared = API_SERVER.read().await;
    let topology = servers_of(Series::Mysql97, 1, &[]).await;
    let (primary, replica) = (&topology.servers[0], &topology.servers[1]);
    let fixture = Fixture::with("users", &["--users=true"]).await;
    let database = json!({ "name": "my_shop", "collation": "utf8mb4_bin", "whenDeleted": "Delete" });
    apply(&fixture, DATABASE, "orders", database.clone(), "ClusterNotFound").await;
    fixture.healthy("shop", &topology, &json!({ "domain": "shop.example" })).await;
    reaches(&fixture, DATABASE, "orders", "Ready").await;
    primary.query("CREATE DATABASE myxshop").await.unwrap();

    let grants = json!([{ "database": "my_shop", "privileges": ["all"] }]);
    let spec = |keep: &str| json!({ "grants": grants, "keepOldPassword": keep });
    apply(&fixture, USER, "orders", spec("1h"), "Ready").await;
    let generated = secret(&fixture, "orders").await;
    let (first, port) = (key(&generated, "password"), primary.addr().port());
    assert_eq!(key(&generated, "uri"), format!("mysql://orders:{first}@shop.example:{port}/my_shop"));
    assert!(can(primary, "orders", &first, "CREATE TABLE my_shop.t (id INT PRIMARY KEY)").await);
    assert!(!can(primary, "orders", &first, "USE myxshop").await, "_ must not be a wildcard");

    // Deleting the Secret rotates the password. The same reconciliation revokes the extra grants.
    primary.query("GRANT SELECT ON myxshop.* TO orders WITH GRANT OPTION").await.unwrap();
    primary.query("GRANT CONNECTION_ADMIN ON *.* TO orders").await.unwrap();
    fixture.kubernetes.delete("Secret", "orders").await.unwrap();
    run("kubectl", &["-n", fixture.namespace(), "annotate", "mysqluser", "orders", "mysql.baton.dev/reconcile=1"])
        .unwrap();
    fixture.until("exact grants", async || primary.query("SHOW GRANTS FOR orders").await.unwrap().len() == 2).await;
    let rotated = secret(&fixture, "orders").await;
    let second = key(&rotated, "password");
    assert_ne!(first, second);

    let executed = primary.value("SELECT @@global.gtid_executed").await.unwrap();
    apply(&fixture, USER, "orders", spec("2h"), "Ready").await;
    apply(
        &fixture,
        DATABASE,
        "orders",
        json!({ "name": "my_shop", "characterSet": "UTF8MB4", "whenDeleted": "Delete" }),
        "Ready",
    )
    .await;
    assert_eq!(primary.value("SELECT @@global.gtid_executed").await.unwrap(), executed, "nothing differs");
    assert_eq!(secret(&fixture, "orders").await, rotated);
    topology.caught_up(replica, primary).await.unwrap();
    assert!(can(replica, "orders", &first, "DO 1").await && can(replica, "orders", &second, "DO 1").await);
    apply(&fixture, USER, "orders", spec("0s"), "Ready").await;
    assert!(!can(primary, "orders", &first, "DO 1").await && can(primary, "orders", &second, "DO 1").await);

    let left = "SELECT (SELECT COUNT(*) FROM mysql.user WHERE User = 'orders') + \
                (SELECT COUNT(*) FROM information_schema.SCHEMATA WHERE SCHEMA_NAME = 'my_shop')";
    for (kind, spec) in [(USER, json!({ "name": "orders" })), (DATABASE, database)] {
        apply(&fixture, kind, "a-copy", spec, "Duplicate").await;
        delete(&fixture, kind, "a-copy").await;
    }
    assert_eq!(primary.value(left).await.unwrap(), "2", "deleting a duplicate drops nothing");
    delete(&fixture, USER, "orders").await;
    delete(&fixture, DATABASE, "orders").await;
    assert_eq!(primary.value(left).await.unwrap(), "0");
    assert!(!fixture.log().contains(&first) && !fixture.log().contains(&second));
}

#[tokio::test]
async fn refusals_name_their_cause_and_a_deletion_never_hangs_without_one() {
    let _shared = API_SERVER.read().await;
    let mut topology = servers_of(Series::Mysql57, 1, &[]).await;
    let fixture = Fixture::with("users-refused", &["--users=true"]).await;
    fixture.healthy("shop", &topology, &json!({})).await;
    let primary = &topology.servers[0];
    let global = |privilege: &str| json!({ "grants": [{ "database": "*", "privileges": [privilege] }] });
    apply(&fixture, USER, "repl", json!({ "adopt": true }), "ReservedName").await;
    apply(&fixture, DATABASE, "mysql", json!({}), "ReservedName").await;
    apply(&fixture, USER, "agent", global("super"), "PrivilegeRefused").await;
    primary.query("GRANT FILE ON *.* TO 'loader'@'%' IDENTIFIED BY 'loader'").await.unwrap();
    assert!(
        apply(&fixture, USER, "loader", json!({ "adopt": true }), "PrivilegeRefused").await.contains("FILE ON *.*")
    );

    let own = json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "app" }, "stringData": { "password": "it's \\ new\n" } });
    fixture.kubernetes.apply("Secret", own).await.unwrap();
    let own = secret(&fixture, "app").await;
    apply(&fixture, USER, "app", json!({}), "AccountExists").await;
    assert!(can(primary, "app", "app", "USE app").await);
    let message = apply(&fixture, USER, "app", json!({ "adopt": true }), "Ready").await;
    assert!(message.contains("line break after the password"), "{message}");
    assert!(!can(primary, "app", "it's \\ new", "USE app").await, "grants are exact");
    delete(&fixture, USER, "app").await;
    assert!(can(primary, "app", "it's \\ new", "DO 1").await, "an adopted account is retained");
    assert_eq!(secret(&fixture, "app").await, own);

    primary.query("REVOKE GRANT OPTION ON *.* FROM baton").await.unwrap();
    let message = apply(&fixture, USER, "agent", global("process"), "MissingRights").await;
    assert!(message.ends_with("GRANT PROCESS ON *.* TO 'baton'@'%' WITH GRANT OPTION"), "{message}");

    apply(&fixture, DATABASE, "scratch", json!({ "whenDeleted": "Delete" }), "Ready").await;
    topology.servers.iter_mut().rev().for_each(|server| server.crash().unwrap());
    for (kind, name) in [(USER, "agent"), (DATABASE, "scratch")] {
        fixture.kubernetes.delete(kind, name).await.unwrap();
        assert!(reaches(&fixture, kind, name, "ClusterNotReady").await.contains("set spec.whenDeleted to Retain"));
    }
    let retain = r#"{"spec":{"whenDeleted":"Retain"}}"#;
    run("kubectl", &["-n", fixture.namespace(), "patch", "mysqluser", "agent", "--type=merge", "-p", retain]).unwrap();
    fixture.until("Retain", async || fixture.kubernetes.get(USER, "agent").await.unwrap().is_none()).await;
    assert_eq!(secret(&fixture, "agent").await.metadata.owner_references, None);
    fixture.kubernetes.delete("MysqlCluster", "shop").await.unwrap();
    fixture.until("no cluster", async || fixture.kubernetes.get(DATABASE, "scratch").await.unwrap().is_none()).await;
}

#[tokio::test]
async fn account_gets_no_grants_or_password_of_another_and_survives_a_rename() {
    let _shared = API_SERVER.read().await;
    let topology = servers_of(Series::Mysql97, 0, &[]).await;
    let fixture = Fixture::with("users-shared", &["--users=true"]).await;
    fixture.kubernetes.apply_cluster("shop", &topology.addresses(), "accounts", &json!({})).await.unwrap();
    let primary = &topology.servers[0];
    for (name, grant, reason) in [
        ("etl", "SELECT ON mysql.*", "PrivilegeRefused"),
        ("dba", "SUPER ON *.*", "PrivilegeRefused"),
        ("hr", "SELECT ON payroll.*", "AccountExists"),
    ] {
        primary.query(&format!("CREATE USER {name} IDENTIFIED BY 'real'")).await.unwrap();
        primary.query(&format!("GRANT {grant} TO {name}")).await.unwrap();
        let message = apply(&fixture, USER, name, json!({ "host": "127.0.0.1", "adopt": true }), reason).await;
        assert!(message.contains(&format!("'{name}'@'%'")), "{message}");
    }
    let created = "SELECT COUNT(*) FROM mysql.user WHERE Host = '127.0.0.1' AND User IN ('etl', 'dba', 'hr')";
    assert_eq!(primary.value(created).await.unwrap(), "0");
    primary.query("SET GLOBAL mandatory_roles = 'etl'").await.unwrap();
    assert!(apply(&fixture, USER, "anyone", json!({}), "PrivilegeRefused").await.contains("every account"));
    primary.query("SET GLOBAL mandatory_roles = ''").await.unwrap();

    let grants = json!([{ "database": "odrers", "privileges": ["select"] }]);
    let web = |more: Value| {
        let mut spec = json!({ "name": "web", "grants": grants });
        json_patch::merge(&mut spec, &more);
        spec
    };
    let message = apply(&fixture, USER, "web-1", web(json!({})), "Ready").await;
    assert!(message.ends_with("warning: spec.grants names a database that does not exist: odrers"), "{message}");
    for secret in ["web-1", "accounts"] {
        apply(&fixture, USER, &format!("uses-{secret}"), json!({ "secretName": secret }), "SecretConflict").await;
    }

    // The renames change the Secret's name, keep it, and start from an object that retains its account.
    let password = key(&secret(&fixture, "web-1").await, "password");
    for (old, new, more) in [
        ("web-1", "web-2", json!({})),
        ("web-2", "web-3", json!({ "secretName": "web-2", "whenDeleted": "Retain" })),
        ("web-3", "web-4", json!({})),
    ] {
        apply(&fixture, USER, new, web(more), "Duplicate").await;
        let finalizers = async || fixture.kubernetes.get(USER, old).await.unwrap().unwrap().metadata.finalizers;
        fixture.until("a finalizer", async || finalizers().await.is_some_and(|all| !all.is_empty())).await;
        // Setting the password again would change the salt.
        let hash = async || primary.value("SELECT HEX(authentication_string) FROM mysql.user WHERE User = 'web'").await;
        let before = hash().await.unwrap();
        delete(&fixture, USER, old).await;
        reaches(&fixture, USER, new, "Ready").await;
        assert_eq!(hash().await.unwrap(), before, "{old} to {new}");
        assert!(can(primary, "web", &password, "DO 1").await, "{old} to {new}");
    }
    assert_eq!(key(&secret(&fixture, "web-4").await, "password"), password);
}

#[tokio::test]
async fn definer_is_locked_instead_of_dropped_and_a_reverted_deletion_unlocks_it() {
    let _shared = API_SERVER.read().await;
    let topology = servers_of(Series::Mysql84, 0, &[]).await;
    let fixture = Fixture::with("users-definer", &["--users=true"]).await;
    fixture.kubernetes.apply_cluster("shop", &topology.addresses(), "accounts", &json!({})).await.unwrap();
    let (primary, spec) = (&topology.servers[0], json!({ "grants": [{ "database": "app", "privileges": ["all"] }] }));
    apply(&fixture, USER, "migrations", spec.clone(), "Ready").await;
    let password = key(&secret(&fixture, "migrations").await, "password");
    primary.query("SET GLOBAL log_bin_trust_function_creators = ON").await.unwrap();
    let schema = "CREATE TABLE app.items (id INT); CREATE VIEW app.v AS SELECT * FROM app.items; \
        CREATE TRIGGER app.g BEFORE INSERT ON app.items FOR EACH ROW SET NEW.id = NEW.id + 1; \
        CREATE PROCEDURE app.p () DO 1; CREATE EVENT app.e ON SCHEDULE EVERY 1 DAY DISABLE DO DO 1";
    assert!(can(primary, "migrations", &password, schema).await);

    delete(&fixture, USER, "migrations").await;
    assert!(can(primary, "app", "app", "INSERT INTO app.items SELECT COUNT(*) FROM app.v").await);
    assert!(!can(primary, "migrations", &password, "DO 1").await);
    let names_all = |event: &DynamicObject| {
        let note = event.data["note"].as_str().unwrap_or_default();
        event.data["reason"] == "AccountLocked"
            && note.ends_with("trigger app.g, view app.v, routine app.p, event app.e")
    };
    fixture.until("the Event", async || fixture.kubernetes.list("Event").await.unwrap().iter().any(names_all)).await;

    apply(&fixture, USER, "migrations", spec.clone(), "Ready").await;
    assert!(can(primary, "migrations", &password, "DO 1").await);
    primary.query("ALTER USER migrations ACCOUNT LOCK").await.unwrap();
    delete(&fixture, USER, "migrations").await;
    assert!(apply(&fixture, USER, "migrations", spec, "Ready").await.contains("locked, which Baton does not change"));
}

#[tokio::test]
async fn password_survives_the_reverted_deletion_of_a_user_and_its_cluster_in_any_order() {
    let _shared = API_SERVER.read().await;
    let topology = servers_of(Series::Mysql84, 0, &[]).await;
    let (fixture, primary) = (Fixture::with("users-pruned", &["--users=true"]).await, &topology.servers[0]);
    let apply_both = async |spec: &Value| {
        fixture.kubernetes.apply_cluster("shop", &topology.addresses(), "accounts", &json!({})).await.unwrap();
        apply(&fixture, USER, "store", spec.clone(), "Ready").await;
    };
    // The garbage collector deletes a Secret that has an owner.
    let is_owned = async || secret(&fixture, "store").await.metadata.owner_references.is_some();
    let (user, cluster) = ((USER, "store"), ("MysqlCluster", "shop"));
    let (default, explicit) = (json!({}), json!({ "whenDeleted": "Delete" }));
    for (spec, order) in [(&default, [user, cluster]), (&default, [cluster, user]), (&explicit, [cluster, user])] {
        apply_both(spec).await;
        assert_eq!(is_owned().await, spec == &explicit);
        let password = key(&secret(&fixture, "store").await, "password");
        for (kind, name) in order {
            delete(&fixture, kind, name).await;
        }
        assert!(!is_owned().await, "{spec} {order:?}");
        apply_both(spec).await;
        assert!(can(primary, "store", &password, "DO 1").await, "{spec} {order:?}");
    }
}
