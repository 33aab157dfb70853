//! The rewind of a crashed primary, and the behavior of MySQL that it relies on (M16). The tests take the part of the
//! operator. The commits wait for a replica that does not exist, and the state before them stands for the new primary.

use std::{fs, time::Duration};

use baton::{
    backup::export::Manifest,
    core::instances::{
        cause::Cause,
        protocol::{BOOTSTRAP, Phase, REPAIR, REWIND, Repair, Report},
        rewind::{Marked, Replacement, Request, Verdict},
    },
    mysql::binlog::transactions::{FileReader, Piece},
    on_series,
    testing::{
        process::{Process, Signal, run},
        series::Series,
        wait::until,
    },
};
use mysql_async::prelude::Queryable;
use tokio::task::JoinHandle;

use super::{
    PASSWORD,
    disk::Disk,
    generated,
    pod::{Authority, Pod, config},
};

on_series! {
    unconfirmed_rows_are_cut: Mysql80 Mysql84 Mysql97;
    anything_else_is_kept: Mysql80 Mysql84 Mysql97;
    statement_that_changes_no_data_is_cut: Mysql80 Mysql84 Mysql97;
    change_behind_a_pending_rotation_prevents_the_cut: Mysql80 Mysql84 Mysql97;
    unlogged_change_is_not_served_although_nothing_must_be_cut: Mysql84;
    running_donor_is_neither_cut_nor_started_again: Mysql80 Mysql84 Mysql97;
    committed_transaction_fails_the_check: Mysql80 Mysql84 Mysql97;
    last_commit_fails_the_check_or_is_rolled_back_and_exported: Mysql80 Mysql84 Mysql97;
    commit_by_a_killed_recovery_fails_the_check: Mysql80 Mysql84 Mysql97;
    start_by_hand_voids_the_mark: Mysql80 Mysql84 Mysql97;
    killed_manager_leaves_equal_data_or_none: Mysql80 Mysql84 Mysql97;
    power_loss_leaves_equal_data_or_none: Mysql80 Mysql84 Mysql97;
    deletion_of_the_pod_costs_no_rewind: Mysql84;
}

const SCHEMA: &str = "CREATE DATABASE app; USE app; CREATE TABLE parent (id INT PRIMARY KEY, n INT); \
    CREATE TABLE child (id INT PRIMARY KEY, parent INT, FOREIGN KEY (parent) REFERENCES parent (id) ON DELETE CASCADE); \
    INSERT INTO parent VALUES (1, 0), (2, 0), (3, 0); INSERT INTO child VALUES (1, 1), (2, 2)";
const CHANGES: [&str; 3] = [
    "INSERT INTO app.parent VALUES (FLOOR(10 + RAND() * 1e9), 0)",
    "BEGIN; UPDATE app.parent SET n = n + 1 WHERE id = 3; SAVEPOINT a; UPDATE app.parent SET n = n + 1 WHERE id = 3; COMMIT",
    "DELETE FROM app.parent WHERE id = 1",
];
const STATE: &str = "SELECT @@gtid_executed, (SELECT GROUP_CONCAT(id, ':', n ORDER BY id) FROM app.parent), \
    (SELECT GROUP_CONCAT(id ORDER BY id) FROM app.child)";

struct Primary {
    pod: Pod,
    /// The result of [`STATE`], and `gtid_executed`, before the waiting commits.
    confirmed: (String, String),
    marked: Marked,
    commits: Vec<JoinHandle<mysql_async::Result<()>>>,
    round: u32,
}

impl Primary {
    async fn start(series: Series) -> Self {
        Self::bootstrap(Pod::start(series, 1, &Authority::new(), &config(&[]))).await
    }

    async fn bootstrap(pod: Pod) -> Self {
        pod.reaches(Phase::Waiting).await;
        pod.request(BOOTSTRAP, &generated()).await;
        pod.reaches(Phase::Running).await;
        pod.sql(&format!("SET GLOBAL read_only = OFF; {SCHEMA}")).await;
        Self { pod, confirmed: Default::default(), marked: Marked::default(), commits: Vec::new(), round: 0 }
    }

