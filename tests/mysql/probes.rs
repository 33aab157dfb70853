//! Tests of the watch: user-defined queries, rejected connections, missing privileges, TLS, and strings with special
//! characters.

use std::{path::Path, sync::Arc, time::Duration};

use baton::{
    core::model::{
        action::{Action, ActionError},
        id::ServerAddr,
        observation::{Channel, FailureKind, Observation, ProbeResult},
    },
    engine::ports::Servers,
    mysql::{
        execute::MysqlServers,
        options::{Options as Reach, Pem, Queries, Tls, TlsMode},
        session::{ConnectionHints, Session},
        statement::Database,
        watch::{ProbeSchedule, Watch},
    },
    on_series,
    testing::{
        folder::Folder,
        process::run,
        series::Series,
        servers::Account,
        topology::{Options, Topology, eventually},
        wait::{Wait, equal, until},
    },
};
use mysql_async::prelude::Queryable;
use tokio::{
    sync::{mpsc, watch},
    task::JoinHandle,
    time::{Instant, sleep, timeout},
};

use super::setup::{Acts, account, clock, options};

const HOSTILE: &str = "a'b\"c\\\n$(id)`;--<b>";

/// A running watch, with its inputs and its probe results.
pub(crate) struct Watched {
    reach: watch::Sender<Arc<Reach>>,
    pace: watch::Sender<ProbeSchedule>,
    probe_results: mpsc::Receiver<(ServerAddr, ProbeResult)>,
    pub(crate) servers: Arc<MysqlServers>,
    task: JoinHandle<()>,
}

impl Watched {
    pub(crate) fn start(addr: &ServerAddr, reach: Reach, pace: ProbeSchedule) -> Self {
        let (reach, options) = watch::channel(Arc::new(reach));
        let (pace, paces) = watch::channel(pace);
        let (sender, probe_results) = mpsc::channel(64);
        let servers = Arc::new(MysqlServers::new(options.clone(), clock()));
        let acts = Some(Arc::clone(&servers));
        let watch =
            Watch { addr: addr.clone(), options, pace: paces, probe_results: sender, servers: acts, now: clock() };
        Self { reach, pace, probe_results, servers, task: tokio::spawn(watch.run()) }
    }

    pub(crate) async fn next(&mut self) -> ProbeResult {
        timeout(Duration::from_secs(120), self.probe_results.recv()).await.unwrap().unwrap().1
    }

    /// Returns the first probe result that satisfies `wanted`, the time until it arrived, and the longest gap between
    /// results.
    pub(crate) async fn until(&mut self, wanted: impl Fn(&ProbeResult) -> bool) -> (ProbeResult, Duration, Duration) {
        let started = Instant::now();
        let (mut last, mut gap) = (started, Duration::ZERO);
        let check = async || {
            let look = self.next().await;
            gap = gap.max(last.elapsed());
            last = Instant::now();
            if wanted(&look) { Ok(look) } else { Err(format!("{look:?}")) }
        };
        let look =
            Wait::new("a probe result", Duration::from_secs(120)).every(Duration::ZERO).until(check).await.unwrap();
        (look, started.elapsed(), gap)
    }
}

impl Drop for Watched {
    fn drop(&mut self) {
        self.task.abort();
    }
}

pub(crate) fn pace(interval_ms: u64) -> ProbeSchedule {
    ProbeSchedule { interval_ms, answer_ms: 1000, hurry_ms: None, held: true, closes: false, lag: true }
}

fn query(text: &str) -> Option<String> {
    Some(text.to_owned())
}

