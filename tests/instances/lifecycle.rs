//! Restarting, stopping and deleting a whole cluster.

use serde_json::json;

use crate::fixture::{Cluster, ensure, items, small_spec, until};

#[test]
fn data_outlives_the_pods_and_the_resource() {
    let cluster = Cluster::start("lifecycle", &json!({}));
    let kept = || (cluster.uids("persistentvolumeclaims"), cluster.uids("secrets"), cluster.secret("shop-admin"));
    let before = kept();
    let wait_for_no_pods = || cluster.wait_equal("the number of pods", &0, || cluster.uids("pods").len());

    cluster.case("all pods are deleted at once");
    let pods = cluster.pods();
    cluster.kubectl(&["delete", "pods", "--all", "--wait=false"]);
    cluster.settle_without(&pods);

    cluster.case("stop");
    cluster.change(&json!({ "stopped": true }));
    cluster.reason("Stopped");
    wait_for_no_pods();

    cluster.case("start");
    cluster.change(&json!({ "stopped": false }));
    cluster.settle();

    cluster.case("the MysqlCluster is deleted");
    cluster.kubectl(&["delete", "mysqlcluster", "shop"]);
    wait_for_no_pods();
    // The next Service has another address.
    cluster.stop_writers();

    cluster.case("the MysqlCluster is applied again");
    cluster.create(&small_spec(&json!({})));
    cluster.settle();
    cluster.start_writers();
    assert!(kept() == before, "the claims and the Secrets must be the same");
    assert_eq!(until("the login", || cluster.log_in(&before.2)), "baton_admin@%");
    cluster.assert_no_row_is_lost();

    cluster.case("with whenDeleted Delete, the claims and the Secrets are deleted with the MysqlCluster");
    cluster.change(&json!({ "storage": { "whenDeleted": "Delete" } }));
    let data = || [cluster.list("persistentvolumeclaims"), cluster.list("secrets")].concat();
    until("the owner references", || {
        let unowned = data().iter().filter(|it| items(&it["metadata"]["ownerReferences"]).is_empty()).count();
        ensure(unowned == 0, format!("{unowned} objects have none"))
    });
    cluster.kubectl(&["delete", "mysqlcluster", "shop"]);
    cluster.wait_equal("the number of claims and Secrets", &0, || data().len());
}
