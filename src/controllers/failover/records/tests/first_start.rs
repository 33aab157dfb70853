//! Tests that the first start of a cluster is not reported as an outage.

use baton_client::records::history::summary;

use super::*;

fn reopening(epoch: u64, executor: &str) -> Recovery {
    let cause = Cause { analysis: "NoWritablePrimary".to_owned(), server: addr("db-1:3306"), reason: String::new() };
    Recovery { cause, ..recovery(epoch, executor) }
}

fn cluster(server: &ApiServer) -> serde_json::Value {
    server.object("mysqlclusters", "default", "shop").unwrap()
}

/// The cluster is at epoch 6, like one that was restored from a backup.
#[tokio::test]
async fn first_start_is_no_failover_but_a_restart_is() {
    let server = server();
    let mut object = cluster(&server);
    object["spec"] = json!({ "instances": { "count": 1, "image": "mysql:8.4", "storage": { "size": "1Gi" } } });
    server.put("mysqlclusters", &object);
    records(&server).begin(&reopening(7, "a")).await.unwrap();
    let taken = records(&server).claim("shop-7", "b", None).await.unwrap();
    assert_eq!(taken.phase, Phase::Pending, "the record holds its epoch without lastFailover");
    records(&server).save(&Recovery { phase: Phase::Succeeded, ..taken }).await.unwrap();
    let stored = all(&server).await;
    assert!(stored[0].is_first_start() && stored[0].acknowledged());
    assert_eq!(read_back(&stored[0]).timings.writable, None);
    assert_eq!(summary(&stored, "shop", false), None);
    assert_eq!(cluster(&server)["status"], json!({ "epoch": 7, "primary": "db-1:3306", "firstStart": "shop-7" }));

    records(&server).begin(&reopening(8, "b")).await.unwrap();
    assert_eq!(summary(&all(&server).await, "shop", false).unwrap().record, "shop-8");
    assert_eq!(cluster(&server)["status"]["lastFailover"]["record"], "shop-8");
}

#[tokio::test]
async fn existing_servers_have_no_first_start() {
    let server = server();
    records(&server).begin(&reopening(7, "a")).await.unwrap();
    assert!(!all(&server).await[0].is_first_start());
    assert_eq!(cluster(&server)["status"]["lastFailover"]["record"], "shop-7");
}