    /// Makes the server the primary, runs `before`, and leaves the commits of `statements` waiting.
    async fn wait_in(&mut self, before: &str, statements: &[&str]) {
        let (pod, repair) = (&self.pod, Repair { may_write: true, rewind_epoch: Some(1), ..Repair::default() });
        pod.sql("SET GLOBAL read_only = OFF, GLOBAL offline_mode = OFF").await;
        self.marked = until("the mark", async || pod.request(REPAIR, &repair).await.rewind.primary).await;
        pod.sql(before).await;
        self.confirmed = (pod.sql(STATE).await, pod.sql("SELECT @@gtid_executed").await);
        pod.sql("SET GLOBAL rpl_semi_sync_source_timeout = 4000000000, GLOBAL rpl_semi_sync_source_enabled = ON").await;
        for text in statements.iter().map(ToString::to_string) {
            let (size, mut conn) = (self.log_size(), pod.login("baton", PASSWORD).await.unwrap());
            self.commits.push(tokio::spawn(async move { conn.query_drop(text).await }));
            until("the transaction in the binary log", async || (self.log_size() > size).then_some(())).await;
        }
        self.round += 1;
    }

    /// Starts a statement that cannot end, and waits until a session runs it.
    async fn begin(&mut self, text: &'static str) {
        let mut conn = self.pod.login("baton", PASSWORD).await.unwrap();
        self.commits.push(tokio::spawn(async move { conn.query_drop(text).await }));
        let running = format!("SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE INFO = '{text}'");
        until(text, async || (self.pod.sql(&running).await == "1").then_some(())).await;
    }

    fn log_path(&self) -> std::path::PathBuf {
        self.pod.path("volume/data").join(self.pod.read("volume/data/binlog.index").lines().last().unwrap())
    }

    fn log_size(&self) -> u64 {
        fs::metadata(self.log_path()).unwrap().len()
    }

    fn verdict(&self, crash: Option<String>) -> Request {
        let (replaced, record, on_primary) =
            (self.marked.clone(), format!("shop-{}", self.round), self.confirmed.1.parse().unwrap());
        let verdict = Verdict::Rewind(Replacement { replaced, record, server: self.pod.address(), on_primary });
        Request { crash, cluster: "prod/shop".into(), verdict }
    }

    async fn crash_id(&self) -> String {
        self.pod.reports("the wait for a verdict", |it| it.rewind.crash.is_some()).await.rewind.crash.unwrap().id
    }

    /// Orders the rewind of the crashed server, and returns the report when it runs or has failed.
    async fn rewind(&self) -> Report {
        self.pod.request(REWIND, &self.verdict(Some(self.crash_id().await))).await;
        self.pod.reports("the end of the rewind", |it| matches!(it.phase, Phase::Running | Phase::Failed)).await
    }

    async fn assert_rewound(&mut self, case: &str, count: usize) {
        let report = self.rewind().await;
        self.assert_was_rewound(report, case, count).await;
    }

    async fn assert_was_rewound(&mut self, report: Report, case: &str, count: usize) {
        assert_eq!(
            report.rewind.done.map(|it| it.record),
            Some(format!("shop-{}", self.round)),
            "{case}: {:?}",
            report.notices
        );
        assert_eq!(self.pod.sql(STATE).await, self.confirmed.0, "{case}");
        assert_ne!(
            self.pod.sql("SELECT @@server_uuid").await,
            self.marked.uuid,
            "{case}: the GTIDs could be used again"
        );
        for commit in self.commits.drain(..) {
            assert!(commit.await.unwrap().is_err(), "{case}: a commit was confirmed");
        }
        let path = |extension: &str| format!("volume/exports/shop-{}-rewind.{extension}", self.round);
        let (manifest, bytes): (Manifest, _) = (
            serde_json::from_str(&self.pod.read(&path("json"))).unwrap(),
            fs::read(self.pod.path(&path("binlog"))).unwrap(),
        );
        let mut reader = FileReader::new(&bytes[..]).unwrap();
        let pieces = std::iter::from_fn(|| reader.read().unwrap());
        let exported = pieces.filter(|piece| matches!(piece, Piece::Event(event) if event.ends)).count();
        assert_eq!((manifest.count, exported), (count as u64, count), "{case}");
    }