/// User-defined queries return values but cannot change anything. A slow query does not delay the probes.
async fn facts(series: Series) {
    let topology = Topology::start(&Options::new(series, 0)).await.unwrap();
    let server = &topology.servers[0];
    server.query("CREATE TABLE app.meta (cluster VARCHAR(999), behind DOUBLE)").await.unwrap();
    let text = HOSTILE.replace('\\', "\\\\").replace('\'', "''");
    server
        .query(&format!("INSERT INTO app.meta VALUES (CONCAT('{text}', REPEAT('x', 500)), 1.5), ('no', 2)"))
        .await
        .unwrap();
    let queries = Queries {
        cluster_name: query("SELECT cluster, 1 FROM app.meta ORDER BY behind"),
        lag: query("SELECT MIN(behind) FROM app.meta"),
        semi_sync_priority: query("SELECT 3"),
        zone: query("SET GLOBAL max_connections = 77"),
        region: query("SELECT 'r'; DROP TABLE app.meta"),
        environment: query("SELECT nothing FROM app.meta"),
        domain: query("SELECT SLEEP(20)"),
        server_alias: query("SELECT NULL"),
        promotion_rule: query("SELECT 'prefer' FROM app.meta WHERE 1 = 0"),
    };
    let mut watched = Watched::start(server.addr(), Reach { queries, ..options() }, pace(100));
    let known = |look: &ProbeResult| look.as_ref().is_ok_and(|seen| seen.facts.cluster_name.is_some());
    let (look, _, gap) = watched.until(known).await;
    assert!(gap < Duration::from_secs(2), "{series:?}: a slow query delayed the probes by {gap:?}");
    let facts = look.unwrap().facts;
    // The probe that ends an action must include the query results, because a failover chooses the new primary from it.
    let acted = watched.servers.act(server.addr(), Action::StopReceiver, 5000).await.unwrap();
    assert_eq!(acted.facts, facts, "{series:?}");
    let name = facts.cluster_name.unwrap();
    assert!(name.starts_with(HOSTILE) && name.chars().count() == 255, "{series:?}: {name:?}");
    assert_eq!((facts.lag_s, facts.semi_sync_priority), (Some(1.5), Some(3)), "{series:?}");
    for none in [facts.zone, facts.region, facts.environment, facts.domain, facts.server_alias, facts.promotion_rule] {
        assert_eq!(none, None, "{series:?}");
    }
    assert_eq!(server.value("SELECT @@global.max_connections = 77").await.unwrap(), "0", "{series:?}");
    assert_eq!(server.value("SELECT COUNT(*) FROM app.meta").await.unwrap(), "2", "{series:?}");
    sleep(Duration::from_millis(500)).await;
    let running = "SELECT COUNT(*) FROM information_schema.PROCESSLIST WHERE INFO LIKE 'SELECT SLEEP%'";
    assert_eq!(server.value(running).await.unwrap(), "0", "{series:?}: the slow query must be killed");
    assert!(watched.next().await.is_ok());
}

on_series! {
    facts: Mysql57 Mysql97 MariaDb1011;
}

/// A server at `max_connections` that still answers on the probe connection is alive. Its rejection of new connections
/// is reported separately.
#[tokio::test]
async fn server_at_max_connections_counts_as_alive() {
    let topology = Topology::start(&Options::new(Series::Mysql97, 0)).await.unwrap();
    let server = &topology.servers[0];
    server.query("CREATE USER 'plain'@'%' IDENTIFIED BY 'plain'").await.unwrap();
    server.query("GRANT REPLICATION CLIENT, PROCESS ON *.* TO 'plain'@'%'").await.unwrap();
    let mut plain = Watched::start(server.addr(), Reach { operator: account("plain"), ..options() }, pace(100));
    assert_eq!(plain.next().await.unwrap().refuses_new, None);
    // The watch has two connections: one for probes and one for surveys.
    server.query("SET GLOBAL max_connections = 2").await.unwrap();
    let refuses = |look: &ProbeResult| look.as_ref().is_ok_and(|seen| seen.refuses_new.is_some());
    let (seen, ..) = plain.until(refuses).await;
    assert_eq!(
        seen.unwrap().refuses_new.unwrap().kind,
        FailureKind::Saturated,
        "the existing probe connection must still work"
    );
    let new = Watched::start(server.addr(), Reach { operator: account("plain"), ..options() }, pace(100)).next().await;
    assert_eq!(new.unwrap_err().kind, FailureKind::Saturated);
    // Retry, because the connection reserved for administrators is only free between the watch's connection attempts.
    let wider = async || Ok(server.query("SET GLOBAL max_connections = 50").await.is_ok());
    eventually("an administrator can connect", Duration::from_secs(120), wider).await.unwrap();
    let (served, ..) = plain.until(|look| look.as_ref().is_ok_and(|seen| seen.refuses_new.is_none())).await;
    assert!(served.is_ok());
}

