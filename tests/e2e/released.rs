//! Upgrades a running installation of the released commit with Helm. `make test-all` runs this on a fresh node.

use super::{
    environment::{NAMESPACE, Node, RELEASE, chart, cluster, get, kubectl, run},
    failover::kill_primary,
};

async fn image() -> String {
    let deployment = get(&["deployment", RELEASE]).await;
    deployment["spec"]["template"]["spec"]["containers"][0]["image"].as_str().unwrap().to_owned()
}

/// Returns the epochs in the primary's `baton.epoch` table.
async fn stored_epochs() -> String {
    let pod = super::failover::pod_of(cluster().await["status"]["primary"].as_str().unwrap()).await;
    kubectl(&["exec", &pod, "--", "mysql", "-NBe", "SELECT GROUP_CONCAT(epoch ORDER BY epoch) FROM baton.epoch"]).await
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the released commit: dev/test.sh upgrade"]
async fn released_installation_fails_over_after_an_upgrade() {
    let released = std::env::var("BATON_RELEASED_CHART").unwrap();
    let node = Node::with(&released, &["image.tag=released"]).await;
    assert_eq!(image().await, "localhost/baton:released");
    kill_primary(&node).await;
    let (before, record) = (cluster().await, get(&["mysqlfailover", "shop-1"]).await);

    // Upgrade with the command from docs/install.md.
    let upgrade = ["upgrade", RELEASE, &chart(), "--namespace", NAMESPACE, "--reset-then-reuse-values"];
    run("helm", &[&upgrade[..], &["--set", "image.tag=dev", "--wait", "--timeout", "180s"]].concat(), "").await;
    assert_eq!(image().await, "localhost/baton:dev");
    node.healthy().await;
    for kept in ["/metadata/uid", "/status/primary", "/status/epoch", "/status/lastFailover/record"] {
        assert_eq!(cluster().await.pointer(kept), before.pointer(kept), "{kept}");
    }
    assert_eq!(get(&["mysqlfailover", "shop-1"]).await["status"]["timings"], record["status"]["timings"]);

    kill_primary(&node).await;
    assert_eq!(stored_epochs().await.trim(), "1,2");
}
