//! Kills the primary in a real Kubernetes cluster. Another pod must be promoted, the Service must point to it, no
//! confirmed write may be lost, and the restarted pod must become a replica.

use std::time::Duration;

use baton::{
    core::model::id::ServerAddr,
    testing::{
        history::{History, Verdict},
        wait::until_within,
        writers::{Config, Writers, check},
    },
};
use serde_json::Value;

use super::environment::{Node, SERVICE, cluster, endpoints, get, kubectl, operators, run};

/// Timeout for another server to become writable.
const WRITABLE_DEADLINE: Duration = Duration::from_secs(30);
/// Timeout for the failover to complete.
const COMPLETE_DEADLINE: Duration = Duration::from_secs(120);

/// Starts writers that connect only through the named Service.
pub async fn writers(service: &str) -> (Writers, Config) {
    let service = get(&["service", service]).await;
    let address = ServerAddr::new(service["spec"]["clusterIP"].as_str().unwrap(), 3306).unwrap();
    let config = Config { password: "app-password".to_owned(), ..Config::new(vec![address]) };
    let writers = Writers::start(config.clone()).await.unwrap();
    assert!(writers.acknowledged(200, Duration::from_secs(120)).await, "failed to write 200 rows through the Service");
    (writers, config)
}

/// Asserts that the primary changed exactly once and that the new primary has every confirmed write.
pub async fn assert_no_lost_writes(history: &History, config: &Config, new: &ServerAddr) {
    let changes = history.gaps();
    assert_eq!(changes.len(), 1, "the server that confirms writes must change exactly once: {changes:?}");
    let verdict = check(config, new, history).await.unwrap();
    let Verdict { acknowledged, lost, unexpected, .. } = &verdict;
    assert!(*acknowledged > 200 && lost.is_empty() && unexpected.is_empty(), "{verdict:?}");
}

/// Returns the name of the pod at `address`.
pub async fn pod_of(address: &str) -> String {
    let pods = get(&["pods", "--selector", "app=shop"]).await;
    let here = |pod: &&Value| pod["status"]["podIP"].as_str().is_some_and(|ip| format!("{ip}:3306") == address);
    let pod = pods["items"].as_array().unwrap().iter().find(here).expect("a pod has the primary's address");
    pod["metadata"]["name"].as_str().unwrap().to_owned()
}

/// Returns the MysqlFailover that started `epoch` if it has succeeded.
async fn finished(epoch: u64) -> Result<Value, String> {
    let cluster = cluster().await;
    let last = &cluster["status"]["lastFailover"];
    if cluster["status"]["epoch"].as_u64() < Some(epoch) || last["phase"] != "Succeeded" {
        return Err(cluster["status"].to_string());
    }
    Ok(get(&["mysqlfailover", last["record"].as_str().unwrap()]).await)
}

/// Role of the old primary after its restart.
enum Fate {
    Replica,
    Quarantined,
}

/// Returns the role of the old primary at `address` if the operator has decided it.
async fn returned(address: &str) -> Result<Fate, String> {
    let status = cluster().await["status"].clone();
    let server = status["servers"].as_array().unwrap().iter().find(|server| server["address"] == address);
    let server = server.ok_or_else(|| status.to_string())?;
    let problems = server["problems"].to_string();
    match () {
        () if server["state"] != "Answering" => Err(server.to_string()),
        () if problems.contains("quarantined") => Ok(Fate::Quarantined),
        () if server["role"] == "Replica" && server["source"] == status["primary"] => Ok(Fate::Replica),
        () => Err(server.to_string()),
    }
}

/// Returns `@@super_read_only` of the server in `pod`.
pub async fn read_only(pod: &str) -> String {
    kubectl(&["exec", pod, "--", "mysql", "-NBe", "SELECT @@super_read_only"]).await.trim().to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_primary_that_is_killed_is_replaced_and_no_row_is_lost() {
    kill_primary(&Node::take().await).await;
}

/// Kills the primary under writes. Checks that no confirmed row is lost, and that the cluster becomes healthy again.
pub async fn kill_primary(node: &Node) {
    let before = cluster().await["status"].clone();
    let old = before["primary"].as_str().unwrap().to_owned();
    let pod = pod_of(&old).await;
    let (writers, config) = writers(SERVICE).await;
    let struck_us = writers.now_us();
    kubectl(&["exec", &pod, "--", "sh", "-c", "kill -KILL $(pidof mysqld)"]).await;
    let host = format!("{pod}.db:3306");
    let written = writers.written_elsewhere(&host, struck_us, WRITABLE_DEADLINE).await;
    assert!(written.is_some(), "no other server confirmed a write: {}", cluster().await["status"]);

    let epoch = before["epoch"].as_u64().unwrap_or_default() + 1;
    let record = until_within("the failover", COMPLETE_DEADLINE, || finished(epoch)).await;
    let new = cluster().await["status"]["primary"].as_str().unwrap().to_owned();
    assert_ne!(new, old);
    assert_eq!(record["status"]["newPrimary"], new);
    assert_eq!(record["status"]["lost"]["known"], "None", "{}", record["status"]);
    let new: ServerAddr = new.parse().unwrap();
    assert_eq!(endpoints(SERVICE).await, [new.host()]);

    let history = writers.stop().await;
    assert_no_lost_writes(&history, &config, &new).await;

    match until_within("the old primary's return", COMPLETE_DEADLINE, || returned(&old)).await {
        Fate::Replica => {
            let old = old.parse().unwrap();
            let complete = || async {
                let verdict = check(&config, &old, &history).await.map_err(|error| error.to_string())?;
                if verdict.lost.is_empty() { Ok(()) } else { Err(format!("{} rows are missing", verdict.lost.len())) }
            };
            until_within("the old primary to have every confirmed row", COMPLETE_DEADLINE, complete).await;
        }
        // The old primary has errant transactions that were never confirmed to a client.
        Fate::Quarantined => {
            let rebuild = concat!(env!("CARGO_MANIFEST_DIR"), "/dev/test/e2e/rebuild.sh");
            assert_eq!(read_only(&pod).await, "1");
            run(rebuild, &[&pod], "").await;
        }
    }
    assert_eq!(read_only(&pod).await, "1");
    node.healthy().await;
    for operator in operators().await {
        let log = kubectl(&["logs", &operator]).await;
        assert!(!log.contains("forbidden"), "the chart grants {operator} too few permissions: {log}");
    }
}