    /// Asserts that the server has started with all its transactions, for a reason that contains `part`.
    async fn assert_kept(&mut self, report: Report, part: &str) {
        let notice = report.notices.last().unwrap();
        assert!(
            report.phase == Phase::Running && notice.reason == "NotRewound" && notice.message.contains(part),
            "{report:?}"
        );
        assert_ne!(self.pod.sql("SELECT @@gtid_executed").await, self.confirmed.1, "{part}");
        self.commits.clear();
    }

    async fn assert_given_up(&mut self, part: &str) {
        let report = self.rewind().await;
        assert!(!report.has_data && report.problem.as_ref().unwrap().message.contains(part), "{report:?}");
        assert!(self.pod.path(&format!("volume/exports/shop-{}-rewind.json", self.round)).exists());
        self.pod.process.kill().unwrap();
        self.pod.restart();
        let report = self.pod.reports("a report", |_| true).await;
        assert!(!report.has_data && report.rewind.has_failed, "{report:?}");
    }
}

async fn unconfirmed_rows_are_cut(series: Series) {
    let mut primary = Primary::start(series).await;
    primary.wait_in("DO 0", &CHANGES).await;
    primary.pod.signal_server("-KILL");
    let stale = primary.verdict(Some(format!("{}x", primary.crash_id().await)));
    assert!(primary.pod.request(REWIND, &stale).await.rewind.crash.is_some());
    primary.assert_rewound("SIGKILL", 3).await;

    primary.wait_in("UPDATE app.parent SET n = 7", &CHANGES).await;
    primary.pod.signal_server("-STOP");
    primary.pod.request(REWIND, &primary.verdict(None)).await;
    primary.assert_rewound("a frozen server", 3).await;

    primary.wait_in("FLUSH BINARY LOGS", &CHANGES).await;
    let mut conn = primary.pod.login("baton", PASSWORD).await.unwrap();
    primary.commits.push(tokio::spawn(async move { conn.query_drop("FLUSH BINARY LOGS").await }));
    let sessions = "SELECT ID FROM information_schema.PROCESSLIST WHERE INFO LIKE 'COMMIT%' OR INFO LIKE 'DELETE%'";
    let kills = String::from_iter(primary.pod.sql(sessions).await.split(' ').map(|id| format!("KILL {id};")));
    primary.pod.sql(&format!("SET GLOBAL offline_mode = ON; {kills}")).await;
    primary.pod.request(REWIND, &primary.verdict(None)).await;
    primary.assert_rewound("killed sessions and a pending rotation", 3).await;

    primary.wait_in("DO 0", &CHANGES).await;
    primary.kill_container().await;
    let (file, size) = (fs::OpenOptions::new().write(true).open(primary.log_path()).unwrap(), primary.log_size());
    file.set_len(size - 40).and_then(|()| file.set_len(size + 4096)).unwrap();
    primary.pod.restart();
    primary.assert_rewound("a new manager, and a torn end", 2).await;
}

async fn anything_else_is_kept(series: Series) {
    let mut primary = Primary::start(series).await;
    for (before, statement) in [
        ("DO 0", "CREATE DATABASE other"),
        ("CREATE TABLE app.other (n INT)", "ALTER TABLE app.other ADD INDEX (n)"),
        ("CREATE TABLE app.csv (n INT NOT NULL) ENGINE CSV", "INSERT INTO app.csv VALUES (1)"),
        ("DO 0", "XA START 'x'; INSERT INTO app.parent VALUES (4, 0); XA END 'x'; XA COMMIT 'x' ONE PHASE"),
        ("DO 0", "XA START 'y'; INSERT INTO app.parent VALUES (5, 0); XA END 'y'; XA PREPARE 'y'"),
        ("DO 0", "XA ROLLBACK 'y'"),
        ("DO 0", "CREATE USER other"),
    ] {
        primary.wait_in(before, &[CHANGES[1], statement]).await;
        primary.pod.signal_server("-KILL");
        let report = primary.rewind().await;
        primary.assert_kept(report, "is not a plain change").await;
    }

    // The manager converts CSV tables in the background, but this one has too many columns for InnoDB.
    let columns = Vec::from_iter((0..1100).map(|number| format!("c{number} INT NOT NULL"))).join(", ");
    primary.wait_in(&format!("CREATE TABLE app.unconverted ({columns}) ENGINE CSV"), &CHANGES[..2]).await;
    primary.pod.signal_server("-KILL");
    let report = primary.rewind().await;
    primary.assert_kept(report, "is a CSV table").await;

    primary.wait_in("DO 0", &CHANGES[..2]).await;
    primary.pod.signal_server("-KILL");
    let request =
        Request { verdict: Verdict::Start("of a cooldown".into()), ..primary.verdict(Some(primary.crash_id().await)) };
    primary.pod.request(REWIND, &request).await;
    let report = primary.pod.reaches(Phase::Running).await;
    primary.assert_kept(report, "of a cooldown").await;
    let report = primary.pod.restarts_server(async || primary.pod.signal_server("-KILL")).await;
    let has_waited = report.notices.iter().any(|it| it.message.contains("has not responded"));
    assert!(!has_waited, "a server that was started once must not wait");

    primary.wait_in("DO 0", &CHANGES[..2]).await;
    let report = primary.pod.restarts_server(async || primary.pod.signal_server("-KILL")).await;
    primary.assert_kept(report, "the operator has not responded").await;
}

