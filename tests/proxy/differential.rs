//! Sends the same random commands to one server directly, and to another through the proxy while the primary changes. Every
//! response must have the same bytes, unless the proxy closes the connection and names the reason.
//!
//! `BATON_SEEDS=FIRST..END` selects other seeds.

use baton::testing::{
    series::Series,
    servers::{Account, Server},
    topology::eventually,
};
use baton_proxy::control::Reason;
use mysql_async::prelude::Queryable;

use crate::{
    lab::{Lab, TIMEOUT, start_server},
    wire::{DEPRECATE_EOF, QUERY_ATTRIBUTES, SESSION_TRACK, Wire},
};

const STEPS: usize = 400;
/// `CLIENT_FOUND_ROWS`, `CLIENT_LOCAL_FILES`, `CLIENT_IGNORE_SPACE` and `CLIENT_INTERACTIVE`.
const OTHER_FLAGS: [u32; 4] = [1 << 1, 1 << 7, 1 << 8, 1 << 10];

const SCHEMA: &str = "CREATE DATABASE other; GRANT ALL ON other.* TO app; CREATE ROLE reader; GRANT reader TO app;
    CREATE TABLE app.t (id INT AUTO_INCREMENT PRIMARY KEY, v VARCHAR(8)); CREATE TABLE other.t LIKE app.t;
    CREATE PROCEDURE app.results(INOUT n INT) BEGIN SELECT n; SELECT COUNT(*) FROM t; SET n = IFNULL(n, 0) + 1; END;
    CREATE PROCEDURE app.hides() BEGIN SELECT 7 INTO @hidden; INSERT INTO t (v) VALUES ('p'); END";

/// Statements, in which `#` stands for a small number.
const COMMON: &[&str] = &[
    "SELECT * FROM t ORDER BY id DESC LIMIT #",
    "INSERT INTO t (v) VALUES ('ä#'), (@b)",
    "INSERT INTO t VALUES (#, 'again')",
    "UPDATE t SET v = CONCAT('u', @a) ORDER BY id DESC LIMIT #",
    "SELECT @a, @b, @c, CAST(@p AS CHAR(8)), COLLATION(@b), LAST_INSERT_ID(), DATABASE(), CURRENT_ROLE(), 'ä', FROM_UNIXTIME(0), 1 / 3",
    "SELECT @@sql_mode, @@collation_connection, @@autocommit, @@transaction_isolation, @@transaction_read_only",
    "SET @a = #, @b = 'é#', @c = #.50",
    "SELECT @a := #e-3, @c := NULL",
    "SET time_zone = '+0#:00', div_precision_increment = #",
    "SET sql_mode = ELT(# % 3 + 1, '', 'ANSI', 'TRADITIONAL,NO_BACKSLASH_ESCAPES')",
    "SET NAMES latin1",
    "SET NAMES utf8mb4 COLLATE utf8mb4_bin",
    "SET NAMES 'utf8' COLLATE 'utf8_unicode_ci'",
    "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED",
    "SET autocommit = # > 1",
    "SET ROLE reader",
    "SET ROLE NONE",
    "USE other",
    "USE app",
    "BEGIN",
    "COMMIT",
    "COMMIT",
    "ROLLBACK",
    "CALL app.results(@a)",
    "SELECT #; DO 1 / 0; SELECT missing; SELECT 2",
    "DO LAST_INSERT_ID(#)",
    "DO GET_LOCK('a', 0), RELEASE_LOCK('a')",
];
const RARE: &[&str] = &[
    "SHOW WARNINGS",
    "SELECT SQL_CALC_FOUND_ROWS id FROM t LIMIT 1; SELECT FOUND_ROWS()",
    "CALL app.hides()",
    "SELECT @hidden",
    "SELECT GET_LOCK('b', 0)",
    "SELECT RELEASE_LOCK('b')",
    "CREATE TEMPORARY TABLE t (id INT, v TEXT)",
    "SET TRANSACTION READ ONLY",
    "LOCK TABLES t WRITE",
    "UNLOCK TABLES",
    "PREPARE s FROM 'SELECT #'",
    "EXECUTE s",
    "DEALLOCATE PREPARE s",
    "DROP TEMPORARY TABLE IF EXISTS t",
];
/// Statements about the trackers, which the proxy also uses.
const TRACKING: &[&str] = &[
    "SET session_track_schema = # > 4",
    "SET session_track_state_change = # > 4",
    "SET session_track_transaction_info = ELT(# % 3 + 1, 'OFF', 'STATE', 'CHARACTERISTICS')",
    "SET session_track_system_variables = ELT(# % 3 + 1, '', 'sql_mode, TIME_ZONE', 'div_precision_increment')",
    // MariaDB Connector/J starts like this.
    "SET sql_mode = CONCAT(@@sql_mode, ',STRICT_TRANS_TABLES'), session_track_system_variables = \
     CONCAT(@@global.session_track_system_variables, ',transaction_isolation'), NAMES utf8mb4",
    "SELECT @@session_track_schema, @@session_track_state_change, @@session_track_system_variables",
    "SHOW VARIABLES LIKE 'session_track%'",
];
/// Statements with one parameter.
const PREPARED: &[&str] = &[
    "SELECT id, v FROM t WHERE id > ? ORDER BY id LIMIT 3",
    "INSERT INTO t (v) VALUES (?)",
    // Preparing it gives the NULL in the variable a type, which does not move. The variable is therefore read with a cast.
    "SET @p = ?",
    "CALL app.results(?)",
];

