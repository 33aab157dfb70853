//! Fills every field of each schema, and expects all of it back from the types, from `status` and from `report`.

use baton_api::v1alpha1::{self as api, LABEL_FLEET, common::DURATION_PATTERN, crds};
use baton_client::testing::ApiServer;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use super::session;
use crate::{Output, logs::Operator, redact, report, status};

/// Returns a value with every field of the schema. No field has its default.
fn filled(name: &str, schema: &Value) -> Value {
    if let Some(values) = schema["enum"].as_array() {
        return values
            .iter()
            .rfind(|value| **value != schema["default"] && !value.is_null())
            .unwrap_or(&values[0])
            .clone();
    }
    match (schema["type"].as_str(), schema["properties"].as_object()) {
        (_, Some(fields)) => fields.iter().map(|(name, field)| (name.clone(), filled(name, field))).collect(),
        (Some("object"), _) => json!({ "key": filled(name, &schema["additionalProperties"]) }),
        (Some("array"), _) => json!([filled(name, &schema["items"])]),
        (Some("boolean"), _) => json!(schema["default"] != true),
        (Some("integer"), _) => json!(7),
        (Some("number"), _) => json!(7.5),
        _ if schema["format"] == "date-time" => json!("2026-12-20T10:00:00Z"),
        _ if schema["pattern"] == DURATION_PATTERN => json!("7m"),
        _ if name == "clusterName" => json!("shop"),
        // This text is also a quantity.
        _ => json!("7Gi"),
    }
}

/// Returns one object of each kind, with the plural name of the kind.
fn objects() -> Vec<(String, Value)> {
    let object = |crd: Value| {
        let mut object = filled("", &crd["versions"][0]["schema"]["openAPIV3Schema"]);
        object["apiVersion"] = json!("mysql.baton.dev/v1alpha1");
        object["kind"] = crd["names"]["kind"].clone();
        object["metadata"] = json!({ "name": "shop", "namespace": "prod", "labels": { LABEL_FLEET: "shop" } });
        (crd["names"]["plural"].as_str().unwrap().to_owned(), object)
    };
    crds::definitions().unwrap().iter().map(|crd| object(json!(crd.spec))).collect()
}

fn server() -> ApiServer {
    let server = ApiServer::new();
    for (plural, object) in objects() {
        server.put(&plural, &object);
    }
    server
}

fn assert_whole(given: &Value, found: &Value) {
    // Some times are written with microseconds.
    let found: Value = serde_json::from_str(&found.to_string().replace(".000000Z", "Z")).unwrap();
    assert!(given["spec"].as_object().is_some_and(|fields| !fields.is_empty()));
    for part in ["spec", "status"] {
        for (name, value) in given[part].as_object().into_iter().flatten() {
            assert_eq!(found[part][name], *value, "{} {part}.{name}", given["kind"]);
        }
    }
}

fn rewritten<T: Serialize + DeserializeOwned>(object: &Value) -> Value {
    json!(T::deserialize(object).unwrap())
}

#[test]
fn types_keep_every_field() {
    for (_, object) in objects() {
        let found = match object["kind"].as_str().unwrap() {
            "MysqlBackup" => rewritten::<api::MysqlBackup>(&object),
            "MysqlBackupSchedule" => rewritten::<api::MysqlBackupSchedule>(&object),
            "MysqlCluster" => rewritten::<api::MysqlCluster>(&object),
            "MysqlDatabase" => rewritten::<api::MysqlDatabase>(&object),
            "MysqlFailover" => rewritten::<api::MysqlFailover>(&object),
            "MysqlFleet" => rewritten::<api::MysqlFleet>(&object),
            "MysqlOperation" => rewritten::<api::MysqlOperation>(&object),
            "MysqlRegistration" => rewritten::<api::MysqlRegistration>(&object),
            "MysqlSwitchover" => rewritten::<api::MysqlSwitchover>(&object),
            "MysqlUser" => rewritten::<api::MysqlUser>(&object),
            kind => panic!("add {kind} to this test"),
        };
        assert_whole(&object, &found);
    }
}

#[tokio::test]
async fn status_prints_every_field() {
    let server = server();
    let given = server.object("mysqlclusters", "prod", "shop").unwrap();
    assert_eq!(given["spec"]["backup"]["autoRestore"], true);
    for output in [Output::Yaml, Output::Json] {
        for (cluster, pointer) in [(Some("shop".to_owned()), ""), (None, "/items/0")] {
            let (mut session, screen) = session(&server);
            status::run(&mut session, &status::StatusArgs { cluster, everywhere: false, output }).await.unwrap();
            let printed: Value = serde_saphyr::from_str(&screen.text()).unwrap();
            assert_whole(&given, printed.pointer(pointer).unwrap());
        }
    }
}

pub(super) async fn write_report_from(server: &ApiServer, to: &std::path::Path, anonymise: bool) {
    let operator = Operator { namespace: None, selector: "app=baton".to_owned() };
    let args = report::ReportArgs {
        cluster: "shop".to_owned(),
        operator,
        since: jiff::SignedDuration::ZERO,
        anonymise,
        to: Some(to.to_owned()),
    };
    Box::pin(report::run(&mut session(server).0, &args)).await.unwrap();
}

#[tokio::test]
async fn anonymized_report_has_no_fleet() {
    let folder = tempfile::TempDir::new().unwrap();
    let to = folder.path().join("report");
    write_report_from(&server(), &to, true).await;
    assert!(to.join("clusters").exists() && !to.join("fleets").exists());
}

#[tokio::test]
async fn report_has_every_field_that_is_no_secret() {
    let folder = tempfile::TempDir::new().unwrap();
    let to = folder.path().join("report");
    write_report_from(&server(), &to, false).await;
    for (plural, mut given) in objects() {
        let text = std::fs::read_to_string(to.join(plural.trim_start_matches("mysql")).join("shop.yaml")).unwrap();
        redact::resource(&mut given);
        assert_whole(&given, &serde_saphyr::from_str(&text).unwrap());
    }
}
