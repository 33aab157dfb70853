//! A cluster named `shop` with its operator. Servers are addressed by index; server 0 starts as the primary.

use std::{
    sync::atomic::{AtomicU32, Ordering},
    time::Duration,
};

use baton::testing::{
    folder::Folder,
    process::Process,
    series::Series,
    servers::{Account, Server},
    topology::{Options, Topology, channel, free_port},
    wait::{ensure, equal},
};
use mysql_async::{Conn, Row, prelude::Queryable};
use serde_json::{Value, json};
use tokio::sync::RwLockReadGuard;

use crate::fixture::{API_SERVER, Fixture, condition};

pub struct Site {
    pub fixture: Fixture,
    pub topology: Topology,
    /// Number of servers that the spec lists. Later ones are outside the cluster.
    pub members: usize,
    options: Options,
    next_row: AtomicU32,
    readers: Vec<Process>,
    folder: Folder,
    _shared: RwLockReadGuard<'static, ()>,
}

/// Options for a primary with two asynchronous replicas.
pub fn three(series: Series, more: &[&str]) -> Options {
    let more = more.iter().map(|option| (*option).to_owned()).collect();
    Options { durable: false, more, heartbeat_ms: Some(500), connect_retry_s: Some(1), ..Options::new(series, 2) }
}

/// Options for a primary with two replicas and lossless semi-sync.
pub fn semi_sync(series: Series, more: &[&str]) -> Options {
    Options { semi_sync_acks: Some(1), ..three(series, more) }
}

pub fn column(row: &Row, name: &str) -> String {
    row.get::<Option<String>, _>(name).unwrap_or_else(|| panic!("no column {name}")).unwrap_or_default()
}

fn mentions(text: &Value, parts: &[&str]) -> bool {
    let text = text.to_string();
    parts.iter().all(|part| text.contains(part))
}

#[track_caller]
pub fn assert_mentions(text: &Value, parts: &[&str]) {
    assert!(mentions(text, parts), "expected {parts:?} in {text}");
}

impl Site {
    /// Starts the servers with a table `app.t`, and an operator that does not watch them yet.
    pub async fn start(name: &str, options: Options) -> Self {
        let shared = API_SERVER.read().await;
        let (topology, fixture) = tokio::join!(Topology::start(&options), Fixture::new(name));
        let topology = topology.unwrap();
        let site = Self {
            fixture,
            members: topology.servers.len(),
            topology,
            options,
            next_row: AtomicU32::new(1),
            readers: Vec::new(),
            folder: Folder::new().unwrap(),
            _shared: shared,
        };
        site.sql(0, "USE app; CREATE TABLE t (id INT PRIMARY KEY)").await;
        site.replicated(0, &(1..site.members).collect::<Vec<_>>()).await;
        site
    }

    /// Starts a writable server without a replication source, and returns its index.
    pub async fn add(&mut self, series: Series, more: &[&str]) -> usize {
        let index = self.topology.servers.len();
        let id = u32::try_from(index).unwrap() + 1;
        let mut server = Server::prepare(series, id, free_port().unwrap(), self.folder.path(), None).unwrap();
        server.add_options(more.iter().map(|option| (*option).to_owned()));
        server.restart().await.unwrap();
        self.topology.servers.push(server);
        index
    }

    /// Starts a `mysqlbinlog` that streams from `source`, as a change data capture tool would.
    pub fn add_reader(&mut self, source: usize) {
        let (server, id) = (self.server(source), 100 + self.readers.len());
        let args = format!(
            "--read-from-remote-server --stop-never --connection-server-id={id} --get-server-public-key \
             --host=127.0.0.1 --port={} --user=repl --password=repl bin.000001",
            server.addr().port()
        );
        let args: Vec<_> = args.split(' ').map(str::to_owned).collect();
        let program = server.series().binlog_reader().unwrap();
        let log = self.folder.path().join(format!("reader-{id}"));
        self.readers.push(Process::start(&program.to_string_lossy(), &args, &log).unwrap());
    }

    pub fn server(&self, index: usize) -> &Server {
        &self.topology.servers[index]
    }

    pub fn addr(&self, index: usize) -> String {
        self.server(index).addr().to_string()
    }

    /// Runs statements, written for the newest MySQL, in one session that stays open.
    pub async fn session(&self, index: usize, statements: &str) -> Conn {
        let server = self.server(index);
        let mut session = server.connect(Account::Baton).await.unwrap();
        for statement in statements.split("; ") {
            let statement = server.series().words(statement);
            let result = tokio::time::timeout(Duration::from_secs(120), session.query_drop(&statement)).await;
            assert!(
                matches!(result, Ok(Ok(()))),
                "server {index}: {statement}: {result:?}\n{}",
                self.fixture.log_tail()
            );
        }
        session
    }

    pub async fn sql(&self, index: usize, statements: &str) {
        drop(self.session(index, statements).await.disconnect().await);
    }

