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

#[tokio::test]
async fn restore_starts_no_server_on_the_claims_of_an_earlier_cluster_until_the_user_has_chosen() {
    let _shared = API_SERVER.read().await;
    let fixture = Fixture::with("recreated-claims", &["--instance-image=baton"]).await;
    let kubernetes = &fixture.kubernetes;
    let labels = json!({ "mysql.baton.dev/cluster": "shop", "mysql.baton.dev/instance": "shop-1" });
    let metadata = json!({ "name": "shop-1", "labels": labels, "annotations": { "mysql.baton.dev/data": "8.4.2" } });
    let storage = json!({ "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "1Gi" } } });
    let claim = json!({ "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": metadata, "spec": storage });
    kubernetes.apply("PersistentVolumeClaim", claim).await.unwrap();
    let instances = json!({ "count": 1, "image": "mysql:8.4", "storage": { "size": "1Gi" } });
    let restore = json!({ "volume": { "claimName": "backups" }, "to": { "time": "2027-01-05T09:30:00Z" } });
    let cluster = |spec: serde_json::Value| json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlCluster", "metadata": { "name": "shop" }, "spec": spec });
    let status = async || fixture.cluster("shop").await.data["status"].take();

    kubernetes.apply("MysqlCluster", cluster(json!({ "instances": instances, "restore": restore }))).await.unwrap();
    fixture.until("a decision", async || status().await["restore"].is_object()).await;
    assert!(status().await["instances"].is_null() && kubernetes.list("Pod").await.unwrap().is_empty());
    let message = fixture.condition("shop", "Ready", "False", "RestoreFailed").await["message"].to_string();
    assert!(message.contains("remove spec.restore") && message.contains("kubectl delete pod,pvc"), "{message}");

    kubernetes.apply("MysqlCluster", cluster(json!({ "instances": instances }))).await.unwrap();
    fixture.until("the found instance", async || status().await["instances"][0]["name"] == "shop-1").await;
    assert!(status().await["restore"].is_null());
    kubernetes.remove_cluster("shop").await.unwrap();
}