struct Random(u64);

impl Random {
    fn below(&mut self, bound: usize) -> usize {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) as usize % bound
    }

    fn text(&mut self, all: &[&str]) -> Vec<u8> {
        all[self.below(all.len())].replace('#', &self.below(10).to_string()).into()
    }
}

/// Removes the entries of the session state from an OK packet that may differ. MySQL 8.4 reports some transactions unasked,
/// and a server reports an unchanged schema when a connection first loads a procedure.
fn comparable(packet: &[u8], keeps_schema: bool) -> Vec<u8> {
    let after_number = |position: usize| position + if packet.get(position) == Some(&0xfc) { 3 } else { 1 };
    let status = after_number(after_number(1));
    let (info, is_ok) = (status + 4, matches!(packet.first(), Some(0 | 0xfe)));
    let start = packet.get(info).map_or(0, |length| info + 2 + usize::from(*length));
    // A binary row can start like an OK packet.
    if !is_ok || start == 0 || packet.get(start - 1).map(|length| start + usize::from(*length)) != Some(packet.len()) {
        return packet.to_vec();
    }
    let (mut rest, mut result) = (&packet[start..], packet[..start - 1].to_vec());
    result[status + 1] &= !0x40;
    result.pop_if(|length| *length == 0);
    while let [kind, length, ..] = *rest {
        let entry = rest.split_off(..rest.len().min(2 + usize::from(length))).unwrap();
        result.extend(entry.iter().filter(|_| kind != 5 && (kind != 1 || keeps_schema)));
    }
    result
}

fn recent(history: &[String]) -> String {
    history[history.len().saturating_sub(25)..].join("\n")
}

/// The same session on both servers.
struct Pair {
    proxied: Wire,
    direct: Wire,
    has_attributes: bool,
    /// The IDs of each prepared statement, and whether its parameter types have been sent.
    statements: Vec<([Vec<u8>; 2], bool)>,
}

impl Pair {
    async fn connect(lab: &Lab, direct: &Server, capabilities: u32) -> Self {
        // The locks and transactions of the earlier pair must have ended.
        let others = "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE USER = 'app'";
        for server in [lab.server(), direct] {
            eventually("no session is left", TIMEOUT, async || Ok(server.value(others).await? == "0")).await.unwrap();
        }
        let ((mut proxied, _), (mut direct, _)) =
            (Wire::open(&lab.front.address, "127.0.0.1").await, Wire::open(direct.addr(), "127.0.0.1").await);
        assert_eq!(proxied.log_in("app", capabilities).await, direct.log_in("app", capabilities).await);
        Self { proxied, direct, has_attributes: capabilities & QUERY_ATTRIBUTES != 0, statements: Vec::new() }
    }

