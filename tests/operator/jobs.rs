//! Tests failovers that a Job executes or completes, including Jobs that crash, freeze and resume, or never start. The
//! test acts as the kubelet and runs each Job as a child process.

use std::time::Duration;

use baton::testing::{
    job_runner::JobRunner,
    process::{Signal, run},
    topology::Topology,
    writers::{Config, Writers, check},
};
use serde_json::{Value, json};
use tokio::time::sleep;

use super::fixture::{API_SERVER, Fixture, TIMEOUT, servers};

/// Operator arguments that enable Jobs. The image is never pulled, because there is no node.
const WITH_JOBS: &[&str] = &["--job-image", "localhost/baton:test"];

/// A cluster under load whose primary has been killed.
struct Lost {
    name: String,
    topology: Topology,
    writers: Writers,
    config: Config,
}

impl Lost {
    /// Starts a cluster with `executor` as its `failover.executor`, puts it under load and kills its primary.
    async fn primary_of(fixture: &Fixture, name: &str, executor: &str) -> Self {
        Self::primary_after(fixture, name, executor, || {}).await
    }

    /// The same, but calls `prepare` just before the primary is killed.
    async fn primary_after(fixture: &Fixture, name: &str, executor: &str, prepare: impl FnOnce()) -> Self {
        let mut topology = servers(2, &[]).await;
        let spec = json!({
            "discovery": { "follow": false }, "durability": { "mode": "SemiSync", "acks": 1 },
            "failover": { "executor": executor },
        });
        fixture.healthy(name, &topology, &spec).await;
        fixture.condition(name, "Durable", "True", "SemiSync").await;
        let config =
            Config { writers: 4, rate: 25, read_timeout: Duration::from_secs(3), ..Config::new(topology.addresses()) };
        let writers = Writers::start(config.clone()).await.unwrap();
        assert!(writers.acknowledged(100, TIMEOUT).await);
        prepare();
        writers.mark("kill");
        topology.servers[0].crash().unwrap();
        Self { name: name.to_owned(), topology, writers, config }
    }

    fn record(&self) -> String {
        format!("{}-epoch-1", self.name)
    }

    async fn succeeds(&self, fixture: &Fixture) -> Value {
        fixture.record(&self.record(), "Succeeded", |status| status["phase"] == "Succeeded").await
    }

    /// Checks that exactly one failover succeeded, no confirmed write was lost, and only the new primary is writable.
    /// Returns the record and the servers. The caller must keep the servers alive, because stopping them would
    /// immediately trigger another failover.
    async fn ended_well(self, fixture: &Fixture) -> (Value, Topology) {
        let record = self.succeeds(fixture).await;
        sleep(Duration::from_millis(500)).await;
        let history = self.writers.stop().await;
        let new = record["newPrimary"].as_str().unwrap().to_owned();
        let new = self.topology.servers.iter().find(|server| server.addr().to_string() == new).unwrap();
        let verdict = check(&self.config, new.addr(), &history).await.unwrap();
        println!("{}: confirmed {}, lost {}", self.name, history.counts().0, verdict.lost.len());
        assert!(verdict.lost.is_empty(), "{verdict:?}\n{}", fixture.log_tail());
        assert_eq!(record["lost"]["known"], "None", "{record:#}");
        for server in &self.topology.servers[1..] {
            let writable = server.value("SELECT NOT @@global.read_only").await.unwrap();
            assert_eq!(writable == "1", server.addr() == new.addr(), "{}", server.addr());
        }
        let records = fixture.kubernetes.list("MysqlFailover").await.unwrap();
        let of_cluster = records.iter().filter(|record| record.data["spec"]["clusterName"] == self.name.as_str());
        assert_eq!(of_cluster.count(), 1, "exactly one failover, regardless of the executor");
        (record, self.topology)
    }
}

fn text<'a>(record: &'a Value, pointer: &str) -> &'a str {
    record.pointer(pointer).and_then(Value::as_str).unwrap_or_default()
}

/// Counts the completed steps named `step` in the record.
fn done(record: &Value, step: &str) -> usize {
    let steps = record["steps"].as_array().cloned().unwrap_or_default();
    steps.iter().filter(|taken| taken["step"] == step && taken["outcome"] == "Done").count()
}

