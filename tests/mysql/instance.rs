//! Tests the instance manager as a process, with real servers. The tests take the part of the operator.

mod disk;
mod long_starts;
mod options;
mod outage;
pub(crate) mod pod;
mod repairs;
mod rewind;

use std::{fs, path::Path, process::Command, time::Instant};

use baton::{
    backup::export::Manifest,
    core::instances::{
        cause::{Cause, Problem},
        protocol::{
            ACCOUNTS, Account, AccountRole, Accounts, BOOTSTRAP, CLONE, CONFIGURE, CheckResult, CloneRequest, EXPORT,
            Export, ExportState, PURGE, Password, Phase, Purge, REPORT, Report, TLS_NAME,
        },
        settings::Config,
    },
    on_series,
    testing::{
        folder::Folder,
        process::{Signal, run},
        series::Series,
        wait::until,
    },
};
use mysql_async::prelude::Queryable;

use self::pod::{Authority, BATON, Pod, SERVER_NAME, config};

on_series! {
    instances_go_from_empty_volumes_to_a_safe_shutdown: Mysql80 Mysql84;
    clone_of_an_outside_server_inherits_its_options_and_survives_failures: Mysql80;
}

/// Has the characters that need quoting.
const PASSWORD: &str = r#"Zq7'x\w"Kp-93vt"#;

fn account(user: &str, role: AccountRole, password: &str, fingerprint: &str) -> Account {
    Account { user: user.into(), password: Password(password.into()), role, fingerprint: fingerprint.into() }
}

fn generated() -> Accounts {
    let ensure = vec![
        account("baton", AccountRole::Operator, PASSWORD, "1"),
        account("repl", AccountRole::Replication, "repl", "2"),
        account("admin", AccountRole::Administrator, "admin", "3"),
    ];
    Accounts { ensure, drop: Vec::new() }
}

fn clone_of(donor: &Pod, authority: &Authority) -> CloneRequest {
    CloneRequest {
        donor: donor.address(),
        user: "baton".into(),
        password: Password(PASSWORD.into()),
        require_tls: true,
        ca: Some(authority.pem()),
        tls_name: Some(SERVER_NAME.into()),
        inherited: Some(Config::new()),
    }
}

#[track_caller]
fn assert_problem(problem: Option<Problem>, cause: Cause, part: &str) {
    let Some(problem) = problem else { panic!("no problem is reported, expected {cause}") };
    assert!(problem.cause == cause && problem.message.contains(part), "{problem:?}");
}

/// Checks that `super_read_only` comes from the option file, as a rebuild requires, and that nothing replicates.
async fn assert_fenced(pod: &Pod) {
    let source =
        "SELECT VARIABLE_SOURCE FROM performance_schema.variables_info WHERE VARIABLE_NAME = 'super_read_only'";
    let query = format!("SELECT @@super_read_only, ({source}), @@rpl_semi_sync_source_enabled");
    assert_eq!(pod.sql(&query).await, "1 EXPLICIT 0");
    assert!(!pod.is_ready().await && !pod.reaches(Phase::Running).await.writable);
}

async fn instances_go_from_empty_volumes_to_a_safe_shutdown(series: Series) {
    let (authority, started) = (Authority::new(), Instant::now());
    let [mut first, mut second] = [1, 2].map(|id| Pod::start(series, id, &authority, &config(&[])));
    bootstraps(&first, series).await;
    println!("the first server ran after {:?}", started.elapsed());
    requires_a_client_certificate(&first, &authority).await;
    clones(&second, &first, &authority).await;
    println!("the second server ran after {:?}", started.elapsed());
    changes_accounts(&first, &second).await;
    configures(&first).await;
    reloads_the_certificate(&first, &authority).await;
    exports(&first).await;
    reconnects(&second, &first).await;
    purges(&first).await;
    restarts_fenced(&first).await;
    waits_for_a_switchover(&mut first, &mut second).await;
    never_confirms_a_waiting_commit(&mut first).await;
    assert!(![&first, &second].iter().any(|pod| pod.read("log").contains("Kp-93vt")), "a password is in the log");
}