    /// Runs statements on one replica without writing them to the binary log.
    pub async fn locally(&self, index: usize, statements: &str) {
        if self.server(index).series().version().has_super_read_only() {
            let text =
                format!("SET GLOBAL super_read_only=0; SET sql_log_bin=0; {statements}; SET GLOBAL super_read_only=1");
            self.sql(index, &text).await;
        } else {
            self.sql(index, &format!("SET sql_log_bin=0; {statements}")).await;
        }
    }

    pub async fn value(&self, index: usize, query: &str) -> String {
        self.server(index).value(&self.server(index).series().words(query)).await.unwrap()
    }

    /// Changes options of a replica's default channel.
    pub async fn change(&self, index: usize, options: &str) {
        self.sql(index, &format!("STOP REPLICA; CHANGE REPLICATION SOURCE TO {options}; START REPLICA")).await;
    }

    /// Creates and starts a channel. `suffix` is empty or a `FOR CHANNEL` clause.
    pub async fn follow(&self, index: usize, source: usize, suffix: &str) {
        let options = Options { series: self.server(index).series(), ..self.options.clone() };
        for statement in channel(&options, self.server(source).addr()) {
            self.sql(index, &format!("{statement} {suffix}")).await;
        }
    }

    pub async fn channels(&self, index: usize) -> Vec<Row> {
        let series = self.server(index).series();
        let show = if series == Series::MariaDb1011 { "SHOW ALL SLAVES STATUS" } else { "SHOW REPLICA STATUS" };
        self.server(index).query(&series.words(show)).await.unwrap()
    }

    /// Returns a replica status column of the server's channel to `source`, or `None` if there is no such channel.
    pub async fn channel(&self, index: usize, source: usize, name: &str) -> Option<String> {
        let (series, port) = (self.server(index).series(), self.server(source).addr().port().to_string());
        let rows = self.channels(index).await;
        let row = rows.iter().find(|row| column(row, &series.words("Source_Port")) == port)?;
        Some(column(row, &series.words(name)))
    }

    pub async fn follows(&self, index: usize, source: usize) -> bool {
        let runs = async |thread| self.channel(index, source, thread).await.as_deref() == Some("Yes");
        runs("Replica_IO_Running").await && runs("Replica_SQL_Running").await
    }

    /// Returns the source port and the last receiver and applier errors of each channel.
    pub async fn errors(&self, index: usize) -> Vec<[String; 3]> {
        let names =
            ["Source_Port", "Last_IO_Error", "Last_SQL_Error"].map(|name| self.server(index).series().words(name));
        self.channels(index).await.iter().map(|row| names.each_ref().map(|name| column(row, name))).collect()
    }

    pub async fn write(&self, index: usize, rows: u32) {
        let insert = |_| format!("INSERT INTO t VALUES ({})", self.next_row.fetch_add(1, Ordering::Relaxed));
        self.sql(
            index,
            &format!("USE app; SET autocommit=1; {}", (0..rows).map(insert).collect::<Vec<_>>().join("; ")),
        )
        .await;
    }

    pub async fn rows(&self, index: usize) -> u32 {
        self.server(index).value("SELECT COUNT(*) FROM app.t").await.map_or(0, |count| count.parse().unwrap())
    }

    /// Writes a row on `source` and waits until `replicas` replicate from it and have all its rows.
    pub async fn replicated(&self, source: usize, replicas: &[usize]) {
        self.write(source, 1).await;
        let rows = self.rows(source).await;
        for replica in replicas.iter().copied() {
            let has_all_rows = async || {
                ensure(self.follows(replica, source).await, format!("{:?}", self.errors(replica).await))?;
                equal(&self.rows(replica).await, &rows)
            };
            self.fixture.until(&format!("server {replica} replicates from server {source}"), has_all_rows).await;
        }
    }

    /// Applies the `MysqlCluster`; `spec` is added to its servers and credentials.
    pub async fn watch(&self, spec: Value) {
        let members = &self.topology.addresses()[..self.members];
        self.fixture.kubernetes.apply_cluster("shop", members, "accounts", &spec).await.unwrap();
    }

    /// Applies the `MysqlCluster` and waits for `FailoverReady`.
    pub async fn ready(&self, spec: Value) {
        self.watch(spec).await;
        self.failover_ready("True", "Ready").await;
        // Wait for `baton.epoch` to replicate. A primary that dies while creating that table is left with an errant
        // transaction.
        let exists = "SELECT COUNT(*) FROM information_schema.TABLES WHERE TABLE_SCHEMA='baton' AND TABLE_NAME='epoch'";
        if self.gets_epoch_table().await {
            self.fixture.until("baton.epoch exists", async || self.value(self.members - 1, exists).await == "1").await;
        }
    }

    /// Checks whether the replicas get `baton.epoch` before a failover. Baton does not create it on a primary with a source.
    async fn gets_epoch_table(&self) -> bool {
        let status = self.status().await;
        let primary = self.topology.servers.iter().find(|it| status["primary"] == it.addr().to_string()).unwrap();
        let sources = primary.query(&primary.series().words("SHOW REPLICA STATUS")).await.unwrap();
        let is_filtered = self.options.more.iter().any(|option| option.starts_with("--binlog-do-db"));
        self.options.series.version().has_super_read_only() && sources.is_empty() && !is_filtered
    }