async fn statement_that_changes_no_data_is_cut(series: Series) {
    const EMPTY_COMMIT: &str = "FLUSH OPTIMIZER_COSTS";
    let mut primary = Primary::start(series).await;
    for tail in
        [&[CHANGES[0], EMPTY_COMMIT, CHANGES[1], EMPTY_COMMIT][..], &[EMPTY_COMMIT], &["ANALYZE TABLE app.child"]]
    {
        primary.wait_in("DO 0", tail).await;
        primary.pod.signal_server("-KILL");
        primary.assert_rewound(&tail.join("; "), tail.len()).await;
    }
}

async fn change_behind_a_pending_rotation_prevents_the_cut(series: Series) {
    // BLACKHOLE stands for a MEMORY table that the manager has not converted yet.
    let cases = [
        ("DO 0", "CREATE DATABASE other", "the database other has changed"),
        ("CREATE TABLE app.a (n INT) ENGINE BLACKHOLE", "DROP TABLE app.a", "the database app has changed"),
        (
            "CREATE TABLE app.b (n INT) ENGINE BLACKHOLE",
            "ALTER TABLE app.b ENGINE InnoDB",
            "the database app has changed",
        ),
        ("DO 0", "CREATE TABLE app.c (n INT) ENGINE MEMORY", "outside InnoDB"),
    ];
    let mut primary = Primary::start(series).await;
    for (before, statement, reason) in cases {
        primary.wait_in(before, &CHANGES[..1]).await;
        let data = primary.pod.path("volume/data");
        let files = || {
            let names = fs::read_dir(data.join("app")).unwrap().map(|it| it.unwrap().file_name());
            let definitions = names.filter(|it| it.to_string_lossy().ends_with(".sdi"));
            (data.join("other").exists(), definitions.count())
        };
        let (size, old) = (primary.log_size(), files());
        primary.begin("FLUSH BINARY LOGS").await;
        // The rotation holds the lock of the binary log once this query hangs.
        until("the pending rotation", async || {
            tokio::time::timeout(Duration::from_secs(1), primary.pod.sql("SHOW BINARY LOGS")).await.err()
        })
        .await;
        primary.begin(statement).await;
        until("the effect of the statement", async || (files() != old).then_some(())).await;
        assert_eq!(primary.log_size(), size, "{statement} was logged");
        primary.pod.signal_server("-KILL");
        let report = primary.rewind().await;
        primary.assert_kept(report, reason).await;
    }
}

/// The waiting commit has reached the new primary, and only its ACK was lost.
async fn unlogged_change_is_not_served_although_nothing_must_be_cut(series: Series) {
    let mut primary = Primary::start(series).await;
    primary.wait_in("DO 0", &CHANGES[..1]).await;
    let last: u64 = primary.confirmed.1.rsplit('-').next().unwrap().parse().unwrap();
    primary.confirmed.1 += &format!(":{}", last + 1);
    primary.begin("FLUSH BINARY LOGS").await;
    until("the pending rotation", async || {
        tokio::time::timeout(Duration::from_secs(1), primary.pod.sql("SHOW BINARY LOGS")).await.err()
    })
    .await;
    primary.begin("CREATE DATABASE other").await;
    until("the directory", async || primary.pod.path("volume/data/other").exists().then_some(())).await;
    primary.pod.signal_server("-KILL");
    let report = primary.rewind().await;
    assert!(!report.has_data && report.rewind.has_failed, "{report:?}");
    assert!(primary.pod.path("volume/rewinding/other").exists());
}

