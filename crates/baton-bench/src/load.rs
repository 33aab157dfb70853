//! Puts a cluster under a saturating load, or gives its replicas a backlog.

use std::time::Duration;

use anyhow::Context;
use baton_testing::{
    process::{Process, run},
    servers::{Account, Server},
    topology::Topology,
};
use mysql_async::prelude::Queryable;

use super::{manager::log, scenario::Load};

/// Number of transactions in each replica's backlog.
const BACKLOG: u32 = 12_000;
/// Time for which sysbench runs before the fault.
const SATURATED: Duration = Duration::from_secs(5);

/// Prepares the load, before the cluster is monitored.
pub(crate) async fn prepare(load: Load, topology: &Topology) -> anyhow::Result<()> {
    let (primary, replicas) = topology.servers.split_first().context("no servers")?;
    match load {
        Load::Light => return Ok(()),
        Load::Saturating => {
            drop(run("sysbench", &sysbench(primary, "prepare").iter().map(String::as_str).collect::<Vec<_>>())?)
        }
        Load::Backlog => drop(primary.query("CREATE TABLE app.backlog (id INT PRIMARY KEY, text CHAR(100))").await?),
    }
    for replica in replicas {
        topology.caught_up(replica, primary).await?;
    }
    Ok(())
}

/// Starts the load, and returns when the primary is to fail.
pub(crate) async fn start(load: Load, topology: &Topology) -> anyhow::Result<Option<Process>> {
    let (primary, replicas) = topology.servers.split_first().context("no servers")?;
    match load {
        Load::Light => Ok(None),
        Load::Saturating => {
            let mut process = Process::start("sysbench", &sysbench(primary, "run"), &log("sysbench")?)?;
            tokio::time::sleep(SATURATED).await;
            anyhow::ensure!(process.is_running(), "sysbench has exited; see target/bench/sysbench.log");
            Ok(Some(process))
        }
        Load::Backlog => build_backlog(primary, replicas).await.map(|()| None),
    }
}

fn sysbench(primary: &Server, command: &str) -> Vec<String> {
    let (host, port) = (primary.addr().host(), primary.addr().port());
    let text = format!(
        "oltp_write_only --mysql-host={host} --mysql-port={port} --mysql-user=app --mysql-password=app --mysql-db=app \
         --table-size=20000 --threads=16 --time=60 {command}"
    );
    text.split(' ').map(str::to_owned).collect()
}

/// Commits from one connection while the appliers are stopped. The primary does not flush meanwhile, which saves time.
async fn build_backlog(primary: &Server, replicas: &[Server]) -> anyhow::Result<()> {
    for replica in replicas {
        replica.query("STOP REPLICA SQL_THREAD").await?;
    }
    primary.query("SET GLOBAL sync_binlog = 0, GLOBAL innodb_flush_log_at_trx_commit = 2").await?;
    let mut client = primary.connect(Account::App).await?;
    for id in 0..BACKLOG {
        client.query_drop(format!("INSERT INTO app.backlog VALUES ({id}, REPEAT('x', 100))")).await?;
    }
    for replica in replicas {
        replica.query("START REPLICA SQL_THREAD").await?;
    }
    Ok(())
}