/// A probe succeeds without the parts that the account lacks the privileges for.
async fn probe_omits_parts_that_the_account_cannot_read(series: Series) {
    let topology = Topology::start(&Options { heartbeat_ms: Some(300), ..Options::new(series, 1) }).await.unwrap();
    topology.servers[0].query("CREATE USER 'few'@'%' IDENTIFIED BY 'few'").await.unwrap();
    topology.servers[0].query("GRANT REPLICATION CLIENT ON *.* TO 'few'@'%'").await.unwrap();
    if series == Series::MariaDb1011 {
        topology.servers[0].query("GRANT SLAVE MONITOR ON *.* TO 'few'@'%'").await.unwrap();
    }
    topology.caught_up(&topology.servers[1], &topology.servers[0]).await.unwrap();
    let acts = Acts::new(Reach { operator: account("few"), ..options() });
    let seen = acts.act(topology.servers[1].addr(), Action::Look).await;
    assert_eq!(seen.channels.len(), 1, "{series:?}");
    assert!(!seen.executed.is_empty(), "{series:?}");
    let refused = acts.try_act(topology.servers[1].addr(), Action::SetReadOnly).await.unwrap_err().to_string();
    assert!(refused.contains("making the server read-only failed: error 1227"), "{series:?}: {refused}");
}

on_series! {
    probe_omits_parts_that_the_account_cannot_read: Mysql57 Mysql97 MariaDb1011;
}

/// A probe fills in every field that the server version supports.
async fn complete(series: Series) {
    let more = [format!("--report-host={HOSTILE}").replace('\n', " ")].to_vec();
    let topology =
        Topology::start(&Options { more, heartbeat_ms: Some(300), ..Options::new(series, 1) }).await.unwrap();
    let acts = Acts::new(options());
    // The applier has just started, so wait until it reaches the receiver's position.
    let even = |channel: &Channel| channel.read_position.1 > 0 && channel.read_position == channel.applied_position;
    let level = async || Ok(acts.act(topology.servers[1].addr(), Action::Look).await.channels.iter().all(even));
    eventually("the applier thread has caught up with the receiver thread", Duration::from_secs(120), level)
        .await
        .unwrap();
    let seen: Observation = *acts.act(topology.servers[1].addr(), Action::Look).await;
    assert_eq!(seen.identity.reported, None, "{series:?}: an invalid report_host must be ignored");
    assert_eq!(seen.identity.server_id, 2);
    assert!(!seen.identity.hostname.is_empty() && !seen.identity.uuid.is_empty());
    let settings = &seen.settings;
    assert!(settings.read_only && settings.log_bin && settings.log_replica_updates && settings.durable_commits);
    assert_eq!(settings.super_read_only, series.version().has_super_read_only());
    assert!(settings.net_timeout_s > 0 && !settings.relay_log_recovery);
    let channel = &seen.channels[0];
    assert_eq!(channel.source.as_ref(), Some(topology.servers[0].addr()));
    assert_eq!((channel.delay_s, channel.filtered, channel.seconds_behind), (0, false, Some(0)), "{series:?}");
    assert!(channel.connect_retry_s > 0 && channel.retry_count > 0);
    assert_eq!(channel.heartbeat_interval_ms, Some(300));
    let mut watched = Watched::start(topology.servers[0].addr(), options(), pace(100));
    let look = watched.next().await.unwrap();
    let hosts: Vec<_> = look.downstream.iter().map(|replica| (replica.host.as_str(), replica.server_id)).collect();
    assert!(hosts.contains(&("127.0.0.1", None)), "{series:?}: {hosts:?}");
    assert!(hosts.iter().any(|(host, id)| host.starts_with("a'b") && *id == Some(2)), "{series:?}: {hosts:?}");
}

on_series! {
    complete: Mysql56 Mysql57 Mysql80 Mysql97 MariaDb1011;
}