async fn bootstraps(pod: &Pod, series: Series) {
    let report = pod.reaches(Phase::Waiting).await;
    assert_eq!((report.has_data, report.version), (false, Some(series.version().to_string())));
    assert!(report.volume.is_some_and(|volume| volume.available > 0 && volume.total >= volume.available));
    assert_eq!(pod.post(CONFIGURE, &config(&[])).await.0, 409);
    assert_eq!(pod.post(BOOTSTRAP, &"nonsense").await.0, 400);
    assert_eq!(pod.request(BOOTSTRAP, &generated()).await.phase, Phase::Bootstrapping);
    let report = pod.reaches(Phase::Running).await;
    assert_eq!((report.has_data, report.problem), (true, None));
    assert_eq!(
        report.accounts,
        Config::from([("baton", "1"), ("repl", "2"), ("admin", "3")].map(|(a, b)| (a.into(), b.into())))
    );
    assert_eq!(pod.post(BOOTSTRAP, &generated()).await.0, 409);
    assert_fenced(pod).await;
    assert_eq!(
        pod.sql("SELECT @@gtid_executed = CONCAT(@@server_uuid, ':1-2'), COUNT(*) FROM baton.epoch").await,
        "1 0"
    );
    let zones = u8::from(Path::new("/usr/share/zoneinfo").is_dir());
    assert_eq!(pod.sql("SELECT COUNT(*) FROM mysql.time_zone_name").await, zones.to_string());
    assert!(pod.login("baton", PASSWORD).await.is_ok() && pod.login("root", "").await.is_err());
    assert!(pod.read("run/client.cnf").contains("user=\"baton_manager\""));
}

async fn requires_a_client_certificate(pod: &Pod, authority: &Authority) {
    let other = Authority::new();
    let accepts =
        async |trusted: &Authority, issuer| trusted.client(issuer, pod.ip).get(Pod::url(REPORT)).send().await.is_ok();
    assert!(!accepts(authority, None).await && !accepts(authority, Some(&other)).await);
    other.mount(&pod.path("manager-tls"), TLS_NAME, 2090);
    assert!(accepts(&other, Some(&other)).await && !accepts(&other, Some(authority)).await);
    authority.mount(&pod.path("manager-tls"), TLS_NAME, 2090);
}

/// Sends a clone request that must fail, and waits until the manager takes the next one.
async fn fails_to_clone(pod: &Pod, request: &CloneRequest, why: &str) {
    pod.reaches(Phase::Waiting).await;
    pod.request(CLONE, request).await;
    assert_clone_failed(pod, request, why).await;
}

async fn assert_clone_failed(pod: &Pod, request: &CloneRequest, why: &str) {
    let report = pod.reaches(Phase::Waiting).await;
    assert_problem(report.problem, Cause::CloneFailed, why);
    assert_eq!((report.has_data, &report.clone.unwrap().donor), (false, &request.donor));
    assert!(!pod.path("volume/clone").exists());
}

async fn clones(pod: &Pod, donor: &Pod, authority: &Authority) {
    let request = clone_of(donor, authority);
    fails_to_clone(pod, &CloneRequest { tls_name: Some("other.test".into()), ..request.clone() }, "certificate").await;
    // The copy must not keep the donor's channel.
    donor.sql("CHANGE REPLICATION SOURCE TO SOURCE_HOST = '127.0.0.1'").await;
    assert_eq!(pod.request(CLONE, &request).await.phase, Phase::Cloning);
    let report = pod.reaches(Phase::Running).await;
    donor.sql("RESET REPLICA ALL").await;
    assert_eq!((report.has_data, report.problem, report.clone, report.accounts.len()), (true, None, None, 3));
    assert_fenced(pod).await;
    assert_eq!(pod.sql("SHOW REPLICA STATUS").await, "");
    assert_eq!(pod.sql("SELECT @@gtid_executed").await, donor.sql("SELECT @@gtid_executed").await);
    assert!(!pod.path("volume/scratch").exists() && !pod.path("volume/reset-replica").exists());

    pod.sql(&format!(
        "CHANGE REPLICATION SOURCE TO SOURCE_HOST = '{}', SOURCE_PORT = {}, SOURCE_USER = 'repl', \
         SOURCE_PASSWORD = 'repl', SOURCE_SSL = 1, SOURCE_AUTO_POSITION = 1; START REPLICA",
        donor.ip, donor.port
    ))
    .await;
    until("a ready replica", async || pod.is_ready().await.then_some(())).await;
}

