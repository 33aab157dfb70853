//! Tests of the content of Jobs, and that each Job is created only once.

use serde_json::json;

use super::{
    pod::{secret, text},
    *,
};
use crate::testing::api_server::{ApiServer, Fault};

fn setup() -> Setup {
    Setup {
        image: "localhost/baton:dev".to_owned(),
        pull_policy: Some("IfNotPresent".to_owned()),
        pull_secrets: vec!["registry".to_owned()],
        service_account: "baton-job".to_owned(),
        cpu: "100m".to_owned(),
        memory: "64Mi".to_owned(),
        memory_limit: "256Mi".to_owned(),
        options: None,
    }
}

fn key() -> ClusterKey {
    ClusterKey { namespace: "prod".to_owned(), name: "shop".to_owned() }
}

fn task(key: &ClusterKey, token: bool) -> Task<'_> {
    Task {
        key,
        uid: "uid",
        name: name("uid", "shop-7", "failover"),
        record: "shop-7",
        work: Work::Program(Program {
            args: vec!["job".to_owned()],
            env: vec![text("BATON_SERVER", "db-1:3306"), secret("BATON_PASSWORD", "shop", "password")],
            volumes: vec![(Volume { name: "export".to_owned(), ..Volume::default() }, "/export".to_owned(), true)],
            token,
        }),
        hook: None,
        run_s: None,
        deadline_s: 600,
        retries: 0,
        keep_s: 3600,
    }
}

#[test]
fn job_name_is_deterministic_and_unique_per_owner_record_and_purpose() {
    let first = name("uid", "shop-7", "failover");
    assert_eq!(first, "shop-7-failover-3af3dc94772dc60d", "the name must be stable across versions");
    for other in [name("uie", "shop-7", "failover"), name("uid", "shop-8", "failover"), name("uid", "shop-7", "export")]
    {
        assert_ne!(first, other);
    }
    let long = "a.b-".repeat(60);
    let cut = name("uid", &long, "failover");
    assert!(cut.len() <= 63 && !cut.contains('.') && !cut.contains("--"), "{cut}");
    assert_ne!(cut, name("uid", &format!("{long}x"), "failover"));
}

#[test]
fn job_pod_is_restricted_and_has_a_token_only_if_needed() {
    let key = key();
    let wanted = |token| job(&setup(), &task(&key, token));
    let pod = |token| wanted(token).spec.unwrap().template.spec.unwrap();
    assert_eq!(pod(false).automount_service_account_token, Some(false));
    assert_eq!(pod(true).automount_service_account_token, Some(true));
    insta::assert_yaml_snapshot!(serde_json::to_value(wanted(true)).unwrap());
}

#[test]
fn outcome_is_derived_from_the_job_status() {
    let job = |status: serde_json::Value| -> Job { serde_json::from_value(json!({ "status": status })).unwrap() };
    let condition = |kind: &str| json!({ "conditions": [{ "type": kind, "status": "True", "message": "why" }] });
    for (status, wanted) in [
        (json!({}), Outcome::Pending),
        (json!({ "active": 1 }), Outcome::Running),
        (condition("FailureTarget"), Outcome::Pending),
        (condition("Complete"), Outcome::Succeeded),
        (condition("Failed"), Outcome::Failed("why".to_owned())),
    ] {
        assert_eq!(outcome(&job(status.clone())), wanted, "{status}");
    }
}

#[tokio::test]
async fn a_job_is_created_once() {
    let server = ApiServer::new();
    let (jobs, key) = (Jobs::new(&server.client(), setup()), key());
    assert_eq!(jobs.ensure(&task(&key, true)).await.unwrap(), Outcome::Pending);
    assert_eq!(jobs.ensure(&task(&key, true)).await.unwrap(), Outcome::Pending);
    assert_eq!(server.writes().len(), 1);
    assert!(!jobs.create(&task(&key, true)).await.unwrap(), "the Job already exists");
    assert!(server.object("jobs", "prod", &name("uid", "shop-7", "failover")).is_some());
    server.set_faults(|_| Some(Fault::Refuse(403)));
    assert!(jobs.create(&task(&key, true)).await.unwrap_err().is_forbidden());
}

#[tokio::test]
async fn job_without_a_pod_reports_its_newest_failed_create_event() {
    let server = ApiServer::new();
    let jobs = Jobs::new(&server.client(), setup());
    assert_eq!(jobs.newest_pod("prod", "uid").await, None);
    for (name, time, message) in [("a", "10:01", "exceeded quota"), ("b", "10:00", "no such ServiceAccount")] {
        let mut event = json!({ "apiVersion": "v1", "kind": "Event", "reason": "FailedCreate", "message": message });
        event["metadata"] = json!({ "name": name, "namespace": "prod" });
        event["involvedObject"] = json!({ "kind": "Job", "uid": "uid" });
        event["lastTimestamp"] = json!(format!("2026-01-01T{time}:00Z"));
        server.put("events", &event);
    }
    assert_eq!(
        jobs.newest_pod("prod", "uid").await,
        Some(Err("exceeded quota".to_owned())),
        "the newest Event is used"
    );
}

#[tokio::test]
async fn job_with_the_same_name_but_another_owner_or_spec_counts_as_failed() {
    let changes: [fn(&mut Job); 5] = [
        |job| job.metadata.owner_references = None,
        |job| job.metadata.owner_references.as_mut().unwrap()[0].uid = "other".to_owned(),
        |job| pod_of(job).containers[0].args = Some(vec!["version".to_owned()]),
        |job| pod_of(job).containers[0].env = None,
        |job| pod_of(job).volumes.as_mut().unwrap()[0].name = "other".to_owned(),
    ];
    for (index, change) in changes.into_iter().enumerate() {
        let server = ApiServer::new();
        let (jobs, key) = (Jobs::new(&server.client(), setup()), key());
        let mut other = job(&setup(), &task(&key, true));
        other.status =
            Some(serde_json::from_value(json!({ "conditions": [{ "type": "Complete", "status": "True" }] })).unwrap());
        server.put("jobs", &serde_json::to_value(&other).unwrap());
        let program = Program { env: vec![text("BATON_RECORD", "")], ..Program::default() };
        let same = Task { work: Work::Program(program), ..task(&key, true) };
        let mut stored = job(&setup(), &same);
        stored.status = other.status.clone();
        pod_of(&mut stored).containers[0].env.as_mut().unwrap()[1].value = None;
        server.put("jobs", &serde_json::to_value(&stored).unwrap());
        assert_eq!(jobs.ensure(&same).await.unwrap(), Outcome::Succeeded, "the API server omits empty values");
        server.put("jobs", &serde_json::to_value(&other).unwrap());
        assert_eq!(jobs.ensure(&task(&key, true)).await.unwrap(), Outcome::Succeeded);
        change(&mut other);
        server.put("jobs", &serde_json::to_value(&other).unwrap());
        let found = jobs.ensure(&task(&key, true)).await.unwrap();
        assert!(matches!(&found, Outcome::Failed(_)), "{index}: {found:?}");
    }
}

fn pod_of(job: &mut Job) -> &mut PodSpec {
    job.spec.as_mut().unwrap().template.spec.as_mut().unwrap()
}
