//! Tests that each kind of probe failure is classified correctly and reported within its deadline.

use std::{sync::Arc, time::Duration};

use baton::{
    core::model::{
        action::{Action, ActionError},
        id::ServerAddr,
        observation::{FailureKind, ProbeResult},
    },
    mysql::{
        options::Options as Reach,
        watch::{ProbeSchedule, Watch},
    },
    on_series,
    testing::{
        series::Series,
        topology::{Options, Topology, free_port},
    },
};
use tokio::{
    io::AsyncWriteExt,
    net::TcpListener,
    sync::{mpsc, watch},
    time::{Instant, timeout},
};

use super::setup::{Acts, account, clock, options};

async fn kind(reach: Reach, addr: &ServerAddr) -> FailureKind {
    let started = Instant::now();
    let result = Acts::new(reach).try_act(addr, Action::Look).await;
    assert!(started.elapsed() < Duration::from_secs(4), "took {:?}", started.elapsed());
    match result {
        Err(ActionError::Contact { failure, .. }) => failure.kind,
        other => panic!("{other:?}"),
    }
}

async fn listener(greeting: &'static [u8]) -> ServerAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((mut socket, _)) = listener.accept().await {
            tokio::spawn(async move {
                socket.write_all(greeting).await.unwrap();
                tokio::time::sleep(Duration::from_secs(30)).await;
            });
        }
    });
    ServerAddr::new("127.0.0.1", port).unwrap()
}

#[tokio::test]
async fn endpoints_without_mysql_are_classified() {
    assert_eq!(kind(options(), &free_port().unwrap()).await, FailureKind::Refused);
    assert_eq!(kind(options(), &listener(b"").await).await, FailureKind::Silent);
    assert_eq!(kind(options(), &listener(b"HTTP/1.1 400 Bad Request\r\n\r\n").await).await, FailureKind::NotMysql);
    assert_eq!(kind(options(), &listener(b"SSH-2.0-OpenSSH_9.2\r\n").await).await, FailureKind::NotMysql);
    assert_eq!(kind(options(), &ServerAddr::new("no-such-host.invalid", 3306).unwrap()).await, FailureKind::Address);
}

/// Envoy accepts a connection before it connects upstream, and closes it if that fails:
/// <https://www.envoyproxy.io/docs/envoy/latest/intro/life_of_a_request>.
#[tokio::test]
async fn proxy_that_accepts_and_closes_does_not_show_a_dead_process() {
    let proxy = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = ServerAddr::new("127.0.0.1", proxy.local_addr().unwrap().port()).unwrap();
    tokio::spawn(async move { while proxy.accept().await.is_ok() {} });
    assert_eq!(kind(options(), &addr).await, FailureKind::Silent);
}

async fn rejected_login_is_classified_as_credentials_failure(series: Series) {
    let topology = Topology::start(&Options::new(series, 0)).await.unwrap();
    let wrong = Reach { operator: account("unknown"), ..options() };
    assert_eq!(kind(wrong, topology.servers[0].addr()).await, FailureKind::Credentials, "{series:?}");
}

on_series! {
    rejected_login_is_classified_as_credentials_failure: Mysql57 Mysql97 MariaDb1011;
}

#[tokio::test]
async fn previous_credentials_are_tried_after_a_rejected_login() {
    let topology = Topology::start(&Options::new(Series::Mysql97, 0)).await.unwrap();
    let changed = Reach { operator: account("unknown"), operator_before: Some(account("baton")), ..options() };
    Acts::new(changed).act(topology.servers[0].addr(), Action::Look).await;
}

/// Waits for the next probe result that satisfies `wanted`, and returns how long that took.
async fn wait_for(
    probe_results: &mut mpsc::Receiver<(ServerAddr, ProbeResult)>,
    wanted: impl Fn(&ProbeResult) -> bool,
) -> Duration {
    let started = Instant::now();
    loop {
        let (_, look) = timeout(Duration::from_secs(120), probe_results.recv()).await.unwrap().unwrap();
        if wanted(&look) {
            return started.elapsed();
        }
    }
}

#[tokio::test]
async fn watch_reports_a_freeze_as_timeout_and_a_crash_as_refused() {
    let mut topology = Topology::start(&Options::new(Series::Mysql97, 0)).await.unwrap();
    let (_reach, reach) = watch::channel(Arc::new(options()));
    let pace = ProbeSchedule { interval_ms: 500, answer_ms: 500, hurry_ms: None, held: true, closes: false, lag: true };
    let (_pace, pace) = watch::channel(pace);
    let (sender, mut probe_results) = mpsc::channel(16);
    let addr = topology.servers[0].addr().clone();
    let task = Watch { addr, options: reach, pace, probe_results: sender, servers: None, now: clock() };
    let task = tokio::spawn(task.run());
    for _ in 0..3 {
        wait_for(&mut probe_results, Result::is_ok).await;
    }
    topology.servers[0].freeze().unwrap();
    let failed = |kind: FailureKind| move |look: &ProbeResult| look.as_ref().is_err_and(|failure| failure.kind == kind);
    let took = wait_for(&mut probe_results, failed(FailureKind::Silent)).await;
    assert!(took < Duration::from_millis(1500), "frozen: {took:?}");
    topology.servers[0].thaw().unwrap();
    wait_for(&mut probe_results, Result::is_ok).await;
    wait_for(&mut probe_results, Result::is_ok).await;
    topology.servers[0].crash().unwrap();
    wait_for(&mut probe_results, failed(FailureKind::Refused)).await;
    task.abort();
}