/// A crash is noticed while the server is in `DO SLEEP`, and urgent probing interrupts the sleep.
#[tokio::test]
async fn server_side_sleep_delays_neither_crash_detection_nor_urgent_probes() {
    let mut topology = Topology::start(&Options::new(Series::Mysql97, 0)).await.unwrap();
    let mut watched = Watched::start(topology.servers[0].addr(), options(), pace(5000));
    assert!(watched.next().await.is_ok());
    sleep(Duration::from_millis(300)).await;
    watched.pace.send_modify(|pace| pace.hurry_ms = Some(20));
    let started = Instant::now();
    for _ in 0..5 {
        assert!(watched.next().await.is_ok());
    }
    assert!(started.elapsed() < Duration::from_secs(4), "{:?}", started.elapsed());
    watched.pace.send_modify(|pace| pace.hurry_ms = None);
    while timeout(Duration::from_secs(1), watched.probe_results.recv()).await.is_ok() {}
    topology.servers[0].crash().unwrap();
    let (_, took, _) = watched.until(Result::is_err).await;
    assert!(took < Duration::from_secs(4), "{took:?}");
    let (look, ..) =
        watched.until(|look| look.as_ref().is_err_and(|failure| failure.message == "connection refused")).await;
    assert_eq!(look.unwrap_err().kind, FailureKind::Refused);
    topology.servers[0].restart().await.unwrap();
    let (_, took, _) = watched.until(Result::is_ok).await;
    assert!(took < Duration::from_secs(4), "{took:?}");
}

/// Starts a server with statement digests, and a slow log that takes every scan and every pause between probes.
async fn monitored_server(series: Series) -> Topology {
    let more = [
        "--performance-schema-digests-size=1000",
        "--slow-query-log",
        "--log-output=TABLE",
        "--long-query-time=0.05",
        "--log-queries-not-using-indexes",
    ];
    Topology::start(&Options { more: more.map(str::to_owned).into(), ..Options::new(series, 0) }).await.unwrap()
}

async fn probes_stay_out_of_the_slow_log_and_the_digests(series: Series) {
    let topology = monitored_server(series).await;
    let server = &topology.servers[0];
    let executed = server.value("SELECT @@global.gtid_executed").await.unwrap();
    let mut watched = Watched::start(server.addr(), options(), pace(100));
    let digests = "SELECT IFNULL(SUM(COUNT_STAR), 0) FROM performance_schema.events_statements_summary_by_digest \
        WHERE DIGEST_TEXT LIKE 'DO `SLEEP`%' OR DIGEST_TEXT LIKE 'SHOW % STATUS%'";
    // A test connection takes a probe too, and then sets this variable.
    let newest = "SELECT IFNULL(MAX(THREAD_ID), 0) FROM performance_schema.user_variables_by_thread \
        WHERE VARIABLE_NAME = 'baton_epoch'";
    let (mut counts, mut last) = (Vec::new(), "0".to_owned());
    let tested = async || {
        watched.next().await.unwrap();
        if std::mem::replace(&mut last, server.value(newest).await.unwrap()) != last {
            counts.push(server.value(digests).await.unwrap());
        }
        equal(&counts.len(), &3)
    };
    Wait::new("three test connections", Duration::from_secs(60)).every(Duration::ZERO).until(tested).await.unwrap();
    assert!(counts[1] != "0" && counts[1] == counts[2], "{counts:?}");
    let slow = "SELECT sql_text FROM mysql.slow_log \
        WHERE CONVERT(sql_text USING utf8mb4) REGEXP '^(DO SLEEP|SHOW|SELECT CHANNEL_NAME)'";
    let slow = server.query(slow).await.unwrap();
    assert!(slow.is_empty(), "{slow:?}");
    assert_eq!(server.value("SELECT @@global.gtid_executed").await.unwrap(), executed);
}

on_series! {
    probes_stay_out_of_the_slow_log_and_the_digests: Mysql57 Mysql84;
}