/// A second manager gets the volume of a server that still runs, as after the forced deletion of a pod.
async fn running_donor_is_neither_cut_nor_started_again(series: Series) {
    let mut old = Primary::start(series).await;
    old.pod.sql(&format!("CLONE LOCAL DATA DIRECTORY = '{}'", old.pod.path("copy").display())).await;
    old.wait_in("DO 0", &CHANGES).await;
    let (mut new, size) = (Pod::start(series, 2, &Authority::new(), &config(&[])), old.log_size());
    new.process.kill().unwrap();
    fs::rename(new.path("volume"), new.path("unused")).unwrap();
    std::os::unix::fs::symlink(old.pod.path("volume"), new.path("volume")).unwrap();
    for has_flock in [true, false] {
        let lock = old.pod.path("volume/mysqld.lock");
        if !has_flock {
            // The server of an earlier release has none.
            fs::remove_file(&lock).unwrap();
        }
        new.restart();
        let crash = new.reports("the wait for a verdict", |it| it.rewind.crash.is_some()).await.rewind.crash.unwrap();
        new.request(REWIND, &old.verdict(Some(crash.id))).await;
        let report = new.reports("the end of the start", |it| matches!(it.phase, Phase::Running | Phase::Failed)).await;
        let (notice, problem) = (&report.notices[0], report.problem.as_ref());
        assert!(notice.reason == "NotRewound" && notice.message.contains("another process uses"), "{report:?}");
        assert!(
            problem.is_some_and(|it| it.cause == Cause::StartFailed && it.message.contains("another mysqld")),
            "{report:?}"
        );
        new.process.kill().unwrap();
        assert_eq!((old.log_size(), old.pod.path("volume/primary.json").exists()), (size, true));
        assert_eq!(fs::File::open(lock).unwrap().try_lock().is_err(), has_flock);
    }
}

/// InnoDB does not flush a commit, so a kill can undo it together with its GTID (M16).
async fn last_commit_fails_the_check_or_is_rolled_back_and_exported(series: Series) {
    let mut primary = Primary::start(series).await;
    primary.wait_in("DO 0", &CHANGES).await;
    let pid = rustix::process::Pid::from_raw(primary.pod.read("run/mysqld.pid").trim().parse().unwrap()).unwrap();
    primary.pod.sql("SET GLOBAL rpl_semi_sync_source_enabled = OFF").await;
    for commit in primary.commits.drain(..) {
        commit.await.unwrap().unwrap();
    }
    rustix::process::kill_process(pid, rustix::process::Signal::KILL).unwrap();
    let report = primary.rewind().await;
    println!("the check has passed: {}", report.has_data);
    match report.has_data {
        true => primary.assert_was_rewound(report, "unflushed commits", 3).await,
        false => assert!(report.rewind.has_failed && primary.pod.path("volume/exports/shop-1-rewind.json").exists()),
    }
}

async fn committed_transaction_fails_the_check(series: Series) {
    let mut primary = Primary::start(series).await;
    primary.wait_in("DO 0", &CHANGES).await;
    primary.pod.sql("SET GLOBAL rpl_semi_sync_source_enabled = OFF").await;
    for commit in primary.commits.drain(..) {
        commit.await.unwrap().unwrap();
    }
    primary.pod.sql("FLUSH NO_WRITE_TO_BINLOG ENGINE LOGS").await;
    primary.pod.signal_server("-KILL");
    primary.assert_given_up("had committed").await;
}

