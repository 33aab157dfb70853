//! Idle connections leave a server before a switchover, and move at a bounded rate.

use baton::testing::{series::Series, topology::eventually};
use baton_proxy::control::Hold;
use mysql_async::{Conn, prelude::Queryable};

use crate::lab::{Lab, TIMEOUT, code, value};

const SESSIONS: &str = "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE USER = 'app'";

/// Returns connections that have a number in `@n`, and that count as idle.
async fn idle_connections(lab: &Lab, count: usize) -> Vec<Conn> {
    let mut all = Vec::new();
    for number in 0..count {
        let mut conn = lab.front.connect(number % 3 == 0).await;
        conn.exec_drop("SET @n = ?", (number,)).await.unwrap();
        all.push(conn);
    }
    tokio::time::sleep(std::time::Duration::from_millis(2100)).await;
    all
}

async fn has_sessions(lab: &Lab, count: usize) {
    let has_them = async || Ok(lab.server().value(SESSIONS).await? == count.to_string());
    eventually(&format!("the server has {count} sessions"), TIMEOUT, has_them).await.unwrap();
}

async fn assert_intact(all: &mut [Conn]) {
    for (number, conn) in all.iter_mut().enumerate() {
        assert_eq!(value(conn, "SELECT @n").await, number.to_string());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_connections_leave_before_the_pause_and_return_if_there_is_none() {
    let lab = Lab::start(Series::Mysql84).await;
    let mut locked = lab.front.connect(true).await;
    locked.query_drop("DO GET_LOCK('a', 0)").await.unwrap();
    let mut idle = idle_connections(&lab, 30).await;
    assert_eq!(lab.front.hold(Hold::None, 30_000).await.unsettled, 0);
    has_sessions(&lab, 1).await;
    assert_intact(&mut idle[..1]).await;

    // The operator fails, and its announcement expires.
    lab.front.assign(|it| (it.hold_ms, it.wait_ms) = (1, 0)).await;
    has_sessions(&lab, 31).await;
    assert_eq!(value(&mut locked, "SELECT RELEASE_LOCK('a')").await, "1");
    assert_eq!(lab.front.proxy.report().total, <_>::default());

    lab.front.hold(Hold::None, 30_000).await;
    lab.front.switch_over().await;
    eventually("all have moved", TIMEOUT, async || Ok(lab.front.proxy.report().total.moved == 31)).await.unwrap();
    assert_intact(&mut idle).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_connections_survive_a_restart_of_their_primary() {
    let mut lab = Lab::start(Series::Mysql84).await;
    let mut idle = idle_connections(&lab, 60).await;
    lab.topology.servers[0].crash().unwrap();
    lab.topology.servers[0].restart().await.unwrap();
    has_sessions(&lab, 60).await;
    assert_intact(&mut idle).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn full_primary_is_named_and_closes_no_idle_connection() {
    let lab = Lab::start(Series::Mysql84).await;
    lab.front.assign(|it| it.settings.hold_timeout_ms = 1500).await;
    let mut idle = idle_connections(&lab, 3).await;
    lab.front.hold(Hold::None, 30_000).await;
    lab.run(&["ALTER USER app WITH MAX_USER_CONNECTIONS 1"]).await;
    has_sessions(&lab, 0).await;
    let crowd = lab.server().connect(baton::testing::servers::Account::App).await.unwrap();
    lab.front.switch_over().await;

    let refused = idle.pop().unwrap().query_drop("DO 1").await;
    assert!(format!("{refused:?}").contains("max_user_connections (TooManyConnections)"), "{refused:?}");
    assert_eq!(code(refused), 1053);
    lab.run(&["ALTER USER app WITH MAX_USER_CONNECTIONS 0"]).await;
    drop(crowd);
    assert_intact(&mut idle).await;
}