/// Turning the instrumentation off needs a privilege, and waits for the global read lock.
#[tokio::test]
async fn probes_and_test_connections_succeed_if_the_instrumentation_stays_on() {
    let topology = monitored_server(Series::Mysql84).await;
    let server = &topology.servers[0];
    server.query("CREATE USER few IDENTIFIED BY 'few'").await.unwrap();
    server.query("GRANT PROCESS, REPLICATION CLIENT ON *.* TO few").await.unwrap();
    server.query("GRANT SELECT ON performance_schema.* TO few").await.unwrap();
    let mut backup = server.connect(Account::Baton).await.unwrap();
    backup.query_drop("FLUSH LOCAL TABLES WITH READ LOCK").await.unwrap();
    for (user, failures) in [("few", "1"), ("baton", "2")] {
        let mut watched = Watched::start(server.addr(), Reach { operator: account(user), ..options() }, pace(100));
        let idle = format!(
            "SELECT COUNT(*) FROM performance_schema.threads JOIN performance_schema.user_variables_by_thread \
             USING (THREAD_ID) WHERE VARIABLE_NAME = 'baton_epoch' AND PROCESSLIST_USER = '{user}' \
             AND PROCESSLIST_COMMAND = 'Sleep' AND PROCESSLIST_TIME >= 2"
        );
        let tested = async || {
            assert_eq!(watched.next().await.unwrap().refuses_new, None);
            equal(&server.value(&idle).await.unwrap(), "2")
        };
        Wait::new("two test connections", Duration::from_secs(60)).every(Duration::ZERO).until(tested).await.unwrap();
        let failed = "SELECT SUM_ERRORS FROM performance_schema.events_statements_summary_global_by_event_name \
            WHERE EVENT_NAME = 'statement/sql/update'";
        assert_eq!(server.value(failed).await.unwrap(), failures, "only the first test connection tries");
    }
    let pauses = server.value("SELECT COUNT(*) FROM mysql.slow_log WHERE sql_text LIKE 'DO SLEEP%'").await.unwrap();
    assert_eq!(pauses, "0");
}

/// The watch reconnects with new credentials as soon as they change.
#[tokio::test]
async fn a_changed_secret_is_used_at_once() {
    let topology = Topology::start(&Options::new(Series::Mysql97, 0)).await.unwrap();
    let wrong = Reach { operator: account("unknown"), ..options() };
    let mut watched = Watched::start(topology.servers[0].addr(), wrong.clone(), pace(100));
    assert_eq!(watched.next().await.unwrap_err().kind, FailureKind::Credentials);
    watched.reach.send_replace(Arc::new(options()));
    let (_, took, _) = watched.until(Result::is_ok).await;
    assert!(took < Duration::from_secs(4), "{took:?}");
    watched.reach.send_replace(Arc::new(wrong));
    let (look, ..) = watched.until(Result::is_err).await;
    assert_eq!(look.unwrap_err().kind, FailureKind::Credentials);
}

fn tls(mode: TlsMode, ca: Option<Pem>, client: Option<(Pem, Pem)>) -> Tls {
    Tls::new(mode, ca, client, std::collections::BTreeMap::new())
}

/// Creates two CAs, and a certificate for 127.0.0.1 that the first one signs, as PEM files in `folder`.
fn certificates(folder: &Path) {
    let file = |name: &str| folder.join(name).to_string_lossy().into_owned();
    let openssl = |args: &str| {
        let args: Vec<_> = args.split(' ').map(|arg| arg.strip_prefix('@').map_or(arg.to_owned(), file)).collect();
        run("openssl", &args.iter().map(String::as_str).collect::<Vec<_>>()).unwrap();
    };
    for name in ["ca", "other-ca"] {
        openssl(&format!(
            "req -x509 -newkey rsa:2048 -nodes -days 2 -subj /CN={name} -keyout @{name}-key.pem -out @{name}.pem"
        ));
    }
    std::fs::write(folder.join("names"), "subjectAltName=IP:127.0.0.1").unwrap();
    openssl("req -newkey rsa:2048 -nodes -subj /CN=server -keyout @key.pem -out @request.pem");
    openssl(
        "x509 -req -in @request.pem -CA @ca.pem -CAkey @ca-key.pem -set_serial 2 -days 2 -extfile @names -out @cert.pem",
    );
}

