//! Tests a MysqlCluster that was deleted and recreated, or moved. The operator must recover the current epoch from the
//! servers.

use serde_json::json;

use super::scene::{API_SERVER, Scene, servers};

#[tokio::test]
async fn recreated_cluster_continues_from_the_epoch_stored_on_servers() {
    let _calm = API_SERVER.read().await;
    let mut topology = servers(2, &[]).await;
    let scene = Scene::new("recreated").await;
    scene.healthy("shop", &topology, &json!({})).await;
    scene.kubernetes.delete("MysqlCluster", "shop").await.unwrap();
    let reign =
        "INSERT INTO baton.epoch (epoch, server_uuid, old_primary, written_at) VALUES (20, @@server_uuid, '', NOW())";
    topology.servers[0].query(reign).await.unwrap();
    scene.healthy("shop", &topology, &json!({})).await;
    scene
        .until("the status shows the stored epoch", async || scene.cluster("shop").await.data["status"]["epoch"] == 20)
        .await;
    topology.servers[0].crash().unwrap();
    scene.record("shop-21", "Succeeded", |status| status["phase"] == "Succeeded").await;
}
