//! Tests waiting Jobs that work, die and freeze, and a leader that dies beside them.

use baton::testing::servers::Account;
use serde_json::{Value, json};

use super::site::{Site, assert_contains};
use crate::{
    fixture::{API_SERVER, servers},
    hooks::shell,
};

/// Counts the logins to a server until its epoch row is written.
const LOGINS: &str = "SELECT COUNT(*) FROM mysql.general_log WHERE command_type = 'Connect' AND argument LIKE 'baton@%' AND event_time < \
    (SELECT MIN(event_time) FROM mysql.general_log WHERE argument LIKE '%INSERT INTO baton.epoch%')";
/// The Job's five sessions (probes, survey, lag query, promotion lock and epoch row), and a test connection each of the
/// operator and the Job.
const LOGINS_MAX: u32 = 7;

/// Returns a spec with a prestarted pre-check that runs `script`, and a post-hook.
fn spec(site: &Site, script: &str) -> Value {
    let mut check = shell("check", &["PreFailover"], "Abort", script);
    (check["prestart"], check["timeout"]) = (json!(true), json!("90s"));
    let hooks =
        [site.hook("begin", &["PreFailover"], "begin"), check, site.hook("end", &["PostFailover"], "$(BATON_CLUSTER)")];
    json!({ "discovery": { "follow": false }, "failover": { "executor": "Job" }, "hooks": hooks })
}

