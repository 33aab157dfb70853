//! Servers, a bucket, and the processes that use them.

use std::{
    fs,
    net::{Ipv4Addr, SocketAddr},
    ops::RangeInclusive,
    path::{Path, PathBuf},
    time::Duration,
};

use baton::{
    backup::{
        format::{FORMAT, History},
        plan::Target,
        protocol::{
            ASSIGN, ArchiveReport, Assignment, BackupResult, RestoreOrder, RestoreRequest, Server as Login, Sources,
            Summary,
        },
        repository::Settings,
        retention::Retention,
        store::Location,
    },
    core::{
        instances::protocol::{
            Account, AccountRole, Accounts, CONTROL_PORT, CloneRequest, Password, Phase, RESTORE, Report, Restored,
            TLS_NAME,
        },
        model::gtid::GtidSet,
    },
    testing::{
        folder::Folder,
        process::{Process, run},
        series::Series,
        servers::{self, Server},
        storage::{KEY, KEY_ID, Storage},
        topology::{Options, Topology, free_port},
        wait::until,
    },
};
use jiff::Timestamp;
use mysql_async::prelude::Queryable;
use serde::de::DeserializeOwned;

use crate::instance::pod::{Authority, Pod, config, program, wrap_mysqld};

/// An age key that protects only test data.
pub(super) const IDENTITY: &str = "AGE-SECRET-KEY-1Z8AQXYHN9HUAACKTA5EKZ3V7K57DX5YYWP3464HX67X8DHH7TRCSYUZXYQ";
pub(super) const HISTORY: &str = "shop-1a2b3c4d";
pub(super) const CHECKSUMS: &str = "CHECKSUM TABLE app.t, app.other";

pub(super) async fn executed(server: &Server) -> GtidSet {
    server.value("SELECT @@gtid_executed").await.unwrap().parse().unwrap()
}

/// A primary with one replica, and an encrypted repository in a bucket.
pub(super) struct Lab {
    pub(super) topology: Topology,
    pub(super) storage: Storage,
    /// The next assignment.
    pub(super) assignment: Assignment,
    pub(super) series: Series,
    /// Further options of a restored server.
    pub(super) config: &'static [(&'static str, &'static str)],
    primary: usize,
    authority: Authority,
}

fn login(server: &Server) -> Login {
    let (donor, user, password) = (server.addr().to_string(), "baton".into(), Password("baton".into()));
    Login(CloneRequest { donor, user, password, require_tls: false, ca: None, tls_name: None, inherited: None })
}

impl Lab {
    pub(super) async fn start(series: Series, semi_sync_acks: Option<u32>) -> Self {
        Self::with(Options { semi_sync_acks, ..Options::new(series, 1) }).await
    }

    pub(super) async fn with(mut options: Options) -> Self {
        options.more.extend(["--plugin-load-add=mysql_clone.so", "--max-allowed-packet=1G"].map(str::to_owned));
        let (topology, storage) = (Topology::start(&options).await.unwrap(), Storage::start().await.unwrap());
        storage.bucket("backups").unwrap();
        let endpoint = Some(format!("https://127.0.0.1:{}", storage.port()));
        let secret =
            [("access-key-id", KEY_ID), ("secret-access-key", KEY), ("ca.crt", &storage.certificate().unwrap())];
        let repository = Settings {
            location: Location::S3 { bucket: "backups".into(), endpoint, region: None },
            prefix: "mysql".into(),
            credentials: Some(secret.map(|(key, value)| (key.to_owned(), Password(value.to_owned()))).into()),
            identity: Some(Password(IDENTITY.into())),
        };
        let (cluster, uid, created) = ("prod/shop".into(), "1a2b3c4d".into(), Timestamp::now());
        let history = History { format: FORMAT, id: HISTORY.into(), cluster, uid, created, origin: None };
        let (primary, replicas) =
            (Some(login(&topology.servers[0])), topology.servers[1..].iter().map(login).collect());
        let (full_volume, filters) = (None, [].into());
        let sources = Sources { epoch: 1, primary, replicas, incomplete: false, cloning: false, full_volume, filters };
        let retention = Retention { window_ms: 86_400_000, min_backups: 2 };
        let assignment =
            Assignment { repository, history, sources, interval_ms: 500, retention, revision: String::new() };
        let tables =
            "CREATE TABLE app.t (id INT PRIMARY KEY, data LONGBLOB); CREATE TABLE app.other (id INT PRIMARY KEY)";
        topology.servers[0].query(tables).await.unwrap();
        Self {
            topology,
            storage,
            assignment,
            series: options.series,
            config: &[],
            primary: 0,
            authority: Authority::new(),
        }
    }