/// Each TLS mode encrypts and verifies as specified.
#[tokio::test]
async fn each_tls_mode_encrypts_and_verifies_as_specified() {
    let folder = Folder::new().unwrap();
    certificates(folder.path());
    let file = |name: &str| folder.path().join(name);
    let pem = |name: &str| Pem(std::fs::read(file(name)).unwrap());
    let option = |name: &str, path: &str| format!("--ssl-{name}={}", file(path).to_string_lossy());
    let more = vec![option("ca", "ca.pem"), option("cert", "cert.pem"), option("key", "key.pem")];
    let topology = Topology::start(&Options { more, ..Options::new(Series::Mysql97, 0) }).await.unwrap();
    let server = &topology.servers[0];
    let reach = |mode: TlsMode, ca: Option<&str>| Reach { tls: tls(mode, ca.map(pem), None), ..options() };
    let sessions = "SELECT COUNT(*) FROM performance_schema.threads WHERE PROCESSLIST_USER = 'baton' AND \
                    CONNECTION_TYPE = 'SSL/TLS'";
    for (mode, ca, encrypted) in [
        (TlsMode::Disabled, None, "0"),
        (TlsMode::Preferred, None, "1"),
        (TlsMode::Required, None, "1"),
        (TlsMode::VerifyCa, Some("ca.pem"), "1"),
        (TlsMode::VerifyIdentity, Some("ca.pem"), "1"),
    ] {
        let acts = Acts::new(reach(mode, ca));
        acts.act(server.addr(), Action::Look).await;
        assert_eq!(server.value(sessions).await.unwrap(), encrypted, "{mode:?}");
        drop(acts);
        until("the end of the session", async || equal(&server.value(sessions).await.unwrap(), "0")).await;
    }
    let kind = async |reach: Reach, addr: &ServerAddr| {
        let failed = Acts::new(reach).try_act(addr, Action::Look).await;
        let Err(ActionError::Contact { failure, .. }) = failed else { panic!("{failed:?}") };
        failure.kind
    };
    let localhost = ServerAddr::new("localhost", server.addr().port()).unwrap();
    assert_eq!(kind(reach(TlsMode::VerifyCa, Some("other-ca.pem")), server.addr()).await, FailureKind::Tls);
    for mode in [TlsMode::Preferred, TlsMode::Required] {
        assert_eq!(kind(reach(mode, Some("other-ca.pem")), server.addr()).await, FailureKind::Tls);
    }
    assert_eq!(kind(reach(TlsMode::VerifyIdentity, Some("ca.pem")), &localhost).await, FailureKind::Tls);

    server.query("CREATE USER 'certified'@'%' IDENTIFIED BY 'certified' REQUIRE X509").await.unwrap();
    server.query("GRANT REPLICATION CLIENT ON *.* TO 'certified'@'%'").await.unwrap();
    let without = Reach { operator: account("certified"), ..reach(TlsMode::Required, None) };
    assert_eq!(kind(without.clone(), server.addr()).await, FailureKind::Credentials);
    let client = Some((pem("cert.pem"), pem("key.pem")));
    let with = Reach { tls: tls(TlsMode::Required, None, client), ..without };
    Acts::new(with).act(server.addr(), Action::Look).await;

    // The MariaDB fixture has no certificate.
    let plain = Topology::start(&Options::new(Series::MariaDb1011, 0)).await.unwrap();
    assert_eq!(kind(reach(TlsMode::Required, None), plain.servers[0].addr()).await, FailureKind::Tls);
    Acts::new(reach(TlsMode::Preferred, None)).act(plain.servers[0].addr(), Action::Look).await;
}

