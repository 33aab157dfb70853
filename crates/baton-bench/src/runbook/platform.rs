//! The systems that manifests/examples/runbook.yaml calls: the platform database, a DNS server and two web services.

use std::fs;

use anyhow::Context;
use axum::{Router, routing::post};
use baton_testing::{
    kubernetes::Kubernetes,
    name_server::{KEY, NameServer},
    process::run,
    series::Series,
    servers::Server,
    topology::{Options, Place, Topology, eventually, free_port},
};
use jiff::Timestamp;
use serde_json::{Value, json};
use tokio::{net::TcpListener, sync::watch};

use super::Cluster;
use crate::failover::DEADLINE;

/// Address of the local Kubernetes' node, at which pods reach this process.
pub(super) const NODE: &str = "198.18.0.1";

pub(super) struct Platform {
    database: Topology,
    dns: NameServer,
    url: String,
    monitoring_called_at: watch::Receiver<Option<Timestamp>>,
}

/// Starts servers that pods can reach.
pub(super) async fn start_servers(options: &Options) -> anyhow::Result<Topology> {
    let mut topology = Topology::start(&Options { place: Place::Network, ..options.clone() }).await?;
    let gateway = topology.add_host()?.1.to_string();
    for host in topology.servers.iter().filter_map(Server::host) {
        run("nsenter", &[&format!("--net={}", host.namespace()), "ip", "route", "add", "default", "via", &gateway])?;
    }
    Ok(topology)
}

impl Platform {
    pub(super) async fn start(kubernetes: &Kubernetes) -> anyhow::Result<Self> {
        let (called, monitoring_called_at) = watch::channel(None);
        let monitoring = move || async move { called.send_modify(|at| *at = Some(Timestamp::now())) };
        let router = Router::new().route("/primary", post(monitoring)).route("/chat", post("ok"));
        let listener = TcpListener::bind((NODE, 0)).await?;
        let url = format!("http://{}", listener.local_addr()?);
        tokio::spawn(async move { axum::serve(listener, router).await });
        let database = start_servers(&Options::new(Series::Mysql80, 0)).await?;
        let platform =
            Self { database, dns: NameServer::start_at(NODE, free_port()?.port()).await?, url, monitoring_called_at };
        platform
            .execute(&fs::read_to_string("manifests/examples/runbook.sql")?.replace("TABLE ", "TABLE app."))
            .await?;
        platform.apply_secrets(kubernetes).await?;
        Ok(platform)
    }

    fn server(&self) -> anyhow::Result<&Server> {
        self.database.servers.first().context("no platform database")
    }

    async fn execute(&self, statements: &str) -> anyhow::Result<()> {
        for statement in statements.trim().split_terminator(';') {
            self.server()?.query(statement).await?;
        }
        Ok(())
    }

    async fn apply_secrets(&self, kubernetes: &Kubernetes) -> anyhow::Result<()> {
        let (host, [name, algorithm, secret]) = (self.server()?.addr().host(), KEY);
        for (name, data) in [
            (
                "platform",
                json!({"host": host, "port": "3306", "username": "app", "password": "app", "database": "app"}),
            ),
            ("tsig", json!({"name": name, "algorithm": algorithm, "secret": secret})),
            ("chat", json!({"url": format!("{}/chat", self.url)})),
        ] {
            let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": data});
            kubernetes.apply("Secret", secret).await?;
        }
        Ok(kubernetes.apply_credentials("topology").await?)
    }

    /// Makes `clusters` the whole inventory.
    pub(super) async fn list(&self, clusters: &[Cluster]) -> anyhow::Result<()> {
        let mut statements =
            Vec::from(["clusters", "servers", "domains", "jobs"].map(|it| format!("DELETE FROM app.{it}")));
        for Cluster { name, topology, .. } in clusters {
            statements.push(format!("INSERT INTO app.clusters VALUES ('{name}', 'Retail', TRUE, NULL)"));
            statements.push(format!("INSERT INTO app.domains VALUES ('{name}', '{name}.db.example')"));
            for server in topology.addresses() {
                statements.push(format!("INSERT INTO app.servers VALUES ('{name}', '{}', 3306)", server.host()));
            }
        }
        // A running fleet must not read a partial inventory.
        self.server()?.query(&format!("BEGIN; {}; COMMIT", statements.join("; "))).await?;
        Ok(())
    }

    /// Returns the example's fleet with the addresses of this platform.
    pub(super) fn fleet(&self) -> anyhow::Result<Value> {
        let text = fs::read_to_string("manifests/examples/runbook.yaml")?;
        Ok(serde_saphyr::from_str(
            &text.replace("192.0.2.53:53", self.dns.addr()).replace("http://monitoring.example", &self.url),
        )?)
    }

    /// Returns orchestrator's settings for the same hooks as scripts. As with Baton, only the pre-check is waited for.
    pub(super) fn scripts(&self) -> anyhow::Result<Value> {
        let (root, host) = (run("dev/images/mysql-rootfs.sh", &[])?.trim().to_owned(), self.server()?.addr().host());
        let loader = format!("{root}/lib64/ld-linux-x86-64.so.2 --library-path {root}/usr/lib/x86_64-linux-gnu");
        let sql = |text: &str| {
            format!("MYSQL_PWD=app {loader} {root}/usr/bin/mysql --no-defaults -h{host} -uapp -N app -e \"{text}\"")
        };
        let post = |path: &str| format!("curl -sf -d {{failureCluster}} {}/{path}", self.url);
        let lock = sql("SELECT locked_by FROM clusters JOIN servers USING (name) WHERE host = '{failedHost}'");
        Ok(json!({
            "PreFailoverProcesses": [format!("test $({lock}) = NULL"), post("chat") + " &"],
            "PostMasterFailoverProcesses": [post("primary")],
            "PostFailoverProcesses": [sql("REPLACE INTO jobs (id, phase) VALUES ('{failedHost}', 'Succeeded')"), post("chat")],
        }))
    }

    /// Waits until the hooks have recorded `count` successful failovers.
    pub(super) async fn await_job_rows(&self, count: usize) -> anyhow::Result<()> {
        let server = self.server()?;
        let recorded =
            async || Ok(server.query("SELECT 1 FROM app.jobs WHERE phase = 'Succeeded'").await?.len() >= count);
        Ok(eventually("each failover has its job row", DEADLINE, recorded).await?)
    }

    pub(super) fn monitoring_called_at(&self) -> Option<Timestamp> {
        *self.monitoring_called_at.borrow()
    }
}