    pub(super) fn primary(&self) -> &Server {
        &self.topology.servers[self.primary]
    }

    /// Returns the directory of the history in the bucket.
    pub(super) fn objects(&self) -> PathBuf {
        self.storage.bucket("backups").unwrap().join("mysql").join(HISTORY)
    }

    /// Inserts each row in its own transaction.
    pub(super) async fn insert(&self, ids: RangeInclusive<u32>) {
        let statements: String = ids.map(|id| format!("INSERT INTO app.t VALUES ({id}, UUID());")).collect();
        self.primary().query(&statements).await.unwrap();
    }

    /// Runs statements on the primary that exceed the fixture's timeout.
    pub(super) async fn slow_query(&self, statements: &str) {
        let mut client = self.primary().connect(servers::Account::Baton).await.unwrap();
        tokio::time::timeout(Duration::from_secs(600), client.query_drop(statements)).await.unwrap().unwrap();
    }

    /// Returns the result of [`CHECKSUMS`] on the primary, as [`Pod::sql`] does.
    pub(super) async fn checksums(&self) -> String {
        let rows = self.primary().query(CHECKSUMS).await.unwrap();
        let values = rows.into_iter().flat_map(mysql_async::Row::unwrap).map(mysql_async::from_value::<String>);
        Vec::from_iter(values).join(" ")
    }

    /// Kills the primary, and makes the next server the primary of all others, with what it has received.
    pub(super) async fn fail_over(&mut self) {
        self.topology.servers[self.primary].crash().unwrap();
        self.primary += 1;
        let applied = "SELECT WAIT_FOR_EXECUTED_GTID_SET(RECEIVED_TRANSACTION_SET, 20) \
            FROM performance_schema.replication_connection_status";
        assert_eq!(self.primary().value(applied).await.unwrap(), "0");
        self.primary().query("STOP REPLICA; RESET REPLICA ALL; SET GLOBAL read_only = OFF").await.unwrap();
        let sources = &mut self.assignment.sources;
        (sources.primary, sources.replicas) = (Some(login(&self.topology.servers[self.primary])), Vec::new());
        sources.epoch += 1;
    }

    pub(super) fn archiver(&self) -> Archiver {
        Archiver(Agent::start(self, &["job", "archive"], &["spool-dir", "repository-file"]))
    }

    /// Starts a backup Job, which waits for its assignment.
    pub(super) fn job(&self, flags: &[&str]) -> Agent {
        let words = [&["instance", "backup", "--name=nightly"], flags].concat();
        Agent::start(self, &words, &["mysqld", "run-dir", "tmp-dir", "volume", "result-file"])
    }

    /// Runs a backup Job to its end.
    pub(super) async fn back_up(&mut self, flags: &[&str]) -> BackupResult {
        let result = self.job(flags).result(self).await;
        self.assignment.revision = Timestamp::now().to_string();
        result
    }

    /// Starts the instance manager of a new cluster.
    pub(super) fn pod(&self) -> Pod {
        Pod::start(self.series, 7, &self.authority, &config(self.config))
    }

    /// Starts the archiver, and makes the first backup.
    pub(super) async fn protect(&mut self) -> Archiver {
        let archiver = self.archiver();
        archiver.catches_up(self).await;
        self.back_up(&[]).await.backup.unwrap();
        archiver.reports(self, "a range", |it| it.open).await;
        archiver
    }

    /// Restores the latest state, and compares it with the primary. Returns the ID of the backup that was used.
    pub(super) async fn assert_restores(&self) -> String {
        let pod = self.pod();
        let restored = self.restore(&pod, Target::Latest).await.unwrap();
        assert_eq!(pod.sql("SELECT @@gtid_executed").await.parse(), Ok(executed(self.primary()).await));
        assert_eq!(pod.sql(CHECKSUMS).await, self.checksums().await);
        restored.backup
    }

