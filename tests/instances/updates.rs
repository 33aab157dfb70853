//! Changes of settings, resources and the PodTemplate.

use serde_json::json;

use crate::fixture::{Cluster, items, stays};

#[test]
fn changes_restart_servers_only_if_needed_and_switch_over_once() {
    let cluster = Cluster::start("updates", &json!({}));

    cluster.case("a dynamic setting needs no restart");
    let processes = cluster.processes();
    cluster.change(&json!({ "config": { "max_connections": 222, "sort_buffer_size": "1M" } }));
    cluster.settle();
    cluster.assert_everywhere("SELECT @@max_connections, @@GLOBAL.sort_buffer_size", "222\t1048576");
    assert_eq!(cluster.processes(), processes);

    cluster.case("a static setting needs a rolling restart");
    cluster.assert_rolls(|| cluster.change(&json!({ "config": { "innodb_read_io_threads": 3 } })));
    cluster.assert_everywhere("SELECT @@max_connections, @@innodb_read_io_threads", "222\t3");

    resources_with_a_manual_switchover(&cluster);
    sidecar_with_surge(&cluster);
    cluster.assert_no_row_is_lost();
}

fn resources_with_a_manual_switchover(cluster: &Cluster) {
    cluster.case("new resources, with update.primary Manual");
    let resources = json!({ "requests": { "cpu": "50m", "memory": "400Mi" }, "limits": { "memory": "2Gi" } });
    cluster.assert_rolls(|| {
        let (pods, primary, replicas) = (cluster.pods(), cluster.primary(), cluster.replicas());
        cluster.change(&json!({ "resources": resources, "update": { "primary": "Manual" } }));
        cluster.wait("the request for a switchover", |it| {
            it["status"]["rollout"]["progress"] == "waiting for a MysqlSwitchover"
        });
        stays(|| assert_eq!((&cluster.deleted_since(&pods), &cluster.primary()), (&replicas, &primary)));
        cluster.switch_over("manual", &cluster.address(&replicas[0]));
    });
    for instance in cluster.instances() {
        assert_eq!(cluster.get("pods", &instance).unwrap()["spec"]["containers"][0]["resources"], resources);
    }
}

fn sidecar_with_surge(cluster: &Cluster) {
    cluster.case("a PodTemplate with a sidecar, with update.surge");
    let containers = json!([{ "name": "sidecar", "image": "localhost/pause:1" }]);
    let template = json!({ "metadata": { "labels": { "team": "shop" } }, "spec": { "containers": containers } });
    cluster.apply(
        &json!({ "apiVersion": "v1", "kind": "PodTemplate", "metadata": { "name": "pods" }, "template": template }),
    );
    cluster.assert_rolls(|| {
        let pods = cluster.pods();
        cluster.change(&json!({ "podTemplateName": "pods", "update": { "primary": "Automatic", "surge": true } }));
        cluster.wait("the first restart", |_| !cluster.deleted_since(&pods).is_empty());
        let status = cluster.status();
        let members = items(&status["instances"]).iter().filter(|instance| instance["membership"] == "Member");
        assert_eq!(members.count(), 4, "the additional instance must be a member before the first restart: {status}");
    });
    cluster.wait_for_no_other_claims();
    for instance in cluster.instances() {
        let pod = cluster.get("pods", &instance).unwrap();
        assert_eq!(pod["metadata"]["labels"]["team"], "shop");
        let runs =
            |container: &serde_json::Value| container["name"] == "sidecar" && container["state"]["running"].is_object();
        assert!(items(&pod["status"]["containerStatuses"]).iter().any(runs), "{}", pod["status"]);
    }
}
