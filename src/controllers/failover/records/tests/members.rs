//! Tests of the compare-and-swap that persists the set of semi-sync replicas.

use std::collections::BTreeSet;

use super::*;
use crate::core::model::membership::Membership;

fn members(ackers: &[&str]) -> Membership {
    Membership {
        source: addr("db-1:3306"),
        acks: 1,
        ackers: ackers.iter().map(|text| addr(text)).collect::<BTreeSet<_>>(),
        uuids: ackers.iter().map(|text| (addr(text), format!("uuid of {text}"))).collect(),
        persisted_read_only: Default::default(),
        protection: None,
    }
}

fn server_with_cluster() -> ApiServer {
    let server = ApiServer::new();
    server.put(
        "mysqlclusters",
        &json!({
            "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlCluster",
            "metadata": { "name": "shop", "namespace": "default" },
            "spec": { "credentials": { "secretName": "s" }, "servers": [{ "host": "db-1" }] },
            "status": { "epoch": 4 },
        }),
    );
    server
}

fn written(server: &ApiServer) -> serde_json::Value {
    server.object("mysqlclusters", "default", "shop").unwrap()["status"].clone()
}

#[tokio::test]
async fn semi_sync_replicas_are_persisted_by_idempotent_compare_and_swap() {
    let server = server_with_cluster();
    let records = Records::new(&server.client(), key());
    let (first, second) = (members(&["db-2:3306"]), members(&["db-2:3306", "db-3:3306"]));
    records.members(None, Some(&first)).await.unwrap();
    let uuids = json!({ "db-2:3306": "uuid of db-2:3306" });
    let expected = json!({ "source": "db-1:3306", "acks": 1, "ackers": ["db-2:3306"], "uuids": uuids });
    assert_eq!(written(&server)["semiSync"], expected);
    assert_eq!(written(&server)["epoch"], 4, "other status fields are kept");
    let writes = server.writes().len();
    records.members(None, Some(&first)).await.unwrap();
    assert_eq!(server.writes().len(), writes, "an equal value is not written again");
    let late = records.members(None, Some(&second)).await;
    assert!(matches!(late, Err(JournalError::Lost(_))), "{late:?}");
    records.members(Some(&first), Some(&second)).await.unwrap();
    assert_eq!(written(&server)["semiSync"]["ackers"], json!(["db-2:3306", "db-3:3306"]));
    let read = serde_json::from_value(written(&server)["semiSync"].clone()).unwrap();
    assert_eq!(membership::membership(&read), Some(second));
}

#[tokio::test]
async fn write_that_took_effect_despite_an_error_succeeds() {
    let server = server_with_cluster();
    let records = Records::new(&server.client(), key());
    server.set_faults(|call| (call.verb == Verb::Replace).then_some(Fault::DoneBut(504)));
    records.members(None, Some(&members(&["db-2:3306"]))).await.unwrap();
    assert_eq!(written(&server)["semiSync"]["acks"], 1);
    assert_eq!(server.writes().len(), 1);
}