    /// Inserts one transaction of this many megabytes that cannot be compressed.
    pub(super) async fn insert_noise(&self, megabytes: u32) {
        let rows = format!(
            "SET cte_max_recursion_depth = 100000; INSERT INTO app.t WITH RECURSIVE n (i) AS (SELECT 1 UNION ALL SELECT i + 1 \
             FROM n WHERE i < {megabytes} * 250) SELECT i + 100000, CONCAT(RANDOM_BYTES(1024), RANDOM_BYTES(1024), \
             RANDOM_BYTES(1024), RANDOM_BYTES(1024)) FROM n"
        );
        self.slow_query(&rows).await;
    }

    pub(super) fn order(&self, target: Target) -> RestoreOrder {
        order(self.assignment.repository.clone(), target)
    }

    /// Makes a restored server the only one of a cluster that has a history of its own.
    pub(super) async fn follow(&mut self, pod: &Pod, history: &str) {
        pod.sql("SET GLOBAL read_only = OFF").await;
        let (donor, user, password) = (pod.address(), "operator".into(), Password("new-password".into()));
        let sources = &mut self.assignment.sources;
        sources.primary = Some(Login(CloneRequest { donor, user, password, ..login(&self.topology.servers[0]).0 }));
        sources.replicas.clear();
        let (id, uid, origin) = (history.to_owned(), history.to_owned(), Some("a restore".to_owned()));
        self.assignment.history =
            History { id, uid, created: Timestamp::now(), origin, ..self.assignment.history.clone() };
    }

    /// Asks a manager to restore, and returns the result once its server runs, or else its problem.
    pub(super) async fn restore(&self, pod: &Pod, target: Target) -> Result<Restored, String> {
        restore(pod, self.assignment.repository.clone(), target).await
    }
}

pub(super) async fn restore(pod: &Pod, repository: Settings, target: Target) -> Result<Restored, String> {
    Ok(execute(pod, &order(repository, target)).await?.restored.unwrap())
}

pub(super) fn order(repository: Settings, target: Target) -> RestoreOrder {
    let (user, password) = ("operator".into(), Password("new-password".into()));
    let ensure = vec![Account { user, password, role: AccountRole::Operator, fingerprint: "1".into() }];
    let request = RestoreRequest { repository, history: None, target, accounts: Accounts { ensure, drop: Vec::new() } };
    RestoreOrder {
        request,
        requested: None,
        skip: GtidSet::default(),
        automatic: None,
        standby: false,
        own_backups: None,
    }
}

/// Sends an order, and returns the report once the server runs, or else the problem.
pub(super) async fn execute(pod: &Pod, order: &RestoreOrder) -> Result<Report, String> {
    pod.reaches(Phase::Waiting).await;
    pod.request(RESTORE, order).await;
    outcome(pod).await
}

pub(super) async fn outcome(pod: &Pod) -> Result<Report, String> {
    let report =
        pod.reports("the end of the restore", |it| ![Phase::Bootstrapping, Phase::Starting].contains(&it.phase)).await;
    assert_eq!(report.has_data, report.phase == Phase::Running, "{report:?}");
    report.problem.clone().map_or(Ok(report), |problem| Err(problem.message))
}

/// Returns the peak resident memory of a process in MiB, or 0 if it has ended.
pub(super) fn peak_mib(pid: u32) -> u64 {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap_or("0");
    line.trim().trim_end_matches(" kB").parse::<u64>().unwrap() / 1024
}

/// Changes one bit of a stored object.
pub(super) fn flip(path: &Path) {
    let mut bytes = fs::read(path).unwrap();
    bytes[300] ^= 1;
    fs::write(path, bytes).unwrap();
}

/// A small file system over a directory.
pub(super) struct Tiny(pub(super) String);

impl Tiny {
    pub(super) fn mount(folder: &Path, size: &str) -> Self {
        let folder = folder.display().to_string();
        run("mount", &["-t", "tmpfs", "-o", &format!("size={size}"), "tmpfs", &folder]).unwrap();
        Self(folder)
    }
}

impl Drop for Tiny {
    fn drop(&mut self) {
        run("umount", &["--lazy", &self.0]).unwrap();
    }
}

/// A process that takes assignments.
pub(super) struct Agent {
    pub(super) process: Process,
    client: reqwest::Client,
    args: Vec<String>,
    folder: Folder,
}