/// The mark prevents this case, so the test puts it back. It also undoes what the recovery has done after its commits.
async fn commit_by_a_killed_recovery_fails_the_check(series: Series) {
    let mut primary = Primary::start(series).await;
    primary.wait_in("DO 0", &CHANGES).await;
    let files =
        [primary.log_path(), primary.pod.path("volume/data/binlog.index"), primary.pod.path("volume/primary.json")];
    let contents = files.each_ref().map(|path| fs::read(path).unwrap());
    primary.pod.signal_server("-KILL");
    let request = Request { verdict: Verdict::Start(String::new()), ..primary.verdict(Some(primary.crash_id().await)) };
    primary.pod.request(REWIND, &request).await;
    primary.pod.reaches(Phase::Running).await;
    assert!(!files[2].exists());
    let hide = "SET GLOBAL read_only = OFF; SET sql_log_bin = 0; DELETE FROM mysql.gtid_executed";
    let (confirmed, newer) = (primary.confirmed.1.rsplit('-').next().unwrap(), primary.log_path());
    let restore = format!(
        "INSERT INTO mysql.gtid_executed (source_uuid, interval_start, interval_end{}) VALUES (@@server_uuid, 1, {confirmed}{})",
        if series == Series::Mysql80 { "" } else { ", gtid_tag" },
        if series == Series::Mysql80 { "" } else { ", ''" }
    );
    primary.pod.sql(&format!("{hide}; {restore}")).await;
    fs::remove_file(newer).unwrap();
    files.iter().zip(&contents).for_each(|(path, content)| fs::write(path, content).unwrap());
    let mut mark: serde_json::Value = serde_json::from_slice(&contents[2]).unwrap();
    mark["token"] = primary.pod.read("volume/unflushed").into();
    fs::write(&files[2], mark.to_string()).unwrap();
    fs::hard_link(primary.pod.path("volume/data/ibtmp1"), primary.pod.path("volume/primary.ibtmp")).unwrap();
    primary.pod.signal_server("-KILL");
    primary.assert_given_up("rolled back 0 of 3").await;
}

/// The server is killed as soon as its crash recovery has committed the waiting transactions.
async fn start_by_hand_voids_the_mark(series: Series) {
    let mut primary = Primary::start(series).await;
    primary.wait_in("DO 0", &CHANGES).await;
    primary.kill_container().await;
    let (pod, log) = (&primary.pod, primary.pod.path("by-hand.log"));
    let arguments = [format!("--defaults-file={}", pod.path("run/my.cnf").display()), "--log-error-verbosity=3".into()];
    let mut server = Process::start(&pod.path("mysqld").to_string_lossy(), &arguments, &log).unwrap();
    spin(|| pod.read("by-hand.log").contains("Crash recovery finished in InnoDB")).await;
    server.kill().unwrap();
    let lines = pod.read("by-hand.log");
    let (before, _) = lines.split_once("Starting XA crash recovery").unwrap();
    assert!(before.contains("Creating shared tablespace for temporary tables"), "{lines}");
    primary.pod.restart();
    let report = primary.pod.reaches(Phase::Running).await;
    assert!(report.rewind.done.is_none() && !report.notices.iter().any(|it| it.message.contains("has not responded")));
    assert_ne!(primary.pod.sql("SELECT @@gtid_executed").await, primary.confirmed.1);
}

/// The steps of a rewind: a file whose appearance or removal shows each, and a further delay in milliseconds.
const STEPS: [(&str, bool, u64); 8] = [
    ("exports", true, 0),
    ("primary.json", false, 0),
    ("rewinding", true, 0),
    ("rewinding", true, 700),
    ("rewinding", true, 1500),
    ("rewinding/auto.cnf", false, 0),
    ("data", true, 0),
    ("data", true, 500),
];

/// Waits without a pause, because a step can end within a millisecond.
async fn spin(condition: impl Fn() -> bool) {
    let met = async {
        while !condition() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(120), met).await.unwrap();
}

impl Primary {
    async fn kill_container(&mut self) {
        let file = format!("{}/my.cnf|{0}/rewind.cnf", self.pod.path("run").display());
        let servers = run("pgrep", &["-f", &file]).unwrap_or_default();
        self.pod.process.kill().unwrap();
        // A server that was started a moment ago does not die with its parent yet.
        until("the end of mysqld", async || run("pkill", &["-KILL", "-f", &file]).err()).await;
        // An exiting process loses its command line before it releases its locks.
        for pid in servers.split_whitespace() {
            let threads = || run("ps", &["-L", "-o", "stat=", "-p", pid]).unwrap_or_default();
            until("the exit of mysqld", async || threads().lines().all(|it| it.starts_with('Z')).then_some(())).await;
        }
    }