#[tokio::test]
async fn server_that_has_had_tls_never_gets_plaintext() {
    let topology = Topology::start(&Options { durable: false, ..Options::new(Series::Mysql84, 0) }).await.unwrap();
    let (server, known) = (&topology.servers[0], options());
    let connect = async |reach: &Reach| {
        let session = Session::connect(server.addr(), reach, &ConnectionHints::default(), "baton/test", 30_000).await;
        session.map(|session| session.tls).map_err(|error| error.kind)
    };
    let query = async |host: &str| {
        let addr = ServerAddr::new(host, server.addr().port()).unwrap();
        let database = Database { addr, account: account("baton"), name: None, ca: None };
        database.each_row("SELECT 1", Duration::from_secs(30), |_| true).await.map_err(|error| error.kind)
    };
    assert_eq!((connect(&known).await, query(server.addr().host()).await), (Ok(true), Ok(())));

    // The client does not offer this cipher, so the handshake fails.
    let unusable = "SET GLOBAL tls_version = 'TLSv1.2', GLOBAL ssl_cipher = 'DHE-RSA-AES128-GCM-SHA256'";
    server.query(&format!("{unusable}; ALTER INSTANCE RELOAD TLS")).await.unwrap();
    assert_eq!((connect(&known).await, query("localhost").await), (Err(FailureKind::Tls), Err(FailureKind::Tls)));

    server.query("SET GLOBAL ssl_cert = 'missing.pem'; ALTER INSTANCE RELOAD TLS NO ROLLBACK ON ERROR").await.unwrap();
    assert_eq!(connect(&known).await, Err(FailureKind::Tls));
    assert_eq!(query(server.addr().host()).await, Err(FailureKind::Tls));
    assert_eq!((connect(&options()).await, query("localhost").await), (Ok(false), Ok(())), "neither has seen TLS");
}

async fn hooks_and_inventories_reach_old_servers(series: Series) {
    let topology = Topology::start(&Options { durable: false, ..Options::new(series, 0) }).await.unwrap();
    let addr = topology.servers[0].addr().clone();
    let database = Database { addr, account: account("baton"), name: None, ca: None };
    database.each_row("SELECT 1", Duration::from_secs(30), |_| true).await.unwrap();
}

on_series! {
    hooks_and_inventories_reach_old_servers: Mysql56 Mysql57 MariaDb1011;
}

/// A new channel gets the TLS options that the spec requires, and keeps them when it is repointed.
#[tokio::test]
async fn replication_keeps_its_tls() {
    let folder = Folder::new().unwrap();
    certificates(folder.path());
    let option = |name: &str, path: &str| format!("--ssl-{name}={}", folder.path().join(path).to_string_lossy());
    let more = vec![option("ca", "ca.pem"), option("cert", "cert.pem"), option("key", "key.pem")];
    let topology = Topology::start(&Options { more, ..Options::new(Series::Mysql97, 2) }).await.unwrap();
    let addrs = topology.addresses();
    let ca = Some(Pem(std::fs::read(folder.path().join("ca.pem")).unwrap()));
    let verify = Reach { tls: tls(TlsMode::VerifyIdentity, ca, None), ..options() };
    let acts = Acts::new(verify);
    acts.act(&addrs[1], Action::ForgetSource).await;
    let repoint = |source: &ServerAddr| Action::Repoint { source: source.clone(), semi_sync: None };
    let status = "SELECT CONCAT_WS(' ', SSL_ALLOWED, SSL_VERIFY_SERVER_CERTIFICATE, SSL_CA_FILE) \
                  FROM performance_schema.replication_connection_configuration";
    for (mover, source) in [(&acts, &addrs[0]), (&Acts::new(options()), &addrs[2])] {
        mover.act(&addrs[1], repoint(source)).await;
        topology.replicating(&topology.servers[1]).await.unwrap();
        let found = topology.servers[1].value(status).await.unwrap();
        assert!(found.starts_with("YES YES /") && found.ends_with("/ca.pem"), "{found}");
    }
    assert!(acts.act(&addrs[1], Action::Look).await.channels[0].tls);
}

/// The primary lists its semi-sync replicas by UUID, so that a stale connection is not counted as another replica.
#[tokio::test]
async fn semi_sync_replicas_are_identified_by_uuid() {
    let options = Options { semi_sync_acks: Some(1), ..Options::new(Series::Mysql97, 2) };
    let topology = Topology::start(&options).await.unwrap();
    let acts = Acts::new(super::setup::options());
    let addrs = topology.addresses();
    let source = acts.act(&addrs[0], Action::Look).await.semi_sync.source.unwrap();
    let mut uuids = std::collections::BTreeSet::new();
    for replica in &addrs[1..] {
        uuids.insert(acts.act(replica, Action::Look).await.identity.uuid);
    }
    assert_eq!((source.clients, source.replicas), (2, Some(uuids)));
}

