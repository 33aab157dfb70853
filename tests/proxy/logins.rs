//! The logins that the proxy accepts, and the passwords with which it can move a connection.

use baton::testing::{series::Series, topology::eventually};
use mysql_async::{ChangeUserOpts, Conn, prelude::Queryable};

use crate::{
    lab::{Lab, TIMEOUT, code, value},
    wire::{Wire, error_code},
};

#[tokio::test(flavor = "multi_thread")]
async fn login_that_mysql_refuses_is_refused() {
    let lab = Lab::start(Series::Mysql84).await;
    lab.run(&[
        "CREATE USER tls IDENTIFIED BY 'tls' REQUIRE SSL",
        "CREATE USER certified IDENTIFIED BY 'certified' REQUIRE X509",
        "CREATE USER locked IDENTIFIED BY 'locked' ACCOUNT LOCK",
        "CREATE USER expired IDENTIFIED BY 'expired' PASSWORD EXPIRE",
    ])
    .await;
    let log_in = |user, password, tls| Conn::new(lab.front.options(user, password, tls));
    for user in ["tls", "certified", "locked", "expired"] {
        lab.front.learn(user, user).await;
    }
    let mut encrypted = log_in("tls", "tls", true).await.unwrap();
    encrypted.ping().await.unwrap();
    assert_eq!(code(log_in("tls", "tls", false).await), 1045);
    for (user, password, expected) in [
        ("app", "wrong", 1045),
        ("app", "", 1045),
        ("certified", "certified", 1045),
        ("locked", "locked", 3118),
        ("expired", "expired", 1862),
    ] {
        for tls in [false, true] {
            assert_eq!(code(log_in(user, password, tls).await), expected, "{user} with TLS: {tls}");
        }
    }
    // This connection uses TLS toward the server after its move, because the cache of passwords is empty.
    let mut plain = lab.front.connect(false).await;
    lab.run(&["FLUSH PRIVILEGES"]).await;
    lab.front.promote().await;
    plain.ping().await.unwrap();
    assert_eq!(
        code(
            plain.change_user(ChangeUserOpts::new().with_user(Some("tls".into())).with_pass(Some("tls".into()))).await
        ),
        1045
    );

    let mut administrator = Conn::new(lab.front.options("baton", "baton", true)).await.unwrap();
    administrator.query_drop("SET GLOBAL require_secure_transport = ON").await.unwrap();
    assert_eq!(code(log_in("app", "app", false).await), 3159);
    log_in("app", "app", true).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn host_of_an_account_must_admit_the_client_and_not_only_the_proxy() {
    let lab = Lab::start(Series::Mysql84).await;
    lab.run(&[
        "CREATE USER near@'127.0.0.0/255.255.255.0' IDENTIFIED BY 'near'",
        "GRANT ALL ON app.* TO near@'127.0.0.0/255.255.255.0'",
    ])
    .await;
    for user in ["near", "app"] {
        Conn::new(lab.front.options(user, user, true)).await.unwrap();
    }
    for (from, expected) in [("127.0.0.2", 0), ("127.0.1.2", 1045)] {
        let (mut wire, _) = Wire::open(&lab.front.address, from).await;
        assert_eq!(error_code(&wire.log_in("near", 0).await), expected);
        let (mut wire, _) = Wire::open(&lab.front.address, from).await;
        assert_eq!(error_code(&wire.log_in("app", 0).await), 0);
        assert_eq!(error_code(&wire.change_user("near").await), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn connection_moves_only_with_a_password_that_its_client_has_proven() {
    let lab = Lab::start(Series::Mysql80).await;
    lab.run(&[
        "CREATE USER sha2 IDENTIFIED WITH caching_sha2_password BY 'sha2', sha IDENTIFIED WITH sha256_password BY 'sha'",
        "CREATE USER native IDENTIFIED WITH mysql_native_password BY 'native', late IDENTIFIED BY 'late', `empty`",
    ])
    .await;
    let log_in = async |user, password, tls| Conn::new(lab.front.options(user, password, tls)).await.unwrap();
    lab.front.learn("sha2", "an earlier password").await;
    let mut unknown = log_in("sha2", "sha2", false).await;
    let mut movable = vec![log_in("late", "late", false).await, log_in("empty", "", false).await];
    for user in ["sha2", "native", "sha"] {
        movable.push(log_in(user, user, true).await);
    }
    lab.front.learn("late", "late").await;
    lab.front.switch_over().await;
    lab.front.assert_closed(&mut unknown, "PasswordUnknown", 1).await;
    for (conn, user) in movable.iter_mut().zip(["late", "empty", "sha2", "native", "sha"]) {
        assert_eq!(value(conn, "SELECT CURRENT_USER()").await, format!("{user}@%"));
    }
    lab.run(&["ALTER USER late IDENTIFIED BY 'changed'", "ALTER USER sha2 ACCOUNT LOCK"]).await;
    lab.front.switch_over().await;
    assert!(movable[0].ping().await.is_err());
    lab.front.assert_closed(&mut movable[2], "LoginFailed", 2).await;
    movable[3].change_user(ChangeUserOpts::new()).await.unwrap();
    lab.run(&["CREATE USER other IDENTIFIED BY 'other'"]).await;
    log_in("other", "other", true).await;
    movable[4]
        .change_user(ChangeUserOpts::new().with_user(Some("other".into())).with_pass(Some("other".into())))
        .await
        .unwrap();
    lab.front.switch_over().await;
    assert_eq!(value(&mut movable[3], "SELECT CURRENT_USER()").await, "native@%");
    assert_eq!(value(&mut movable[4], "SELECT CURRENT_USER()").await, "other@%");
}

/// Connector/Python compresses whatever the server offers, and would wait for a compressed response forever.
#[tokio::test(flavor = "multi_thread")]
async fn client_that_insists_on_compression_is_told_to_turn_it_off() {
    let lab = Lab::start(Series::Mysql84).await;
    let (zlib, zstd) = (1 << 5, 1 << 26);
    for capability in [zlib, zstd] {
        let refusal = Wire::open(&lab.front.address, "127.0.0.1").await.0.log_in("app", capability).await;
        assert_eq!(error_code(&refusal), 1043);
        assert!(refusal.ends_with(b"does not support compression; turn it off in the client"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_that_have_not_logged_in_are_limited() {
    let lab = Lab::start(Series::Mysql84).await;
    lab.run(&["SET GLOBAL connect_timeout = 120"]).await;
    lab.front.assign(|it| it.settings.max_connections = 2).await;
    let [(mut silent, _), (mut large, _)] =
        [Wire::open(&lab.front.address, "127.0.0.1").await, Wire::open(&lab.front.address, "127.0.0.1").await];
    assert_eq!(error_code(&Wire::open(&lab.front.address, "127.0.0.1").await.1), 1040);
    large.write(1, &vec![0; 2 << 16]).await.unwrap();
    for (wire, limit) in [(&mut large, "is larger than 80 KiB"), (&mut silent, "took longer than 8 s")] {
        let (sequence, refusal) = wire.read().await.unwrap();
        assert_eq!((sequence, error_code(&refusal)), (2, 1043));
        let text = refusal.escape_ascii().to_string();
        assert!(text.contains("Baton") && text.ends_with(limit), "{text}");
    }
    eventually("both are gone", TIMEOUT, async || Ok(lab.front.proxy.report().connections == 0)).await.unwrap();
    // MySQL counts these errors toward `max_connect_errors`.
    let interrupted = "SELECT SUM(SUM_ERROR_RAISED) FROM performance_schema.events_errors_summary_global_by_error \
                       WHERE ERROR_NUMBER IN (1043, 1158, 1159)";
    assert_eq!(lab.server().value(interrupted).await.unwrap(), "0");
    assert_eq!(lab.front.proxy.report().refused, 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn health_checks_do_not_fill_the_log_of_the_primary() {
    let lab = Lab::start(Series::Mysql84).await;
    let log = || std::fs::read_to_string(lab.server().log()).unwrap();
    let checks = async |count| {
        for _ in 0..count {
            drop(Wire::open(&lab.front.address, "127.0.0.1").await);
            eventually("its end", TIMEOUT, async || Ok(lab.front.proxy.report().connections == 0)).await.unwrap();
        }
    };
    // Each name that the proxy tries has a chance of one in three.
    checks(50).await;
    let before = log();
    checks(20).await;
    assert_eq!(log(), before);
}

#[tokio::test(flavor = "multi_thread")]
async fn client_with_the_previous_password_moves_without_tls() {
    let lab = Lab::start(Series::Mysql84).await;
    lab.run(&["ALTER USER app IDENTIFIED BY 'new' RETAIN CURRENT PASSWORD"]).await;
    lab.front.learn("other", "other").await;
    lab.front.assign(|it| it.settings.accounts[0].password.0 = "new".to_owned()).await;
    lab.front.assign(|it| it.settings.accounts[1].password.0 = "changed".to_owned()).await;
    let mut conn = lab.front.connect(false).await;
    lab.front.switch_over().await;
    conn.ping().await.unwrap();
}
