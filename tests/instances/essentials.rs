//! The gate's test of the installed chart. The Lease and the operator's resources have the chart's defaults.

use baton::testing::wait::equal;
use serde_json::{Value, json};

use crate::{
    backups::{back_up_to_a_volume, restore_to_before_a_drop},
    fixture::{
        Cluster, MYSQL_8_4, OPERATOR_NAMESPACE,
        commands::{RUNTIME, record},
        ensure,
        nodes::leader,
        small_spec, text, until,
    },
    smoke::{declare_account, start_writers_with_declared_account, wait_for_routing},
};

#[test]
fn cluster_fails_over_through_a_job_and_is_restored_from_its_backup() {
    // The stage names this namespace in the chart value `jobs.namespaces`.
    let cluster = Cluster::in_namespace("essentials".to_owned());
    leader();
    let lease = record(OPERATOR_NAMESPACE, "coordination.k8s.io/v1", "Lease", "baton");

    cluster.case("create the cluster");
    cluster.create(&spec());
    declare_account(&cluster);
    cluster.settle();
    wait_for_routing(&cluster);
    start_writers_with_declared_account(&cluster);

    cluster.case("back it up");
    back_up_to_a_volume(&cluster);

    cluster.case("a Job replaces the killed primary, and a hook reports the new one");
    fail_over(&cluster);
    cluster.assert_no_row_is_lost();

    cluster.case("restore the rows of both primaries");
    restore_to_before_a_drop(&cluster);

    cluster.case("one leader has kept the default Lease");
    let holders = RUNTIME.block_on(lease.values("/spec/holderIdentity")).unwrap();
    let durations = RUNTIME.block_on(lease.values("/spec/leaseDurationSeconds")).unwrap();
    println!("   durations of the Lease: {}", json!(durations));
    assert_eq!(holders.len(), 1, "{holders:?}");
    assert_eq!(durations.iter().filter_map(Value::as_u64).min(), Some(3));
}

fn spec() -> Value {
    let job = json!({ "image": MYSQL_8_4, "command": ["sh", "-c", "echo $BATON_NEW_PRIMARY"] });
    let mut spec = small_spec(&json!({}));
    spec["failover"] = json!({ "executor": "Job" });
    spec["hooks"] = json!([{ "name": "report", "events": ["PostPrimaryFailover"], "timeout": "2m", "job": job }]);
    spec
}

fn fail_over(cluster: &Cluster) {
    cluster.settle();
    let old = cluster.crash_primary();
    let name = text(&cluster.status()["lastFailover"]["record"]);
    let record = until("the hook's output", || {
        let record = cluster.get("mysqlfailovers", &name)?["status"].take();
        assert_ne!(record["hooks"][0]["outcome"], "Failed", "{}", record["hooks"]);
        equal(&record["hooks"][0]["outcome"], "Succeeded")?;
        ensure(record["newPrimary"] == text(&record["hooks"][0]["message"]).trim(), record["hooks"].to_string())?;
        Ok(record)
    });
    println!("   {}", record["timings"]);
    assert!(text(&record["executor"]).starts_with(record["job"]["name"].as_str().unwrap()), "{record:#}");
    assert!(record["job"]["message"].is_null(), "the operator took a part of the failover over: {record:#}");
    assert_eq!(record["lost"]["known"], "None", "{record:#}");
    cluster.settle();
    assert_ne!(cluster.primary(), old);
    wait_for_routing(cluster);
}