async fn next(jobs: &mut JobRunner, fixture: &Fixture) -> String {
    jobs.next(TIMEOUT).await.unwrap_or_else(|error| panic!("{error}\n{}", fixture.log_tail()))
}

async fn exit_code(jobs: &mut JobRunner, job: &str) -> Option<i32> {
    jobs.process(job).unwrap().ended(TIMEOUT).await
}

#[tokio::test]
async fn job_executes_a_failover_under_load() {
    let _shared = API_SERVER.read().await;
    let fixture = Fixture::with("job", WITH_JOBS).await;
    let rights = format!("KUBECONFIG={}", fixture.job_kubeconfig());
    let mut jobs = fixture.jobs().with(&[&rights]);
    let lost = Lost::primary_of(&fixture, "shop", "Job").await;
    let job = next(&mut jobs, &fixture).await;
    let (record, _servers) = lost.ended_well(&fixture).await;
    assert_eq!(exit_code(&mut jobs, &job).await, Some(0), "{}", jobs.log(&job));
    assert!(text(&record, "/executor").starts_with(&job), "{record:#}");
    assert_eq!((text(&record, "/job/name"), text(&record, "/job/message")), (job.as_str(), ""));
    assert_eq!(record["claim"]["durationSeconds"], 15);
    println!("{}", jobs.log(&job));
    for line in [
        "acquired the executor lease; continuing the failover",
        "failover started",
        "DeadPrimary",
        "failover is promoting the new primary",
        "failover made the new primary writable",
        "failover succeeded",
    ] {
        assert!(jobs.log(&job).contains(line), "{line}: {}", jobs.log(&job));
    }
    assert_eq!(jobs.all().await.unwrap().len(), 1);
}

#[tokio::test]
async fn job_executes_a_failover_for_a_leader_that_never_saw_the_primary() {
    let _shared = API_SERVER.read().await;
    let mut fixture = Fixture::with("job-new-leader", WITH_JOBS).await;
    let (mut jobs, pid) = (fixture.jobs(), fixture.operator.pid().to_string());
    let lost = Lost::primary_after(&fixture, "shop", "Job", || drop(run("kill", &["-KILL", &pid]).unwrap())).await;
    fixture.restart();
    let job = next(&mut jobs, &fixture).await;
    let record = lost.succeeds(&fixture).await;
    assert!(text(&record, "/executor").starts_with(&job), "{record:#}");
    let history = lost.writers.stop().await;
    let new = text(&record, "/newPrimary").parse().unwrap();
    let verdict = check(&lost.config, &new, &history).await.unwrap();
    assert!(verdict.lost.is_empty(), "{verdict:?}");
}

#[tokio::test]
async fn operator_resumes_failover_of_a_crashed_job() {
    let _shared = API_SERVER.read().await;
    let fixture = Fixture::with("job-dies", WITH_JOBS).await;
    for (name, point) in
        [("early", "KILL before:StopReceiver"), ("claim", "KILL after:Claim"), ("open", "KILL after:Unfence")]
    {
        let failpoint = fixture.failpoint(point);
        let mut jobs = fixture.jobs().with(&[&failpoint]);
        let lost = Lost::primary_of(&fixture, name, "Job").await;
        // Skip the finished Jobs of earlier clusters.
        let job = loop {
            let job = next(&mut jobs, &fixture).await;
            if job.starts_with(name) {
                break job;
            }
        };
        let (record, _servers) = lost.ended_well(&fixture).await;
        assert_eq!(exit_code(&mut jobs, &job).await, None, "{point}: {}", jobs.log(&job));
        assert!(text(&record, "/executor").starts_with("operator-0"), "{point}: {record:#}");
        let message = format!("Job {job} did not renew its executor lease within 15000 ms");
        assert_eq!(text(&record, "/job/message"), message, "{point}");
        assert_eq!(record["claim"], Value::Null);
    }
}

