//! Tests address changes against a mock Runtime API that applies them late, and against a real HAProxy 3.

use std::sync::{Arc, Mutex};

use tokio::{
    io::{AsyncBufReadExt, BufReader},
    net::TcpListener,
};

use super::*;
use crate::testing::proxy::{Proxy, SERVER};

const LIMIT: Duration = Duration::from_secs(20);

/// Starts a Runtime API that applies `set server` after `stale_reads` reads of the state. Also returns the address that
/// was in effect at each `shutdown sessions`.
async fn mock(version: &'static str, mut stale_reads: u32) -> (BackendServer, Arc<Mutex<Vec<String>>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let place =
        BackendServer { address: listener.local_addr().unwrap().to_string(), server: "shop/primary".to_owned() };
    let shutdowns = Arc::new(Mutex::new(Vec::new()));
    let recorded = Arc::clone(&shutdowns);
    tokio::spawn(async move {
        let (mut current, mut pending) = ("127.0.0.1".to_owned(), None);
        while let Ok((mut stream, _)) = listener.accept().await {
            let (mut line, mut reply) = (String::new(), String::new());
            BufReader::new(&mut stream).read_line(&mut line).await.unwrap();
            for command in line.split(';') {
                match command.split_whitespace().collect::<Vec<_>>()[..] {
                    ["set", "server", _, "addr", host, ..] => pending = Some(host.to_owned()),
                    ["shutdown", ..] => recorded.lock().unwrap().push(current.clone()),
                    ["show", "info"] => reply = format!("Name: HAProxy\nVersion: {version}\n"),
                    _ => {
                        reply = format!("1\n# srv_name srv_addr srv_port\nprimary {current} 3306\n");
                        stale_reads -= u32::from(pending.is_some());
                    }
                }
                current = pending.take_if(|_| stale_reads == 0).unwrap_or(current);
            }
            stream.write_all(reply.as_bytes()).await.unwrap();
        }
    });
    (place, shutdowns)
}

fn new_primary() -> ServerAddr {
    "127.0.0.2:3306".parse().unwrap()
}

#[tokio::test]
async fn a_deferred_change_is_awaited_and_then_sessions_are_closed() {
    let (place, shutdowns) = mock("2.9.0", 3).await;
    assert!(place.point_to(&new_primary(), LIMIT).await.unwrap());
    assert_eq!(*shutdowns.lock().unwrap(), ["127.0.0.1", "127.0.0.2"]);
}

#[tokio::test]
async fn sessions_are_closed_once_if_haproxy_applies_the_change_immediately() {
    let (place, shutdowns) = mock("2.8.16-1", 0).await;
    assert!(place.point_to(&new_primary(), LIMIT).await.unwrap());
    assert_eq!(*shutdowns.lock().unwrap(), ["127.0.0.2"]);
}

#[tokio::test]
async fn a_change_that_is_never_applied_is_reported() {
    let (place, _) = mock("3.2.0", u32::MAX).await;
    let error = place.point_to(&new_primary(), Duration::from_secs(4)).await.unwrap_err();
    assert!(matches!(error, HaProxyError::Refused(..)), "{error}");
}

#[tokio::test]
async fn haproxy_3_reports_no_false_failure_in_400_changes() {
    let proxy = Proxy::start_version("haproxy-3", &[], "127.0.0.1:1", "/").await.unwrap();
    let place = BackendServer { address: proxy.admin.clone(), server: SERVER.to_owned() };
    assert!(place.defers_changes().await.unwrap());
    for round in 0..400 {
        let to = format!("127.0.0.{}:1", 2 + round % 2).parse().unwrap();
        assert!(place.point_to(&to, LIMIT).await.unwrap(), "round {round}");
    }
}
