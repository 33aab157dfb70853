//! Tests of status and routing updates, on the fake API server.

use super::*;
use crate::{
    controllers::{
        cluster::status::tests::{shown, view},
        routing::services::{ServiceConfig, ServiceRole},
    },
    core::{model::id::Epoch, report::status::AnalysisView},
    testing::api_server::ApiServer,
    v1alpha1::MysqlCluster,
};

fn key() -> ClusterKey {
    ClusterKey { namespace: "default".to_owned(), name: "shop".to_owned() }
}

fn report(server: &ApiServer) -> StatusReporter {
    StatusReporter::new(Shared::standby(&server.client()).0, key())
}

fn routing(server: &ApiServer) -> Arc<Routing> {
    let config = ServiceConfig { service: "shop-primary".to_owned(), port: 3306, part: ServiceRole::Primary };
    Arc::new(Routing::new(&server.client(), key(), "uid-1", config))
}

fn endpoints(server: &ApiServer) -> usize {
    let slice = server.object("endpointslices", "default", "shop-primary-baton").unwrap();
    slice["endpoints"].as_array().map_or(0, Vec::len)
}

#[test]
fn analyses_are_frozen_during_a_recovery() {
    let wrong = |code: &str, recovering| {
        let server = "db-1:3306".parse().unwrap();
        let analyses = vec![AnalysisView { code: code.to_owned(), server, message: String::new() }];
        ClusterView { analyses, recovering, ..view() }
    };
    let begun = wrong("DeadPrimary", Some(Epoch(1)));
    let code = |epoch| freeze_analyses(&wrong("Other", epoch), Some(&begun)).into_owned().analyses.swap_remove(0).code;
    assert_eq!([Some(Epoch(1)), Some(Epoch(2)), None].map(code), ["DeadPrimary", "Other", "Other"]);
    assert_eq!(*freeze_analyses(&begun, Some(&wrong("Other", None))), begun);
}

#[tokio::test]
async fn health_metric_of_the_leader_does_not_wait_for_a_status_write() {
    let server = ApiServer::new();
    let report = report(&server);
    let metrics = Arc::clone(&report.shared.metrics);
    let mut stored = MysqlCluster::new("shop", serde_json::from_str("{}").unwrap());
    stored.status = Some(render(&shown(), &MysqlClusterStatus::default(), Timestamp::now()));
    metrics.export_health(watch::channel(BTreeMap::from([(key(), Arc::new(stored))])).1).unwrap();
    let mut input = shown();
    let readiness = &mut input.view.as_mut().unwrap().readiness;
    (readiness.ready, readiness.reason) = (false, Reason::NoCandidate);
    report.status.send_replace(Some(input));
    let has_risk = || metrics.text().unwrap().contains(r#"risk="NoFailover""#);
    for leads in [true, false, true] {
        report.report_leadership(leads);
        assert_eq!(has_risk(), leads);
    }
    drop(report);
    assert!(!has_risk(), "the last observation of a reporter that has ended is out of date");
}

#[tokio::test]
async fn endpoints_changed_by_a_job_are_reread_after_its_failover() {
    let server = ApiServer::new();
    let (mut report, ours, job) = (report(&server), routing(&server), routing(&server));
    let primary: ServerAddr = "10.0.0.1:3306".parse().unwrap();
    report.ensure_routing(&ours, Some(&primary), &|| true).await.unwrap();
    assert_eq!(endpoints(&server), 1);
    let recovering = ClusterView { recovering: Some(Epoch(4)), ..view() };
    report.route(Some(&ours), Some(&recovering), None).await;
    job.publish_if(None, || true).await.unwrap();
    assert_eq!(endpoints(&server), 0);
    report.route(Some(&ours), Some(&recovering), None).await;
    // The failover is aborted, and the old primary accepts writes again.
    report.ensure_routing(&ours, Some(&primary), &|| true).await.unwrap();
    assert_eq!(endpoints(&server), 1);
}
