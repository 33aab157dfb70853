//! A program written against release 6b150e1 that implements the public traits, with only their required methods.

use std::{
    future::ready,
    sync::{Arc, Mutex},
};

use axum::{Router, body::Body, http::Request};
use baton::{
    api::{MysqlSwitchover, MysqlSwitchoverSpec},
    core::{
        id::{ClusterKey, ServerAddr},
        membership::Membership,
        observation::Observation,
        recovery::{Hold, Recovery},
        step::Action,
        time::Mono,
    },
    engine::ports::{ActionError, Clock, Jobs, Journal, JournalError, Leadership, Servers, World},
    http::{
        access::tokens::{Holder, Reviews},
        orchestrator::{self, Asked, Clusters, Said, Which, acts::Wish, cluster::Cluster, meta::Node},
        page,
    },
    telemetry::{event::Event, metrics::Metrics},
};
use futures::future::BoxFuture;
use secrecy::SecretString;
use tower::ServiceExt;

/// An installation without clusters.
#[derive(Default)]
struct Empty {
    calls: Mutex<Vec<String>>,
}

fn unavailable<T>() -> Result<T, JournalError> {
    Err(JournalError::Unavailable("no API server".to_owned()))
}

fn refused<'a, T: Send + 'a>() -> BoxFuture<'a, Result<T, String>> {
    Box::pin(ready(Err("no such cluster".to_owned())))
}

impl Servers for Empty {
    async fn act(&self, addr: &ServerAddr, _: Action, _: u64) -> Result<Box<Observation>, ActionError> {
        Err(ActionError::Precondition { server: addr.clone(), reason: "no such server".to_owned() })
    }
}

impl Clock for Empty {
    fn now(&self) -> Mono {
        Mono(0)
    }
    fn wall_ms(&self) -> u64 {
        0
    }
    async fn sleep_ms(&self, _: u64) {}
}

impl Leadership for Empty {
    fn leader_until(&self) -> Option<Mono> {
        None
    }
}

impl Journal for Empty {
    async fn begin(&self, _: &Recovery) -> Result<(), JournalError> {
        unavailable()
    }
    async fn save(&self, _: &Recovery) -> Result<(), JournalError> {
        unavailable()
    }
    async fn claim(&self, _: &str, _: &str, _: Option<&Hold>) -> Result<Recovery, JournalError> {
        unavailable()
    }
    async fn refuse(&self, _: &str, _: &str) -> Result<(), JournalError> {
        unavailable()
    }
    async fn members(&self, _: Option<&Membership>, _: &Membership) -> Result<(), JournalError> {
        unavailable()
    }
    async fn route(&self, _: Option<&ServerAddr>) -> Result<(), JournalError> {
        unavailable()
    }
}

impl Jobs for Empty {
    fn job_for(&self, _: &str, _: &str) -> Option<String> {
        None
    }
    async fn start_job(&self, _: &Recovery) -> Result<(), String> {
        refused().await
    }
    async fn leave(&self, _: &Recovery) -> Result<(), JournalError> {
        unavailable()
    }
}

impl Reviews for Empty {
    fn review<'a>(&'a self, _: &'a SecretString) -> BoxFuture<'a, Result<Option<Holder>, String>> {
        Box::pin(ready(Ok(Some(Holder { name: "ada".to_owned(), reads: true, changes: false }))))
    }
}

impl Clusters for Empty {
    fn all(&self) -> BoxFuture<'_, Vec<Cluster>> {
        Box::pin(ready(Vec::new()))
    }
    fn node(&self) -> Node {
        Node { name: "embedded".to_owned(), leader: Some("embedded".to_owned()), leads: true, version: "1" }
    }
    fn hand_over<'a>(&'a self, _: &'a str) -> BoxFuture<'a, Result<(), String>> {
        refused()
    }
    fn ask(&self, _: &ClusterKey, _: Wish) -> BoxFuture<'_, Asked> {
        refused()
    }
    fn register(&self, _: &ClusterKey, _: orchestrator::Change) -> BoxFuture<'_, Result<(), String>> {
        refused()
    }
    fn acknowledge(&self, _: &ClusterKey, _: Which, _: Said) -> BoxFuture<'_, Result<(), String>> {
        refused()
    }
    fn acts(&self) -> bool {
        true
    }
    fn let_act(&self, acts: bool) -> BoxFuture<'_, Result<(), String>> {
        self.calls.lock().unwrap().push(format!("let_act {acts}"));
        Box::pin(ready(Ok(())))
    }
}

impl page::Source for Empty {
    fn all(&self) -> BoxFuture<'_, Vec<page::Cluster>> {
        self.calls.lock().unwrap().push("all".to_owned());
        Box::pin(ready(Vec::new()))
    }
    fn one(&self, _: ClusterKey) -> BoxFuture<'_, Option<page::Cluster>> {
        Box::pin(ready(None))
    }
    fn node(&self) -> Node {
        Clusters::node(self)
    }
    fn check(&self, _: &ClusterKey, _: MysqlSwitchoverSpec) -> BoxFuture<'_, Result<MysqlSwitchover, String>> {
        refused()
    }
    fn ask(&self, _: &ClusterKey, _: Wish) -> BoxFuture<'_, Asked> {
        refused()
    }
    fn change(&self, _: &ClusterKey, _: page::Change) -> BoxFuture<'_, Result<(), String>> {
        refused()
    }
}

impl Event for Empty {
    fn emit(&self, _: &Metrics) {}
}

#[tokio::test]
async fn ports_get_the_provided_methods() {
    async fn check(ports: &(impl World + Event)) {
        let key = ClusterKey { namespace: "prod".to_owned(), name: "shop".to_owned() };
        assert!(ports.turn(&key, 0, ports.now()).is_some());
        assert!(ports.history().await.unwrap().past.is_empty());
        assert!(ports.kubernetes().is_empty());
    }
    check(&Empty::default()).await;
}

#[tokio::test]
async fn requests_reach_the_program() {
    async fn get(router: Router, path: &str) -> u16 {
        router.oneshot(Request::get(path).body(Body::empty()).unwrap()).await.unwrap().status().as_u16()
    }
    let program = Arc::new(Empty::default());
    assert_eq!(get(orchestrator::router(program.clone()), "/api/disable-global-recoveries").await, 200);
    assert_eq!(get(page::router(program.clone(), Default::default()), "/web/").await, 200);
    assert_eq!(program.calls.lock().unwrap()[..2], ["let_act false", "all"]);
}