    /// Orders a rewind, and freezes the manager at one of the [`STEPS`].
    async fn rewind_until(&mut self, (name, exists, delay_ms): (&str, bool, u64)) {
        self.wait_in("DO 0", &CHANGES).await;
        self.pod.signal_server("-KILL");
        let (verdict, volume) = (self.verdict(Some(self.crash_id().await)), self.pod.path("volume"));
        // The first steps can be over before the response arrives.
        let request = self.pod.client.post(Pod::url(REWIND)).body(serde_json::to_vec(&verdict).unwrap()).send();
        tokio::spawn(request);
        if ["data", "rewinding/auto.cnf"].contains(&name) {
            spin(|| !volume.join("data").exists()).await;
        }
        spin(|| volume.join(name).exists() == exists).await;
        if delay_ms > 0 {
            tokio::time::sleep(Duration::from_millis(delay_ms)).await;
        }
        // Starting the program `kill` would take longer than the first steps.
        let pid = rustix::process::Pid::from_raw(self.pod.process.pid().try_into().unwrap()).unwrap();
        rustix::process::kill_process(pid, rustix::process::Signal::STOP).unwrap();
    }

    async fn assert_equal_data_or_none(&mut self, step: (&str, bool, u64)) {
        self.pod.restart();
        let settled = |it: &Report| it.rewind.crash.is_some() || !it.has_data || it.phase == Phase::Running;
        let mut report = self.pod.reports("the next start", settled).await;
        if report.rewind.crash.is_some() {
            report = self.rewind().await;
        }
        let state = if report.has_data { Some(self.pod.sql(STATE).await) } else { None };
        println!("interrupted at {step:?}: {state:?}");
        // A server that is interrupted between the removal of its mark and the cut has all transactions, and their GTIDs.
        let is_uncut = |state: &String| !state.starts_with(&format!("{} ", self.confirmed.1));
        let is_early = STEPS[..3].contains(&step);
        let has_export = self.pod.path("volume/exports/shop-1-rewind.json").exists();
        match state {
            Some(state) if is_uncut(&state) => assert!(is_early),
            Some(state) => assert_eq!((state, has_export), (self.confirmed.0.clone(), true)),
            None => assert!(report.rewind.has_failed && has_export),
        }
    }
}

async fn killed_manager_leaves_equal_data_or_none(series: Series) {
    for step in STEPS {
        let mut primary = Primary::start(series).await;
        primary.rewind_until(step).await;
        primary.kill_container().await;
        primary.assert_equal_data_or_none(step).await;
    }
}

async fn power_loss_leaves_equal_data_or_none(series: Series) {
    for step in STEPS {
        let mut pod = Pod::start(series, 1, &Authority::new(), &config(&[]));
        pod.reaches(Phase::Waiting).await;
        pod.process.kill().unwrap();
        let disk = Disk::mount(&pod.path("volume"));
        pod.restart();
        let mut primary = Primary::bootstrap(pod).await;
        primary.rewind_until(step).await;
        disk.cut_power();
        primary.kill_container().await;
        disk.restore_power().await;
        primary.assert_equal_data_or_none(step).await;
        drop(disk);
    }
}

async fn deletion_of_the_pod_costs_no_rewind(series: Series) {
    let mut primary = Primary::start(series).await;
    let delete = async |pod: &mut Pod| {
        pod.process.signal(Signal::Terminate).unwrap();
        pod.exits().await;
        pod.restart();
    };
    primary.wait_in("DO 0", &CHANGES).await;
    primary.pod.signal_server("-KILL");
    primary.crash_id().await;
    delete(&mut primary.pod).await;
    primary.pod.request(REWIND, &primary.verdict(Some(primary.crash_id().await))).await;
    until("the cut", async || (!primary.pod.path("volume/primary.json").exists()).then_some(())).await;
    delete(&mut primary.pod).await;
    assert!(primary.pod.reports("a report", |_| true).await.has_data);
    primary.pod.reaches(Phase::Running).await;
    assert_eq!(primary.pod.sql(STATE).await, primary.confirmed.0);
}