impl Agent {
    /// Each of `paths` is a flag, whose value is the file or directory of that name.
    fn start(lab: &Lab, words: &[&str], paths: &[&str]) -> Self {
        let (folder, [high, low]) = (Folder::new().unwrap(), free_port().unwrap().port().to_be_bytes());
        let (ip, path) = (Ipv4Addr::new(127, 78, high, low), |name: &str| folder.path().join(name));
        ["spool-dir", "tmp-dir", "volume"].iter().for_each(|name| fs::create_dir(path(name)).unwrap());
        lab.authority.mount(&path("manager-tls"), TLS_NAME, 2090);
        wrap_mysqld(lab.series, &path("mysqld"));
        let mut args: Vec<_> = words.iter().map(|word| (*word).to_owned()).collect();
        args.extend(paths.iter().chain(&["manager-tls"]).map(|name| format!("--{name}={}", path(name).display())));
        args.push(format!("--control-address={}", SocketAddr::from((ip, CONTROL_PORT))));
        let process = Process::start(&program(), &args, &path("log")).unwrap();
        Self { process, client: lab.authority.client(Some(&lab.authority), ip), args, folder }
    }

    /// Sends the lab's assignment, and returns the report if the process responds.
    pub(super) async fn assign<T: DeserializeOwned>(&self, lab: &Lab) -> Option<T> {
        let request = self.client.post(Pod::url(ASSIGN)).body(serde_json::to_vec(&lab.assignment).unwrap());
        Some(serde_json::from_str(&request.send().await.ok()?.text().await.ok()?).unwrap())
    }

    /// Waits until a Job's step contains `part`.
    pub(super) async fn reaches(&self, lab: &Lab, part: &str) {
        until(part, async || self.assign::<String>(lab).await.filter(|step| step.contains(part))).await;
    }

    /// Waits for the end of a Job, whose exit code must match its result.
    pub(super) async fn result(&mut self, lab: &Lab) -> BackupResult {
        let ended = async || {
            self.assign::<String>(lab).await;
            (!self.process.is_running()).then_some(())
        };
        until("the end of the Job", ended).await;
        let result: BackupResult =
            serde_json::from_slice(&fs::read(self.folder.path().join("result-file")).unwrap()).unwrap();
        assert_eq!(self.process.exit_code(), Some(result.backup.is_err().into()));
        result
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        let log = fs::read_to_string(self.folder.path().join("log")).unwrap_or_default();
        if std::thread::panicking() {
            println!("--- log of {}\n{log}", self.args[..2].join(" "));
        } else {
            assert!(!log.contains(IDENTITY) && !log.contains(&format!("{KEY}\"")), "a key is in the log");
        }
    }
}

pub(super) struct Archiver(pub(super) Agent);

impl Archiver {
    pub(super) async fn wait(
        &self,
        lab: &Lab,
        what: &str,
        condition: impl Fn(&ArchiveReport) -> bool,
    ) -> ArchiveReport {
        until(what, async || self.0.assign(lab).await.filter(&condition)).await
    }

    /// Waits for a summary of the current revision that meets `condition`.
    pub(super) async fn reports(&self, lab: &Lab, what: &str, condition: impl Fn(&Summary) -> bool) -> Summary {
        let fits = |summary: &Summary| summary.revision == lab.assignment.revision && condition(summary);
        self.wait(lab, what, |report| report.summary.as_ref().is_some_and(fits)).await.summary.unwrap()
    }

    /// Waits until everything that is confirmed now is archived.
    pub(super) async fn catches_up(&self, lab: &Lab) -> ArchiveReport {
        let now = Some(Timestamp::now());
        self.wait(lab, "the archive", |report| report.until >= now).await
    }

    /// Kills the process, and starts it again.
    pub(super) fn restart(&mut self) {
        self.0.process.kill().unwrap();
        self.0.process = Process::start(&program(), &self.0.args, &self.0.folder.path().join("log")).unwrap();
    }

    /// Runs `baton repository` as in the archiver's pod.
    pub(super) fn command(&self, words: &[&str]) -> std::io::Result<String> {
        let file = format!("--repository-file={}", self.0.folder.path().join("repository-file").display());
        run(&program(), &[&["repository"], words, &[&file]].concat())
    }
}
