//! Scaling with `kubectl scale`.

use serde_json::json;

use crate::fixture::{Cluster, holds};

#[test]
fn scaling_keeps_the_primary_and_never_reuses_a_number() {
    let cluster = Cluster::start("scaling", &json!({}));
    let primary = cluster.primary();
    let process = cluster.processes()[&primary].clone();
    for (count, numbers) in [(5, &[1, 2, 3, 4, 5][..]), (3, &[1, 2, 3]), (1, &[1]), (3, &[1, 6, 7])] {
        cluster.case(&format!("scale to {count}"));
        cluster.scale(count);
        cluster.settle();
        assert_eq!(cluster.instances(), numbers.iter().map(|number| format!("shop-{number}")).collect());
        cluster.wait_for_no_other_claims();
        cluster.wait("the durability", |object| holds(object, "Durable") == (count > 1));
        cluster.wait_equal("the disruption budget", &json!((count - 1).max(1)), || {
            cluster.get("poddisruptionbudgets", "shop").unwrap()["spec"]["minAvailable"].clone()
        });
        let scale = ["get", "mysqlcluster", "shop", "--subresource=scale", "--output=jsonpath={.status.replicas}"];
        assert_eq!(cluster.kubectl(&scale), count.to_string());
        assert_eq!((cluster.primary(), &cluster.processes()[&primary]), (primary.clone(), &process));
    }
    println!("   the longest pause of writes took {:.0} ms", cluster.history().longest_pause_ms(0).unwrap());
    cluster.assert_no_row_is_lost();
}
