//! The state that moves with a connection, and the state that closes it.

use baton::testing::{series::Series, wait::until};
use baton_proxy::control::Hold;
use mysql_async::{Conn, prelude::Queryable};

use crate::lab::{Lab, value};

const STATE: &str = "SELECT CONCAT_WS('|', DATABASE(), @@sql_mode, @@time_zone, @@collation_connection, @@autocommit, \
    @@character_set_results IS NULL, @@transaction_isolation, @@wait_timeout, @@long_query_time, LAST_INSERT_ID(), \
    @i, @u - 1 + 18446744073709551000, @d, @f, HEX(@s), COLLATION(@s), HEX(@b), @`n n` IS NULL, @out)";

async fn state_moves(series: Series) {
    let lab = Lab::start(series).await;
    lab.run(&[
        "CREATE TABLE app.t (id INT AUTO_INCREMENT PRIMARY KEY)",
        "CREATE DATABASE `größe`",
        "GRANT ALL ON `größe`.* TO app",
        "CREATE PROCEDURE app.p(OUT o INT) SET o = 42",
    ])
    .await;
    // The fixture of MySQL 5.7 has no certificate.
    for tls in [false, series != Series::Mysql57] {
        let mut conn = lab.front.connect(tls).await;
        let prepared = conn.prep("SELECT CONCAT(DATABASE(), COUNT(*) >= ?, \"!\") FROM t").await.unwrap();
        for statement in [
            "INSERT INTO t VALUES (NULL), (NULL)",
            "REPLACE INTO t VALUES (1000000)",
            "CALL p(@out)",
            "PREPARE s FROM 'SELECT CONCAT(DATABASE(), ?)'",
            "USE `größe`",
            "SET sql_mode = 'ANSI_QUOTES', time_zone = '+03:00', wait_timeout = 999, long_query_time = 0.25",
            "SET NAMES latin1 COLLATE latin1_bin, character_set_results = NULL",
            "SET SESSION TRANSACTION ISOLATION LEVEL SERIALIZABLE",
            "SET @i = -5, @u = CAST(7 AS UNSIGNED), @d = 1.50, @f = 1e-7, @s = _latin2 X'e9' COLLATE latin2_bin, @`n n` = NULL",
            "SELECT X'00ff27' INTO @b",
            "SET autocommit = 0",
        ] {
            conn.query_drop(statement).await.unwrap();
        }
        let (state, mut id) = (value(&mut conn, STATE).await, value(&mut conn, "SELECT CONNECTION_ID()").await);
        for _ in 0..2 {
            lab.front.switch_over().await;
            assert_eq!(value(&mut conn, STATE).await, state);
            assert_ne!(std::mem::replace(&mut id, value(&mut conn, "SELECT CONNECTION_ID()").await), id);
            assert_eq!(conn.exec_first(&prepared, (1,)).await.unwrap(), Some("app1!".to_owned()));
            conn.query_drop("COMMIT").await.unwrap();
            assert_eq!(value(&mut conn, STATE).await, state, "preparing again has changed the session");
        }
        // After an `EXECUTE` of another schema, the connection could not move again.
        assert_eq!(value(&mut conn, "EXECUTE s USING @i").await, "app-5");
        conn.disconnect().await.unwrap();
    }
    let total = lab.front.proxy.report().total;
    assert!(total.moved == 4 && total.closed.is_empty(), "{total:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn state_moves_on_mysql_5_7() {
    state_moves(Series::Mysql57).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn state_moves_on_mysql_9_7() {
    state_moves(Series::Mysql97).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn roles_move_and_a_reset_makes_a_connection_movable_again() {
    let lab = Lab::start(Series::Mysql84).await;
    lab.run(&["CREATE ROLE reader", "GRANT SELECT ON mysql.* TO reader", "GRANT reader TO app"]).await;
    let mut conn = lab.front.connect(true).await;
    conn.query_drop("SET ROLE reader; CREATE TEMPORARY TABLE t (i INT); SET time_zone = '+03:00'").await.unwrap();
    conn.reset().await.unwrap();
    conn.query_drop("SET sql_mode = 'ANSI'").await.unwrap();
    let query = "SELECT CONCAT(CURRENT_ROLE(), @@time_zone, @@sql_mode, DATABASE())";
    let before = value(&mut conn, query).await;
    lab.front.switch_over().await;
    assert_eq!(value(&mut conn, query).await, before);
    // MariaDB's drivers replace the list of tracked variables.
    conn.query_drop("SET time_zone = '+04:00', session_track_system_variables = 'autocommit'").await.unwrap();
    conn.query_drop("SET sql_mode = ''").await.unwrap();
    let before = value(&mut conn, query).await;
    lab.front.promote().await;
    assert_eq!(value(&mut conn, query).await, before);
    assert_eq!(lab.front.proxy.report().total.moved, 2);
}

#[tokio::test(flavor = "multi_thread")]
async fn state_that_cannot_move_closes_its_connection() {
    let lab = Lab::start(Series::Mysql84).await;
    lab.run(&[
        "CREATE TABLE app.t (id INT PRIMARY KEY)",
        "CREATE FUNCTION app.takes_lock() RETURNS INT RETURN GET_LOCK('hidden', 0)",
        "CREATE PROCEDURE app.makes_table() CREATE TEMPORARY TABLE hidden (i INT)",
        "CREATE PROCEDURE app.fails() BEGIN SET @hidden = 1; SIGNAL SQLSTATE '45000'; END",
        "CREATE PROCEDURE app.begins() BEGIN START TRANSACTION; SIGNAL SQLSTATE '45000'; END",
    ])
    .await;
    for (statement, reason) in [
        ("BEGIN", "OpenTransaction"),
        ("XA START 'a'", "OpenTransaction"),
        ("SET TRANSACTION READ ONLY", "OpenTransaction"),
        ("SET autocommit = 0; INSERT INTO t VALUES (1), (1)", "OpenTransaction"),
        ("CALL begins()", "OpenTransaction"),
        ("LOCK TABLES t READ", "TableLock"),
        ("DO GET_LOCK('a', 0)", "UserLock"),
        ("SELECT takes_lock()", "UserLock"),
        ("CREATE TEMPORARY TABLE a (i INT)", "TemporaryTable"),
        ("CREATE TEMPORARY TABLE a (i INT); ALTER TABLE a RENAME b; DROP TABLE IF EXISTS a", "TemporaryTable"),
        ("SET @text = 'DO 1'; PREPARE s FROM @text", "SqlPrepare"),
        ("HANDLER t OPEN", "Handler"),
        ("CALL makes_table()", "UnknownState"),
        ("CALL fails()", "UnknownState"),
        ("SET timestamp = 5", "UnknownState"),
        ("SET @a = REPEAT('a', 100000)", "StateTooLarge"),
    ] {
        let (mut conn, count) = (lab.front.connect(true).await, lab.front.closed(reason) + 1);
        drop(conn.query_drop(statement).await);
        // A driver can return before it has read the error of a later statement.
        drop(conn.ping().await);
        lab.front.switch_over_within(if reason == "OpenTransaction" { 0 } else { 30_000 }).await;
        println!("{statement}");
        lab.front.assert_closed(&mut conn, reason, count).await;
    }
    assert_eq!(lab.front.proxy.report().total.moved, 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn lost_results_are_never_read_as_empty() {
    let lab = Lab::start(Series::Mysql84).await;
    lab.run(&[
        "CREATE TABLE app.t (id INT AUTO_INCREMENT PRIMARY KEY)",
        "CREATE PROCEDURE app.p() SELECT 1 INTO @hidden",
    ])
    .await;
    for (count, (statement, question, is_planned)) in (1..).zip([
        ("DO 1 / 0", "SHOW WARNINGS", true),
        ("INSERT INTO t VALUES (NULL)", "SELECT ROW_COUNT()", true),
        ("CALL p()", "SELECT @hidden", true),
        ("INSERT INTO t VALUES (1000)", "SELECT LAST_INSERT_ID()", false),
    ]) {
        let mut conn = lab.front.connect(true).await;
        conn.query_drop(statement).await.unwrap();
        if is_planned {
            lab.front.switch_over().await
        } else {
            lab.front.promote().await
        }
        assert!(conn.query_drop(question).await.is_err(), "{question}");
        lab.front.assert_closed(&mut conn, "LostResult", count).await;
    }
}

/// Runs statements while all connections are held, which only the work that they have begun may do.
async fn finish_in_pause(lab: &Lab, conn: &mut Conn, statements: &[&str]) {
    lab.front.hold(Hold::All, 0).await;
    for statement in statements {
        conn.query_drop(*statement).await.unwrap();
    }
    lab.front.switch_over().await;
    conn.query_drop("DO 1").await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn pause_lets_work_finish() {
    let lab = Lab::start(Series::Mysql84).await;
    lab.run(&["CREATE TABLE app.t (id INT PRIMARY KEY)"]).await;
    let mut conn = lab.front.connect(false).await;
    for (start, rest) in [
        ("BEGIN", ["INSERT INTO t VALUES (1)", "COMMIT"]),
        ("LOCK TABLES t WRITE", ["INSERT INTO t VALUES (2)", "UNLOCK TABLES"]),
        ("CREATE TEMPORARY TABLE u (i INT)", ["INSERT INTO u VALUES (1)", "DROP TABLE u"]),
        ("DO GET_LOCK('a', 0)", ["INSERT INTO t VALUES (3)", "DO RELEASE_LOCK('a')"]),
    ] {
        conn.query_drop(start).await.unwrap();
        finish_in_pause(&lab, &mut conn, &rest).await;
    }
    let mut holder = lab.server().connect(baton::testing::servers::Account::App).await.unwrap();
    holder.query_drop("DO GET_LOCK('taken', 0)").await.unwrap();
    assert_eq!(value(&mut conn, "SELECT GET_LOCK('taken', 0)").await, "0");
    assert_eq!(conn.exec_first("SELECT GET_LOCK(?, 0)", ("taken",)).await.unwrap(), Some(0));
    assert_eq!(lab.front.hold(Hold::All, 1500).await.unsettled, 0, "a lock that was not granted is no work");
    lab.front.promote().await;
    conn.query_drop("UPDATE t SET id = 1 WHERE id = 1; SELECT ROW_COUNT()").await.unwrap();
    let total = lab.front.proxy.report().total;
    assert!(total.moved == 5 && total.closed.is_empty(), "{total:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn connection_moves_once_it_has_dropped_its_temporary_tables() {
    let lab = Lab::start(Series::Mysql84).await;
    lab.run(&["CREATE DATABASE other", "GRANT ALL ON other.* TO app"]).await;
    for (rest, moves) in [
        (&["DROP TEMPORARY TABLE a", "DROP TABLE IF EXISTS `app`.`b`"][..], true),
        (&["USE other", "DROP TABLE app.a, app.b"], true),
        (&["DROP TABLE IF EXISTS a, B"], false),
        (&["DROP TABLE a, b, missing"], false),
        (&["USE other", "DROP TABLE IF EXISTS a, b"], false),
        (&["ALTER TABLE a RENAME c", "DROP TABLE IF EXISTS a, b"], false),
    ] {
        let mut conn = lab.front.connect(true).await;
        for statement in
            ["CREATE TEMPORARY TABLE a (i INT)", "CREATE TEMPORARY TABLE app.b SELECT 1"].iter().chain(rest)
        {
            assert_eq!(conn.query_drop(*statement).await.is_err(), statement.contains("missing"));
        }
        conn.ping().await.unwrap();
        let would_close = lab.front.proxy.report().would_close;
        assert_eq!(would_close.get("app").map(|it| it["TemporaryTable"]), (!moves).then_some(1), "{rest:?}");
        lab.front.switch_over().await;
        assert_eq!(conn.ping().await.is_ok(), moves, "{rest:?}");
        drop(conn);
        until("the connection is gone", async || (lab.front.proxy.report().connections == 0).then_some(())).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn connection_moves_after_a_procedure_whose_text_shows_its_state() {
    let lab = Lab::start(Series::Mysql84).await;
    let mut owner = lab.front.connect(true).await;
    for definition in [
        "run(text TEXT) BEGIN SET @user = 5, @sql = text; PREPARE s FROM @sql; EXECUTE s; DEALLOCATE PREPARE s; END",
        "prepares() BEGIN SET @sql = 'DO 1'; PREPARE s FROM @sql; END",
        "nested() CALL run('DO 1')",
        "shows() SELECT @user",
    ] {
        owner.query_drop(format!("CREATE PROCEDURE {definition}")).await.unwrap();
    }
    drop(owner);
    let mut conn = lab.front.connect(true).await;
    for statement in ["CALL run('DO 1')", "CALL `app`.RUN('SELECT 1')"] {
        conn.query_drop(statement).await.unwrap();
        lab.front.switch_over().await;
        assert_eq!(value(&mut conn, "CALL shows()").await, "5");
    }
    for (statement, reason) in [
        ("CALL run('CREATE TEMPORARY TABLE t (i INT)')", "UnknownState"),
        ("CALL prepares()", "SqlPrepare"),
        ("CALL nested()", "UnknownState"),
    ] {
        let (mut conn, count) = (lab.front.connect(true).await, lab.front.closed(reason) + 1);
        conn.query_drop(statement).await.unwrap();
        lab.front.switch_over().await;
        lab.front.assert_closed(&mut conn, reason, count).await;
    }
}