/// A failover changes the probe schedule. The configuration is then read again, however rare the checks are.
#[tokio::test]
async fn new_schedule_ends_the_long_pause_between_surveys() {
    let topology = Topology::start(&Options::new(Series::Mysql80, 0)).await.unwrap();
    let server = &topology.servers[0];
    let mut watched = Watched::start(server.addr(), Reach { check_factor: Some(1000), ..options() }, pace(100));
    for (interval_ms, enabled) in [(101, false), (102, true), (103, false)] {
        server.query(&format!("SET GLOBAL event_scheduler = {}", u8::from(enabled))).await.unwrap();
        watched.pace.send_replace(pace(interval_ms));
        watched.until(|look| look.as_ref().is_ok_and(|seen| seen.setup.events.scheduler == enabled)).await.0.unwrap();
    }
}

/// A probe must not show a promoted server with the semi-sync settings that it had as a replica. If the server died
/// then, its failover would not wait for the semi-sync replicas.
async fn semi_sync_settings_are_as_new_as_read_only(series: Series) {
    let topology = Topology::start(&Options { semi_sync_acks: Some(1), ..Options::new(series, 1) }).await.unwrap();
    let replica = &topology.servers[1];
    let mut watched = Watched::start(replica.addr(), options(), ProbeSchedule { held: false, ..pace(20) });
    watched.until(Result::is_ok).await.0.unwrap();
    for promoted in [true, false, true] {
        let (on, off) = (u8::from(promoted), u8::from(!promoted));
        replica.query(&series.words(&format!("SET GLOBAL rpl_semi_sync_source_enabled = {on}"))).await.unwrap();
        replica.query(&format!("SET GLOBAL read_only = {off}")).await.unwrap();
        let changed = |look: &ProbeResult| look.as_ref().is_ok_and(|seen| seen.settings.writable() == promoted);
        let source = watched.until(changed).await.0.unwrap().semi_sync.source.unwrap();
        assert_eq!((source.enabled, source.active), (promoted, promoted));
    }
}

/// A probe must not bring back a setting that an action has changed. Baton would save it as the user's own, and restore
/// it when the cluster is deleted.
async fn probes_after_an_action_show_its_settings(series: Series) {
    let topology = Topology::start(&Options { semi_sync_acks: Some(1), ..Options::new(series, 1) }).await.unwrap();
    let replica = topology.servers[1].addr();
    let mut watched = Watched::start(replica, options(), ProbeSchedule { held: false, ..pace(20) });
    watched.until(Result::is_ok).await.0.unwrap();
    for on in [false, true, false, true] {
        let acted = watched.servers.act(replica, Action::SemiSyncReplica { on }, 5000).await.unwrap();
        let is_later = |look: &ProbeResult| look.as_ref().is_ok_and(|seen| seen.began() > acted.began());
        assert_eq!(watched.until(is_later).await.0.unwrap().semi_sync.replica_enabled, Some(on));
    }
}

async fn late_probe_fails_and_keeps_its_session(series: Series) {
    let mut topology = Topology::start(&Options::new(series, 0)).await.unwrap();
    let server = &mut topology.servers[0];
    let mut watched = Watched::start(server.addr(), options(), ProbeSchedule { answer_ms: 3000, ..pace(20) });
    watched.until(Result::is_ok).await.0.unwrap();
    let session = "SELECT GROUP_CONCAT(thread_id) FROM performance_schema.user_variables_by_thread \
        WHERE variable_value = 'baton/watch'";
    let before = server.value(session).await.unwrap();
    server.freeze().unwrap();
    assert_eq!(watched.until(Result::is_err).await.0.unwrap_err().kind, FailureKind::Silent);
    watched.pace.send_modify(|pace| pace.hurry_ms = Some(20));
    assert_eq!(watched.next().await.unwrap_err().kind, FailureKind::Silent);
    server.thaw().unwrap();
    assert!(watched.until(Result::is_ok).await.0.unwrap().took_ms < 3000, "a late response is not reported");
    assert_eq!(server.value(session).await.unwrap(), before);
}

on_series! {
    late_probe_fails_and_keeps_its_session: Mysql84;
    semi_sync_settings_are_as_new_as_read_only: Mysql57 Mysql84 Mysql97 MariaDb1011;
    probes_after_an_action_show_its_settings: Mysql84;
}