#[tokio::test]
async fn frozen_job_changes_nothing_when_it_resumes() {
    let _shared = API_SERVER.read().await;
    let fixture = Fixture::with("job-freezes", WITH_JOBS).await;
    for (name, point) in [("fenced", "STOP after:StopReceiver"), ("opens", "STOP before:Unfence")] {
        let failpoint = fixture.failpoint(point);
        let mut jobs = fixture.jobs().with(&[&failpoint]);
        let lost = Lost::primary_of(&fixture, name, "Job").await;
        let job = loop {
            let job = next(&mut jobs, &fixture).await;
            if job.starts_with(name) {
                break job;
            }
        };
        let record = lost.succeeds(&fixture).await;
        assert!(text(&record, "/executor").starts_with("operator-0"), "{point}: {record:#}");
        assert!(text(&record, "/job/message").contains("did not renew its executor lease"), "{point}");
        assert!(jobs.process(&job).unwrap().is_running(), "{point}: the frozen Job must still exist");
        jobs.signal(&job, Signal::Continue).unwrap();
        assert_eq!(exit_code(&mut jobs, &job).await, Some(3), "{point}: {}", jobs.log(&job));
        let (after, _servers) = lost.ended_well(&fixture).await;
        assert_eq!((&after["executor"], &after["newPrimary"]), (&record["executor"], &record["newPrimary"]), "{point}");
    }
}

#[tokio::test]
async fn operator_executes_failover_if_job_never_starts() {
    let _shared = API_SERVER.read().await;
    let fixture = Fixture::with("job-missing", WITH_JOBS).await;
    let lost = Lost::primary_of(&fixture, "shop", "Job").await;
    let (record, _servers) = lost.ended_well(&fixture).await;
    assert!(text(&record, "/job/message").ends_with("did not start the recovery within 10000 ms"), "{record:#}");
    assert!(text(&record, "/executor").starts_with("operator-0"));
    let has_event = async || {
        let events = fixture.kubernetes.list("Event").await.unwrap();
        events.iter().any(|event| event.data["reason"] == "JobReplaced")
    };
    fixture.until("a JobReplaced Event", has_event).await;
    // A Job that starts only now must find nothing to do.
    let mut jobs = fixture.jobs();
    let job = next(&mut jobs, &fixture).await;
    assert_eq!(exit_code(&mut jobs, &job).await, Some(0));
    for text in
        ["this Job has no failover to execute", "MysqlFailover shop-epoch-1 has already finished in phase Succeeded"]
    {
        assert!(jobs.log(&job).contains(text), "{text}: {}", jobs.log(&job));
    }
}

#[tokio::test]
async fn job_completes_a_failover_that_the_operator_started() {
    let _shared = API_SERVER.read().await;
    let fixture = Fixture::with("job-completes", WITH_JOBS).await;
    let rights = format!("KUBECONFIG={}", fixture.job_kubeconfig());
    let mut jobs = fixture.jobs().with(&[&rights]);
    let lost = Lost::primary_of(&fixture, "shop", "Operator").await;
    let job = next(&mut jobs, &fixture).await;
    let (record, _servers) = lost.ended_well(&fixture).await;
    assert_eq!(exit_code(&mut jobs, &job).await, Some(0), "{}", jobs.log(&job));
    assert!(text(&record, "/executor").starts_with(&job), "{record:#}");
    assert_eq!(done(&record, "Unfence"), 1, "{record:#}");
    assert!(fixture.logged("delegated the recovery to a Job", "recovery").contains(&json!("shop-epoch-1")));

    // Repeat with a Job that is killed, so that the operator must take the failover back.
    let mut jobs = fixture.jobs().with(&[&fixture.failpoint("KILL before:ForgetSource")]);
    jobs.start().await.unwrap();
    let lost = Lost::primary_of(&fixture, "dies", "Operator").await;
    let job = next(&mut jobs, &fixture).await;
    let (record, _servers) = lost.ended_well(&fixture).await;
    assert_eq!(exit_code(&mut jobs, &job).await, None, "{}", jobs.log(&job));
    assert!(text(&record, "/executor").starts_with("operator-0"), "{record:#}");
    assert!(text(&record, "/job/message").contains("did not renew its executor lease"));
    assert_eq!(done(&record, "Unfence"), 1, "{record:#}");
}