async fn changes_accounts(primary: &Pod, replica: &Pod) {
    let mut request = generated();
    request.ensure[2] = account("admin", AccountRole::Administrator, PASSWORD, "4");
    request.ensure.push(account("next", AccountRole::Operator, "next", "5"));
    assert_eq!(primary.post(ACCOUNTS, &request).await.0, 409);
    primary.sql("SET GLOBAL read_only = OFF; CREATE USER app IDENTIFIED BY 'app'").await;
    let report = primary.request(ACCOUNTS, &request).await;
    assert!(report.writable && primary.is_ready().await && report.accounts["admin"] == "4");
    let executed = primary.sql("SELECT @@gtid_executed").await;
    primary.request(ACCOUNTS, &request).await;
    assert_eq!(primary.sql("SELECT @@gtid_executed").await, executed, "a repeated request changes nothing");
    replica.reports("the replicated accounts", |it| it.accounts == report.accounts).await;
    replica.login("admin", PASSWORD).await.unwrap();

    let foreign = Accounts { ensure: vec![account("app", AccountRole::Operator, "x", "6")], drop: Vec::new() };
    assert!(primary.post(ACCOUNTS, &foreign).await.1.contains("Baton did not create it"));
    let dropped = Accounts { ensure: Vec::new(), drop: vec!["next".into(), "app".into()] };
    assert!(!primary.request(ACCOUNTS, &dropped).await.accounts.contains_key("next"));
    primary.login("app", "app").await.unwrap();

    let mut admin = primary.login("admin", PASSWORD).await.unwrap();
    admin
        .query_drop("CREATE DATABASE app; CREATE TABLE app.t (id INT PRIMARY KEY); GRANT ALL ON app.* TO app")
        .await
        .unwrap();
    for statement in [
        "SET GLOBAL read_only = OFF",
        "SET sql_log_bin = 0",
        "STOP REPLICA",
        "SHUTDOWN",
        "ALTER USER repl IDENTIFIED BY 'x'",
    ] {
        assert!(admin.query_drop(statement).await.unwrap_err().to_string().contains("1227"), "{statement}");
    }
}

async fn configures(pod: &Pod) {
    let values =
        "SELECT @@max_connections, @@sort_buffer_size, @@global.init_connect, @@replica_net_timeout, @@back_log > 7";
    let changed = [
        ("max_connections", "77"),
        ("sort_buffer_size", "1M"),
        ("init_connect", "SET @a = \"#\\\\\""),
        ("replica_net_timeout", "9"),
        ("innodb_buffer_pool_size", "50000000"),
        ("back_log", "7"),
    ];
    let report = pod.request(CONFIGURE, &config(&changed)).await;
    assert_eq!(
        (report.config, report.restart_required, report.problem),
        (config(&changed), vec!["back_log".into()], None)
    );
    assert_eq!(pod.sql(values).await, "77 1048576 SET @a = \"#\\\\\" 9 1");

    for (name, value, why) in [
        ("max_connections", "0", "max_connections cannot be set to 0 (MySQL would change it to 1)"),
        ("sql_mode", "NONSENSE", "sql_mode cannot be set to NONSENSE"),
        ("default_time_zone", "Nowhere/Land", "default_time_zone cannot be set to Nowhere/Land"),
        ("max_conections", "5", "unknown variable 'max_conections=5'"),
    ] {
        let mut bad = config(&changed);
        bad.insert(name.into(), value.into());
        let report = pod.request(CONFIGURE, &bad).await;
        assert_problem(report.problem, Cause::InvalidConfig, why);
        assert_eq!((report.config, report.restart_required), (bad, vec!["back_log".into()]));
        assert!(!pod.read("run/my.cnf").contains(&format!("{name}=\"{value}\"")));
        assert_eq!(pod.sql("SELECT @@max_connections").await, "77");
    }
    assert_eq!(pod.post(CONFIGURE, &config(&[("super_read_only", "OFF")])).await.0, 400);

    let kept = config(&[changed[2], changed[4]]);
    let report = pod.request(CONFIGURE, &kept).await;
    assert_eq!((report.restart_required, report.problem), (Vec::new(), None));
    assert_eq!(pod.sql(values).await, "151 262144 SET @a = \"#\\\\\" 5 1");
    assert_eq!(pod.request(CONFIGURE, &config(&changed)).await.restart_required, ["back_log"]);
}

async fn reloads_the_certificate(pod: &Pod, authority: &Authority) {
    fs::write(pod.path("server-tls/tls.key"), "broken").unwrap();
    let report = pod.reports("a problem", |report| report.problem.is_some()).await;
    assert_problem(report.problem, Cause::InvalidCertificate, "cannot load its certificate");
    authority.mount(&pod.path("server-tls"), SERVER_NAME, 2091);
    pod.reports("no problem", |report| report.problem.is_none()).await;
    assert!(pod.sql("SHOW GLOBAL STATUS LIKE 'Ssl_server_not_after'").await.contains("2091"));
}