#[tokio::test]
async fn waiting_jobs_fail_two_clusters_over_without_a_new_pod() {
    let _shared = API_SERVER.read().await;
    let site = Site::start("waiting", "1").await;
    let mut clusters = [("shop", servers(1, &[]).await), ("pay", servers(1, &[]).await)];
    let mut spec = spec(&site, "echo \"$BATON_CLUSTER may go\"");
    spec["promotion"] = json!({ "lagQuery": "SELECT 0", "maxLag": "300s" });
    for (name, topology) in &clusters {
        site.fixture.healthy(name, topology, &spec).await;
    }
    site.ready_jobs(3).await;
    assert_eq!(site.fixture.kubernetes.list("Job").await.unwrap().len(), 3, "the clusters share the Jobs");
    for (_, topology) in &clusters {
        topology.servers[1].query("SET GLOBAL log_output = 'TABLE', general_log = ON").await.unwrap();
    }
    clusters.iter_mut().for_each(|(_, topology)| topology.servers[0].crash().unwrap());
    for (name, topology) in &clusters {
        let record = site.finished(&format!("{name}-epoch-1")).await;
        println!("{}", record["timings"]);
        assert_eq!((&record["phase"], &record["job"]["message"]), (&json!("Succeeded"), &Value::Null), "{record:#}");
        assert_contains(&record["executor"], &["waiting-failovers-"]);
        assert_eq!(record["hooks"][1]["message"], format!("{name} may go"));
        assert_eq!(topology.servers[1].value("SELECT @@read_only").await.unwrap(), "0");
        let logins: u32 = topology.servers[1].value(LOGINS).await.unwrap().parse().unwrap();
        assert!((1..=LOGINS_MAX).contains(&logins), "{logins} logins before the first write");
    }
    assert!(site.fixture.logged("failover is promoting the new primary", "recovery").is_empty());
    assert_eq!((site.received("/end").len(), site.own_jobs().await), (2, vec![]));
    let promotions = || site.fixture.metric(r#"baton_recovery_phase_seconds_count{phase="Promoting"}"#);
    site.fixture.until("the durations of the Job's failovers", async || promotions() > 1.5).await;
    assert!(site.fixture.metric("baton_cluster_leader") > 1.5);
    assert!(site.fixture.metric("baton_cluster_health") > 1.5);
}

#[tokio::test]
async fn failover_succeeds_if_waiting_jobs_are_lost_with_the_primary() {
    let _shared = API_SERVER.read().await;
    for signal in ["-KILL", "-STOP"] {
        let (site, mut topology) =
            (Site::start(&format!("lost{}", signal.to_lowercase()), "2").await, servers(1, &[]).await);
        site.fixture.healthy("shop", &topology, &spec(&site, "true")).await;
        site.ready_jobs(6).await.iter().filter(|job| job.ends_with("-1")).for_each(|job| site.signal(job, signal));
        topology.servers[0].crash().unwrap();
        let record = site.finished("shop-epoch-1").await;
        assert_eq!((&record["phase"], &record["job"]["message"]), (&json!("Succeeded"), &Value::Null), "{record:#}");
        assert!(record["job"]["name"].as_str().unwrap().ends_with("-2"), "{record:#}");
        assert_eq!((site.received("/end").len(), site.own_jobs().await), (1, vec![]), "{record:#}");
        site.ready_jobs(9).await;
    }
}

#[tokio::test]
async fn next_leader_does_not_repeat_the_hooks_of_a_waiting_job() {
    let _shared = API_SERVER.read().await;
    let (mut site, mut topology) = (Site::start("waiting-leader", "1").await, servers(1, &[]).await);
    let script = format!("curl -s {}/check && sleep 5", site.url);
    site.fixture.healthy("shop", &topology, &spec(&site, &script)).await;
    site.ready_jobs(3).await;
    topology.servers[0].crash().unwrap();
    site.receives("/begin", 1).await;
    site.receives("/check", 1).await;
    site.fixture.restart();
    assert_eq!(site.finished("shop-epoch-1").await["phase"], "Succeeded");
    assert_eq!(["/begin", "/check", "/end"].map(|path| site.received(path).len()), [1, 1, 1]);
}

#[tokio::test]
async fn job_promotes_a_discovered_replica_that_has_no_free_connection() {
    let _shared = API_SERVER.read().await;
    let (site, mut topology) = (Site::start("waiting-full", "1").await, servers(1, &[]).await);
    let spec = json!({ "discovery": { "from": "ReplicaHosts" }, "failover": { "executor": "Job" } });
    site.fixture.kubernetes.apply_cluster("shop", &topology.addresses()[..1], "accounts", &spec).await.unwrap();
    site.fixture.condition("shop", "FailoverReady", "True", "Ready").await;
    site.ready_jobs(1).await;
    let mut idle = Vec::new();
    while let Ok(session) = topology.servers[1].connect(Account::App).await {
        idle.push(session);
    }
    topology.servers[0].crash().unwrap();
    let record = site.fixture.record("shop-epoch-1", "Succeeded", |status| status["phase"] == "Succeeded").await;
    assert!(record["job"]["message"].is_null() && !idle.is_empty(), "{record:#}");
    assert_contains(&site.plugin("history shop-epoch-1").await.1, &["for the Job"]);
}

#[tokio::test]
async fn operator_fails_over_if_the_job_cannot_log_in() {
    let _shared = API_SERVER.read().await;
    for waiting in [0, 1] {
        let (site, mut topology) =
            (Site::start(&format!("no-login{waiting}"), &waiting.to_string()).await, servers(1, &[]).await);
        site.fixture
            .healthy("shop", &topology, &json!({ "discovery": { "follow": false }, "failover": { "executor": "Job" } }))
            .await;
        site.ready_jobs(waiting).await;
        let replica = &topology.servers[1];
        let sessions = "SELECT 1 FROM performance_schema.threads JOIN performance_schema.user_variables_by_thread \
            USING (thread_id) WHERE variable_name = 'baton_epoch' AND processlist_time > 3";
        site.fixture.until("the spare sessions", async || replica.query(sessions).await.unwrap().len() >= 2).await;
        // The operator keeps the sessions that it has.
        topology.servers[0].query("ALTER USER baton ACCOUNT LOCK").await.unwrap();
        site.fixture.until("the locked account", async || replica.connect(Account::Baton).await.is_err()).await;
        topology.servers[0].crash().unwrap();
        let record = site.fixture.record("shop-epoch-1", "Succeeded", |status| status["phase"] == "Succeeded").await;
        assert_contains(&record["job"]["message"], &[["did not start", "failed to connect"][waiting]]);
    }
}

#[tokio::test]
async fn missing_command_of_a_prestarted_veto_is_reported() {
    let _shared = API_SERVER.read().await;
    let (site, topology) = (Site::start("no-command", "1").await, servers(1, &[]).await);
    let mut spec = spec(&site, "true");
    spec["hooks"][1]["job"]["command"] = json!(["/scripts/missing"]);
    site.fixture.kubernetes.apply_cluster("shop", &topology.addresses(), "accounts", &spec).await.unwrap();
    assert_contains(
        &site.fixture.condition("shop", "FailoverReady", "False", "HookRefuses").await,
        &["not an executable"],
    );
    assert_contains(&site.plugin("hooks test shop --timeout 2m").await.1, &["FAILED   check"]);
}
