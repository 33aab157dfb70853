//! Tests a MysqlCluster that was deleted and recreated, or moved. The operator must recover the current epoch from the
//! servers.

use serde_json::json;

use super::fixture::{API_SERVER, Fixture, servers};

#[tokio::test]
async fn recreated_cluster_continues_from_the_epoch_stored_on_servers() {
    let _shared = API_SERVER.read().await;
    let mut topology = servers(2, &[]).await;
    let fixture = Fixture::new("recreated").await;
    fixture.healthy("shop", &topology, &json!({})).await;
    fixture.kubernetes.remove_cluster("shop").await.unwrap();
    let insert_epoch =
        "INSERT INTO baton.epoch (epoch, server_uuid, old_primary, written_at) VALUES (20, @@server_uuid, '', NOW())";
    topology.servers[0].query(insert_epoch).await.unwrap();
    fixture.healthy("shop", &topology, &json!({})).await;
    fixture
        .until("the status shows the stored epoch", async || {
            fixture.cluster("shop").await.data["status"]["epoch"] == 20
        })
        .await;
    topology.servers[0].crash().unwrap();
    fixture.record("shop-epoch-21", "Succeeded", |status| status["phase"] == "Succeeded").await;
}