    /// Returns a command. Bytes 1 to 4 are for the ID, if it names the statement with the returned index.
    fn draw(&mut self, random: &mut Random) -> (Vec<u8>, Option<usize>) {
        let attributes: &[u8] = if self.has_attributes { b"\x01\x01\x00\x01\xfe\x00\x01k\x02@x" } else { b"" };
        let index = (!self.statements.is_empty()).then(|| random.below(self.statements.len()));
        match (random.below(100), index) {
            (0..4, _) => ([b"\x03", attributes, &random.text(RARE)].concat(), None),
            (4..10, _) => ([&[0x16][..], &random.text(PREPARED)].concat(), None),
            (10, _) => (
                [&b"\x1f"[..], b"\x0e", b"\x02other", b"\x04t\0", b"\x1b\x01\0", b"\x1b\0\0"][random.below(6)].into(),
                None,
            ),
            (11..30, Some(index)) => {
                // MySQL sends a malformed result if a statement runs first with a cursor and then without.
                let (has_types, cursor) = (
                    std::mem::replace(&mut self.statements[index].1, true),
                    self.statements[index].0[1][0].is_multiple_of(8),
                );
                let [count, name]: [&[u8]; 2] = if self.has_attributes { [&[1], &[0]] } else { [&[], &[]] };
                let types = if has_types { vec![0] } else { [&[1, 0xfe, 0], name].concat() };
                let value = [1, b'0' + random.below(10) as u8];
                ([&[0x17, 0, 0, 0, 0, cursor.into(), 1, 0, 0, 0], count, &[0], &types, &value].concat(), Some(index))
            }
            (30, Some(_)) => (vec![0x1a, 0, 0, 0, 0], index),
            (32..35, Some(index)) if self.statements[index].0[1][0].is_multiple_of(8) => {
                (vec![0x1c, 0, 0, 0, 0, 2, 0, 0, 0], Some(index))
            }
            (31, Some(_)) => (vec![0x19, 0, 0, 0, 0], index),
            (35..41, _) => ([b"\x03", attributes, &random.text(TRACKING)].concat(), None),
            _ => ([b"\x03", attributes, &random.text(COMMON)].concat(), None),
        }
    }

    /// Sends a command to both servers, and compares the responses. Returns false if the proxy has closed the connection.
    async fn compare(&mut self, (command, index): &(Vec<u8>, Option<usize>), history: &[String]) -> bool {
        let with_id = |side: usize| match index {
            Some(index) => [&command[..1], &self.statements[*index].0[side], &command[5..]].concat(),
            None => command.clone(),
        };
        let commands = [with_id(0), with_id(1)];
        let Ok(mut proxied) = self.proxied.command(&commands[0]).await else { return false };
        let mut direct = self.direct.command(&commands[1]).await.unwrap();
        match (command[0], index) {
            (0x16, _) if direct[0].1[0] == 0 => {
                let ids = [&mut proxied, &mut direct].map(|packets| packets[0].1.splice(1..5, []).collect());
                self.statements.push((ids, false));
            }
            // This error names the statement's ID on the server.
            (0x1c, _) if direct[0].1[0] == 0xff => {
                [&mut proxied, &mut direct].iter_mut().for_each(|it| it[0].1.truncate(9))
            }
            // These responses repeat the number of warnings of the last statement, which do not move.
            (0x0e | 0x1b, _) => {
                for (_, packet) in [&mut proxied[0], &mut direct[0]] {
                    let warnings = if packet.len() == 5 { 1..3 } else { 5..7 };
                    packet[warnings].fill(0);
                }
            }
            (0x19, Some(index)) => drop(self.statements.remove(*index)),
            (0x1f, _) => self.statements.clear(),
            _ => {}
        }
        let is_use = command[0] == 2 || command.ends_with(b"USE app") || command.ends_with(b"USE other");
        let show = |packets: &[(u8, Vec<u8>)]| {
            Vec::from_iter(packets.iter().map(|(n, it)| format!("{n} {}", comparable(it, is_use).escape_ascii())))
        };
        let ends = |packets: &[(u8, Vec<u8>)]| {
            Vec::from_iter(packets.iter().filter(|it| it.1[0] == 0xfe).map(|it| it.1.len() < 9))
        };
        // After a procedure was only prepared, the report of the unchanged schema comes with the next statement.
        let names_schema =
            proxied.iter().any(|(_, it)| it[0] == 0xfe && (it.ends_with(b"\x03app") || it.ends_with(b"\x05other")));
        assert!(
            ends(&proxied).into_iter().zip(ends(&direct)).all(|(own, other)| own || !other)
                || command.ends_with(b")")
                || names_schema,
            "a result ends with a longer packet after:\n{}",
            recent(history)
        );
        assert_eq!(show(&proxied), show(&direct), "after:\n{}", recent(history));
        true
    }
}