async fn exports(pod: &Pod) {
    let before = pod.sql("SELECT @@gtid_executed").await;
    pod.sql("INSERT INTO app.t VALUES (1); INSERT INTO app.t VALUES (2); SET GLOBAL offline_mode = ON").await;
    let set = pod.sql(&format!("SELECT GTID_SUBTRACT(@@gtid_executed, '{before}')")).await;
    let request =
        Export { file: "errant".into(), set, cluster: "a/b".into(), record: String::new(), server: "db:1".into() };
    let export = async |request: &Export| {
        let state = async || serde_json::from_str(&pod.post(EXPORT, request).await.1).unwrap();
        until("the export", async || Some(state().await).filter(|state: &ExportState| *state != ExportState::Running))
            .await
    };
    assert_eq!(export(&request).await, ExportState::Succeeded);
    let manifest: Manifest = serde_json::from_str(&pod.read("volume/exports/errant.json")).unwrap();
    assert_eq!((manifest.count, manifest.server.as_str(), &manifest.transactions), (2, "db:1", &request.set));
    fs::write(pod.path("volume/exports/errant.binlog"), "damaged").unwrap();
    assert_eq!(export(&request).await, ExportState::Succeeded);
    assert_eq!(fs::metadata(pod.path("volume/exports/errant.binlog")).unwrap().len(), manifest.bytes);
    assert!(matches!(export(&Export { file: "../data".into(), ..request }).await, ExportState::Failed(_)));
    assert!(!pod.reaches(Phase::Running).await.writable);
    pod.sql("SET GLOBAL offline_mode = OFF").await;
}

/// Reconnects a replica that `offline_mode` has disconnected, and waits until it has caught up.
async fn reconnects(replica: &Pod, primary: &Pod) {
    replica.sql("STOP REPLICA; START REPLICA").await;
    let wait = format!("SELECT WAIT_FOR_EXECUTED_GTID_SET('{}', 1)", primary.sql("SELECT @@gtid_executed").await);
    until("the replica to catch up", async || (replica.sql(&wait).await == "0").then_some(())).await;
}

async fn purges(pod: &Pod) {
    let older =
        pod.sql("SELECT @@gtid_executed; FLUSH BINARY LOGS; INSERT INTO app.t VALUES (3); FLUSH BINARY LOGS").await;
    let all = pod.sql("SELECT @@gtid_executed").await;
    // MySQL keeps a file while the replica reads it, so a purge may have to be repeated.
    let mut files = Vec::new();
    for (replicated, min_age_s, kept) in [(&all, 3600, 4), (&String::new(), 0, 4), (&older, 0, 2), (&all, 0, 1)] {
        let purge = async || {
            pod.request(PURGE, &Purge { replicated: replicated.clone(), min_age_s }).await;
            Some(pod.sql("SHOW BINARY LOGS").await.matches("binlog.").count()).filter(|count| *count <= kept)
        };
        files.push(until("the purge", purge).await);
    }
    assert_eq!(files, [4, 4, 2, 1]);
}

async fn restarts_fenced(pod: &Pod) {
    let executed = pod.sql("SELECT @@gtid_executed").await;
    pod.signal_server("-STOP");
    let report = pod.reaches(Phase::Running).await;
    assert!(!report.writable && report.accounts.len() == 3, "the report of a server that hangs: {report:?}");
    let report = pod.restarts_server(async || pod.signal_server("-KILL")).await;
    assert_eq!((report.problem, report.restart_required), (None, Vec::new()));
    assert_fenced(pod).await;
    assert_eq!(pod.sql("SELECT @@back_log, @@global.init_connect").await, "7 SET @a = \"#\\\\\"");
    assert_eq!(pod.sql("SELECT @@gtid_executed").await, executed);
}

