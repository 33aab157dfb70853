//! Gives clusters to the installed operator, and reads its results.

use std::{fs, time::Duration};

use anyhow::ensure;
use baton_core::failover::recovery::Recovery;
use baton_testing::{
    kubernetes::{Kubernetes, condition},
    process::run,
    wait::Wait,
};
use futures::future::join_all;
use kube::{ResourceExt, core::DynamicObject};
use serde_json::{Value, json};

use super::{Cluster, SETTLE, platform::Platform};
use crate::{
    NAME,
    failover::DEADLINE,
    usage::{self, Usage},
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Hooks {
    /// The operator promotes, without hooks.
    None,
    Runbook,
}

/// Applies the fleet, and waits until its clusters and the waiting Jobs are ready.
pub(super) async fn protect(
    kubernetes: &Kubernetes,
    platform: &Platform,
    clusters: &[Cluster],
    hooks: Hooks,
) -> anyhow::Result<()> {
    let mut fleet = platform.fleet()?;
    if hooks == Hooks::None {
        fleet["spec"]["template"]["hooks"] = json!([]);
        fleet["spec"]["template"]["failover"]["executor"] = json!("Operator");
    }
    kubernetes.apply("MysqlFleet", fleet).await?;
    for Cluster { name, .. } in clusters {
        kubernetes.wait("MysqlCluster", name, "FailoverReady", DEADLINE, |it| condition(it, "FailoverReady")).await?;
    }
    let started = async || {
        tokio::time::sleep(SETTLE / 2).await;
        let is_starting = |job: &DynamicObject| job.data["status"]["active"] == 1 && job.data["status"]["ready"] != 1;
        kubernetes.list("Job").await.is_ok_and(|jobs| !jobs.iter().any(is_starting))
    };
    Ok(Wait::new("the waiting Jobs to start", DEADLINE).until(started).await?)
}

/// Returns the highest CPU and memory usage among the waiting Jobs.
pub(super) async fn waiting_job_usage() -> anyhow::Result<Usage> {
    let pids = run("pgrep", &["--full", "^/usr/bin/baton job wait"])?;
    let all =
        join_all(pids.lines().filter_map(|pid| Some(usage::measure(pid.parse().ok()?, Duration::from_secs(10))))).await;
    // A Job that was being replaced has ended.
    let all: Vec<_> = all.into_iter().flatten().collect();
    ensure!(!all.is_empty(), "no waiting Job is running");
    Ok(usage::highest(&all))
}

/// Waits for each cluster's failover and its hooks, saves the records and the logs, and deletes the fleet. Returns the
/// status of each record.
pub(super) async fn finish(kubernetes: &Kubernetes, clusters: &[Cluster]) -> anyhow::Result<Vec<Value>> {
    let is_done = |record: &DynamicObject| {
        let mut hooks = record.data["status"]["hooks"].as_array().into_iter().flatten();
        record.data["status"]["phase"] == "Succeeded" && hooks.all(|hook| hook["outcome"] == "Succeeded")
    };
    // Polling would delay the post-hooks.
    tokio::time::sleep(Duration::from_secs(1)).await;
    fs::create_dir_all("target/bench")?;
    let mut records = Vec::new();
    for Cluster { name, .. } in clusters {
        // An earlier attempt may have been canceled. Its time is part of the measurement.
        let cluster =
            kubernetes.wait("MysqlCluster", name, "Writable", DEADLINE, |it| condition(it, "Writable")).await?;
        let last = format!("{name}-epoch-{}", cluster.data["status"]["epoch"].as_u64().unwrap_or_default().max(1));
        let mut record = kubernetes.wait("MysqlFailover", &last, "done", DEADLINE, is_done).await?;
        fs::write(format!("target/bench/{name}.json"), serde_json::to_vec_pretty(&record.data)?)?;
        records.push(record.data["status"].take());
    }
    for pod in kubernetes.list("Pod").await?.iter().filter(|pod| pod.data["status"]["phase"] == "Running") {
        fs::write(
            format!("target/bench/{}.log", pod.name_any()),
            run("kubectl", &["logs", "-n", NAME, &pod.name_any()])?,
        )?;
    }
    run("kubectl", &["delete", "-n", NAME, "mysqlfleets,mysqlclusters", "--all"])?;
    Ok(records)
}

/// Checks whether a Job has executed the whole failover of `record`.
pub(super) fn is_by_job(record: &Value) -> bool {
    let mut steps = record["steps"].as_array().into_iter().flatten();
    record["job"]["message"].is_null() && steps.any(|step| step["step"] == Recovery::WAIT_FOR_JOB)
}