async fn run(lab: &Lab, direct: &Server, seed: u64) {
    let (mut random, mut history) = (Random(seed), Vec::new());
    let flags = [DEPRECATE_EOF, SESSION_TRACK, QUERY_ATTRIBUTES].into_iter().enumerate();
    let shaping: u32 = flags.filter(|(bit, _)| seed >> bit & 1 == 1).map(|(_, flag)| flag).sum();
    let capabilities = shaping + OTHER_FLAGS.into_iter().filter(|_| random.below(2) == 1).sum::<u32>();
    let closed = || lab.front.proxy.report().total.closed.values().sum::<u64>();
    let (mut pair, mut closed_before) = (Pair::connect(lab, direct, capabilities).await, closed());
    for _ in 0..STEPS {
        match random.below(40) {
            0..3 => (history.push(format!("seed {seed}: switchover")), lab.front.switch_over_within(200).await).1,
            3 => (history.push(format!("seed {seed}: failover")), lab.front.promote().await).1,
            _ => {}
        }
        let command = pair.draw(&mut random);
        history.push(command.0.escape_ascii().to_string());
        let compared = tokio::time::timeout(TIMEOUT, pair.compare(&command, &history)).await;
        if !compared.unwrap_or_else(|_| panic!("no response after:\n{}", recent(&history))) {
            drop(pair);
            assert_eq!(closed(), closed_before + 1, "seed {seed}: the connection was closed without a reason");
            (pair, closed_before) = (Pair::connect(lab, direct, capabilities).await, closed());
            history.push("new connection".to_owned());
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn responses_are_those_of_a_direct_connection() {
    let (lab, reference) = tokio::join!(Lab::start(Series::Mysql84), start_server(Series::Mysql84));
    for server in [lab.server(), &reference.servers[0]] {
        server.connect(Account::Baton).await.unwrap().query_drop(SCHEMA).await.unwrap();
        server.connect(Account::App).await.unwrap().disconnect().await.unwrap();
    }
    let seeds = std::env::var("BATON_SEEDS").unwrap_or_else(|_| "0..8".to_owned());
    let (first, end) = seeds.split_once("..").unwrap();
    for seed in first.parse().unwrap()..end.parse().unwrap() {
        run(&lab, &reference.servers[0], seed).await;
    }
    let (total, manual) = (lab.front.proxy.report().total, include_str!("../../docs/proxy.md"));
    println!("{total:?}");
    let failures = ["CommandInFlight", "ClosedByServer", "LoginFailed", "RestoreFailed", "NoPrimary"];
    assert!(
        total.moved > total.closed.values().sum::<u64>() / 2
            && failures.iter().all(|it| !total.closed.contains_key(*it)),
        "{total:?}"
    );
    assert!(
        Reason::ALL.iter().all(|reason| manual.contains(&format!("| `{reason}` |"))),
        "docs/proxy.md lacks a reason"
    );
}