async fn waits_for_a_switchover(primary: &mut Pod, replica: &mut Pod) {
    primary.sql("SET GLOBAL read_only = OFF").await;
    reconnects(replica, primary).await;
    until("a connected replica", async || primary.sql("SHOW PROCESSLIST").await.find("Binlog Dump")).await;
    primary.process.signal(Signal::Terminate).unwrap();
    assert!(primary.reaches(Phase::Stopping).await.writable);
    primary.sql("INSERT INTO app.t VALUES (4); SET GLOBAL super_read_only = ON").await;
    drains_its_readers(replica).await;
    for pod in [&mut *primary, replica] {
        pod.exits().await;
        assert!(pod.read("log").contains(r#""clean":true"#), "no clean shutdown");
    }

    primary.restart();
    let report = primary.reports("the first report", |_| true).await;
    assert!(report.has_data && report.config["back_log"] == "7", "{report:?}");
    primary.reaches(Phase::Running).await;
    assert_fenced(primary).await;
}

/// A slow kube-proxy still sends clients, and the last of them has a statement and then a transaction running.
async fn drains_its_readers(replica: &mut Pod) {
    let mut reader = replica.login("admin", PASSWORD).await.unwrap();
    replica.process.signal(Signal::Terminate).unwrap();
    for _ in 0..6 {
        reader.query_drop("DO SLEEP(0.5)").await.unwrap();
        reader = replica.login("admin", PASSWORD).await.unwrap();
    }
    reader.query_drop("DO SLEEP(4); BEGIN; SELECT * FROM app.t").await.unwrap();
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    reader.query_drop("COMMIT").await.unwrap();
    // The proxy now reads the state of the session, and moves it.
    tokio::time::sleep(std::time::Duration::from_millis(500)).await;
    reader.query_drop("SELECT @@gtid_executed").await.unwrap();
}

async fn never_confirms_a_waiting_commit(pod: &mut Pod) {
    pod.sql(
        "SET GLOBAL rpl_semi_sync_source_timeout = 4000000000, GLOBAL rpl_semi_sync_source_enabled = ON; \
         SET GLOBAL read_only = OFF",
    )
    .await;
    // `offline_mode` disconnects the first client but not the second.
    let mut commits = Vec::new();
    for (id, user, password) in [(10, "app", "app"), (11, "baton", PASSWORD)] {
        let mut conn = pod.login(user, password).await.unwrap();
        commits.push(tokio::spawn(async move { conn.query_drop(format!("INSERT INTO app.t VALUES ({id})")).await }));
    }
    let waiting = "SELECT COUNT(*), MAX(PROCESSLIST_STATE LIKE '%semi-sync ACK%') FROM performance_schema.threads \
                   WHERE PROCESSLIST_INFO LIKE 'INSERT%'";
    until("waiting commits", async || (pod.sql(waiting).await == "2 1").then_some(())).await;
    pod.process.signal(Signal::Terminate).unwrap();
    pod.exits().await;
    for commit in commits {
        assert!(commit.await.unwrap().is_err(), "a commit that no replica has was confirmed");
    }
    assert!(pod.read("log").contains("killing mysqld"));
}

async fn clone_of_an_outside_server_inherits_its_options_and_survives_failures(series: Series) {
    let authority = Authority::new();
    let unusual = [("innodb_page_size", "8192"), ("lower_case_table_names", "1"), ("character_set_server", "latin1")];
    let donor = Pod::start(series, 1, &authority, &config(&unusual));
    let [mut pod, mut idle] = [2, 3].map(|id| Pod::start(series, id, &authority, &config(&[])));
    bootstraps(&donor, series).await;
    idle.reaches(Phase::Waiting).await;
    idle.process.signal(Signal::Terminate).unwrap();
    idle.exits().await;
    let request = CloneRequest { inherited: None, ..clone_of(&donor, &authority) };

    // The copy is slowed down, so that the donor freezes in the middle of it.
    let twin = Pod::start(series, 4, &authority, &config(&unusual));
    twin.reaches(Phase::Waiting).await;
    twin.root("scratch.sock").await.query_drop("SET GLOBAL clone_max_data_bandwidth = 1").await.unwrap();
    twin.request(CLONE, &request).await;
    twin.reports("progress", |report: &Report| report.clone.as_ref().is_some_and(|clone| clone.percent > 0)).await;
    donor.signal_server("-STOP");
    assert_clone_failed(&twin, &request, "the donor stopped responding").await;
    drop(twin);
    donor.restarts_server(async || donor.signal_server("-KILL")).await;

    donor
        .sql(
            "SET GLOBAL read_only = OFF; CREATE DATABASE app; CREATE TABLE app.t (id INT NOT NULL) ENGINE = CSV; \
             INSTALL COMPONENT 'file://component_validate_password'; INSERT INTO mysql.plugin VALUES \
             ('rpl_semi_sync_master', 'semisync_master.so'), ('rpl_semi_sync_slave', 'semisync_slave.so')",
        )
        .await;
    fails_to_clone(&pod, &request, "the table app.t uses CSV").await;
    donor.sql("ALTER TABLE app.t ENGINE = InnoDB").await;
    let unprivileged = CloneRequest { user: "repl".into(), password: Password("repl".into()), ..request.clone() };
    fails_to_clone(&pod, &unprivileged, "grant it BACKUP_ADMIN, SELECT").await;
    // MySQL itself accepts no IPv6 address as a donor.
    let has_ipv6 = std::net::TcpListener::bind("[::1]:0").is_ok();
    let address = if has_ipv6 { format!("[::1]:{}", donor.port) } else { donor.address() };
    println!("cloning {address}");
    pod.request(CLONE, &CloneRequest { donor: address, require_tls: false, ca: None, ..request }).await;
    let report = pod.reaches(Phase::Running).await;
    assert!(unusual.iter().all(|(name, value)| report.inherited[*name] == *value), "{report:?}");
    assert_fenced(&pod).await;
    assert_eq!(pod.restarts_server(async || drop(pod.sql("RESTART").await)).await.problem, None);

    pod.process.kill().unwrap();
    pod.restart();
    assert_eq!(pod.reports("the first report", |_| true).await.inherited, report.inherited);
    pod.reaches(Phase::Running).await;
    assert_eq!(pod.sql("SELECT @@innodb_page_size, @@global.character_set_server").await, "8192 latin1");
}

#[test]
fn check_names_the_problem_of_an_image_or_an_option() {
    let folder = Folder::new().unwrap();
    let check = |mysqld: &Path, options: &[(&str, &str)]| {
        let result = folder.path().join("result");
        let output = Command::new(BATON)
            .args(["instance", "check"])
            .env("BATON_MYSQL_CONFIG", serde_json::to_string(&config(options)).unwrap())
            .envs([("BATON_MYSQLD", mysqld), ("BATON_RESULT_FILE", &result)])
            .envs([("BATON_RUN_DIR", folder.path()), ("BATON_TMP_DIR", folder.path())])
            .output();
        assert!(output.as_ref().unwrap().status.success(), "{output:?}");
        match serde_json::from_slice(&fs::read(result).unwrap()).unwrap() {
            CheckResult::Passed(version) => Ok(version),
            CheckResult::Failed(problem) => Err(problem),
        }
    };
    let mysqld = |series: Series| series.folder().unwrap().join("mysqld");
    for series in [Series::Mysql84, Series::Mysql97] {
        assert_eq!(check(&mysqld(series), &[]), Ok(series.version().to_string()));
    }
    let message = "mysqld rejects spec.instances.config: unknown variable 'max_conections=5'";
    assert_eq!(
        check(&mysqld(Series::Mysql84), &[("max_conections", "5")]),
        Err(Problem::new(Cause::InvalidConfig, message))
    );
    assert_problem(check(&mysqld(Series::Mysql57), &[]).err(), Cause::UnsupportedVersion, "5.7");
    assert_problem(check(&mysqld(Series::MariaDb1011), &[]).err(), Cause::NotMysql, "MariaDB");
    assert_problem(check(&folder.path().join("absent"), &[]).err(), Cause::NotMysql, "failed to run mysqld");
}

#[tokio::test]
async fn manager_stays_alive_and_reports_a_failed_check() {
    let mut pod = Pod::start(Series::MariaDb1011, 1, &Authority::new(), &Config::new());
    assert_problem(pod.reaches(Phase::Failed).await.problem, Cause::NotMysql, "MariaDB");
    assert!(!pod.is_ready().await && fs::read_dir(pod.path("volume")).unwrap().next().is_none());
    pod.process.signal(Signal::Terminate).unwrap();
    pod.exits().await;
}

#[test]
fn installed_program_needs_no_other_files() {
    let folder = Folder::new().unwrap();
    let path = |name: &str| folder.path().join(name).display().to_string();
    for _ in 0..2 {
        run(BATON, &["instance", "install", &path("")]).unwrap();
    }
    if cfg!(target_feature = "crt-static") {
        assert!(run(&path("baton"), &["--version"]).unwrap().starts_with("baton "));
        return;
    }
    let load = |args: &[&str]| run(&path("ld.so"), &[&["--library-path", &path("lib")], args].concat()).unwrap();
    assert!(load(&[&path("baton"), "--version"]).starts_with("baton "));
    let libraries = load(&["--list", &path("baton")]);
    assert!(libraries.lines().filter(|line| line.contains("=>")).all(|line| line.contains(&path(""))), "{libraries}");
}