    /// Waits for this status and reason of `FailoverReady`, and returns its message.
    pub async fn failover_ready(&self, status: &str, reason: &str) -> Value {
        self.fixture.condition("shop", "FailoverReady", status, reason).await["message"].clone()
    }

    /// Waits until `FailoverReady` is false for `reason`, and its message has all `parts`. The message can change while
    /// the reason stays the same.
    pub async fn not_ready(&self, reason: &str, parts: &[&str]) {
        let explains = async || {
            let found = condition(&self.fixture.cluster("shop").await, "FailoverReady").unwrap_or_default();
            let has_reason = found["status"] == "False" && found["reason"] == reason;
            ensure(has_reason && mentions(&found["message"], parts), found.to_string())
        };
        self.fixture.until(&format!("{reason} with {parts:?}"), explains).await;
    }

    /// Returns a spec in which one server is the preferred candidate.
    pub fn preferring(&self, preferred: usize) -> Value {
        let server = |index| {
            let promotion = if index == preferred { "Prefer" } else { "Neutral" };
            json!({ "host": "127.0.0.1", "port": self.server(index).addr().port(), "promotion": promotion })
        };
        json!({ "servers": (0..self.members).map(server).collect::<Vec<_>>() })
    }

    pub async fn set_secret(&self, data: Value) {
        let secret =
            json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "accounts" }, "stringData": data });
        self.fixture.kubernetes.apply("Secret", secret).await.unwrap();
    }

    pub async fn status(&self) -> Value {
        self.fixture.cluster("shop").await.data["status"].clone()
    }

    pub async fn condition(&self, kind: &str) -> Value {
        condition(&self.fixture.cluster("shop").await, kind).unwrap()
    }

    /// Returns whether the message of the `Ready` condition mentions all `parts`.
    pub async fn ready_mentions(&self, parts: &[&str]) -> bool {
        mentions(&self.condition("Ready").await["message"], parts)
    }

    /// Waits for an analysis with this code, and returns it.
    pub async fn analysis(&self, code: &str) -> Value {
        let find = async || {
            let status = self.status().await;
            status["analyses"].as_array().and_then(|all| all.iter().find(|it| it["code"] == code).cloned())
        };
        self.fixture.until(&format!("reporting {code}"), find).await
    }

    /// Waits for an analysis with this code that mentions all `parts`.
    pub async fn reports(&self, code: &str, parts: &[&str]) {
        let found = async || {
            let status = self.status().await;
            status["analyses"].as_array().into_iter().flatten().any(|it| it["code"] == code && mentions(it, parts))
        };
        self.fixture.until(&format!("reporting {code} with {parts:?}"), found).await;
    }

    /// Returns the output of `kubectl baton doctor`.
    pub fn doctor(&self) -> Value {
        let args = ["kubectl", "doctor", "shop", "-n", self.fixture.namespace()];
        let output = std::process::Command::new(env!("CARGO_BIN_EXE_baton")).args(args).output().unwrap();
        json!(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()))
    }

    fn switchover_name(&self) -> String {
        format!("switchover-{}", self.next_row.fetch_add(1, Ordering::Relaxed))
    }

    /// Requests a switchover that may be refused, and returns its final status.
    pub async fn try_switchover(&self, to: usize) -> Value {
        let name = self.switchover_name();
        self.fixture.ask("MysqlSwitchover", &name, json!({ "clusterName": "shop", "to": self.addr(to) })).await
    }

    pub async fn switch_over(&self, to: usize) {
        self.fixture.switch_over(&self.switchover_name(), json!({ "clusterName": "shop", "to": self.addr(to) })).await;
        self.fixture.until("showing the new primary", async || self.status().await["primary"] == self.addr(to)).await;
    }

    pub fn kill(&mut self, index: usize) {
        self.topology.servers[index].crash().unwrap();
    }

    /// Waits until the failover of `old` is in this phase, and returns its status.
    pub async fn failover(&self, old: usize, phase: &str) -> Value {
        let find = async || {
            let records = self.fixture.kubernetes.list("MysqlFailover").await.unwrap();
            let mut all = records.into_iter().map(|record| record.data["status"].clone());
            all.find(|it| it["oldPrimary"] == self.addr(old) && it["switchover"].is_null() && it["phase"] == phase)
        };
        self.fixture.until(&format!("a failover in phase {phase}"), find).await
    }

    /// Kills the primary and returns the index of its successor.
    pub async fn fail_over(&mut self, old: usize) -> usize {
        self.kill(old);
        self.successor(old).await
    }

    /// Waits for the failover of `old` to succeed, and returns the index of the new primary.
    pub async fn successor(&self, old: usize) -> usize {
        let status = self.failover(old, "Succeeded").await;
        self.fixture
            .until("showing the new primary", async || self.status().await["primary"] == status["newPrimary"])
            .await;
        (0..self.members).find(|index| status["newPrimary"] == self.addr(*index)).unwrap()
    }
}
