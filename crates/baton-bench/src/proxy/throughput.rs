//! Measures throughput through each proxy, and the memory of idle connections.

use std::{fs, time::Duration};

use anyhow::Context;
use baton_core::model::id::ServerAddr;
use baton_testing::{
    folder::Folder,
    kubernetes::Kubernetes,
    process::{Signal, run},
    servers::{self, Account},
    statistics::Sample,
    topology::eventually,
};
use futures::{StreamExt, TryStreamExt, stream};
use mysql_async::{Conn, OptsBuilder, SslOpts, prelude::Queryable};
use serde_json::json;
use tokio::time::Instant;

use super::{Proxied, peers::Peer};
use crate::{failover::DEADLINE, table::Table, usage};

const IDLE_CONNECTIONS: u32 = 5000;
/// A result of 1 GB, in 100,000 rows.
const LARGE: &str = "SELECT REPEAT(LEFT(c, 100), 100) FROM app.sbtest1";
const LARGE_MB: f64 = 1000.0;

pub(super) async fn measure(
    proxied: &mut Proxied,
    folder: &Folder,
    runs: u32,
    table: &mut Table,
) -> anyhow::Result<()> {
    let hosts = [proxied.topology.add_host()?.0, proxied.topology.add_host()?.0];
    let server = proxied.topology.servers.first().context("no server")?.addr();
    let own = proxied.pods.addresses().into_iter().next().context("no proxy")?;
    let (haproxy, router) = (Peer::haproxy(&hosts[0], server).await?, Peer::router(&hosts[1], server, folder).await?);
    sysbench(folder, &own, true, "oltp_read_write prepare")?;
    for (workload, unit) in [("oltp_point_select", "/s"), ("oltp_read_write", "/s"), ("a result of 1 GB", " MB/s")] {
        for (tls, peer) in [(false, &haproxy), (true, &router)] {
            let mut rates = [Vec::new(), Vec::new()];
            // The two take turns, so that they meet the same machine.
            for (address, index) in (0..runs).flat_map(|_| [(&own, 0), (&peer.address, 1)]) {
                let once = || sysbench(folder, address, tls, &format!("{workload} run"));
                rates[index].push(match unit {
                    // sysbench sometimes gets a malformed packet from MySQL Router at login.
                    "/s" if index == 1 => transactions_per_second(&once().or_else(|_| once()).or_else(|_| once())?)?,
                    "/s" => transactions_per_second(&once()?)?,
                    _ => read_large_result(address, tls).await?,
                });
            }
            eprintln!("{workload}, TLS {tls}: {rates:.0?}");
            let [own, other] = rates.map(|rates| Sample::of(rates).map_or(0.0, |sample| sample.median));
            let (own, other) = (format!("{own:.0}{unit} ({:.0} %)", 100.0 * own / other), format!("{other:.0}{unit}"));
            let cells = if tls { [own, String::new(), other] } else { [own, other, String::new()] };
            table.add_proxy_row(&format!("{workload}{}", if tls { ", TLS" } else { "" }), &cells);
        }
    }
    for tls in [false, true] {
        let label = format!("{IDLE_CONNECTIONS} idle connections{}", if tls { ", TLS" } else { "" });
        let each = format!("{:.1} KiB each", idle_kib(proxied, &own, tls).await?);
        table.add_proxy_row(&label, &[each, String::new(), String::new()]);
    }
    Ok(())
}

/// Creates the Secret `certificate`, and returns a folder with the same certificate. sysbench verifies every server with it.
pub(super) async fn certificate(kubernetes: &Kubernetes) -> anyhow::Result<Folder> {
    let (folder, key) = (Folder::new()?, rcgen::generate_simple_self_signed(["client".to_owned()])?);
    for (name, text) in
        [("cacert", key.cert.pem()), ("client-cert", key.cert.pem()), ("client-key", key.signing_key.serialize_pem())]
    {
        fs::write(folder.path().join(format!("{name}.pem")), text)?;
    }
    let data = json!({ "tls.crt": key.cert.pem(), "tls.key": key.signing_key.serialize_pem() });
    let secret =
        json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "certificate" }, "stringData": data });
    kubernetes.apply("Secret", secret).await?;
    Ok(folder)
}

fn sysbench(folder: &Folder, address: &ServerAddr, tls: bool, command: &str) -> anyhow::Result<String> {
    let line = format!(
        "--chdir={} sysbench --mysql-host={} --mysql-user=app --mysql-password=app --mysql-db=app --mysql-ssl={} \
         --table-size=100000 --rand-type=uniform --threads=16 --time=8 {command}",
        folder.path().display(),
        address.host(),
        if tls { "on" } else { "off" },
    );
    Ok(run("env", &Vec::from_iter(line.split(' ')))?)
}

fn transactions_per_second(output: &str) -> anyhow::Result<f64> {
    let rate =
        output.lines().find_map(|line| line.trim().strip_prefix("transactions:")?.split_once('(')?.1.split(' ').next());
    Ok(rate.with_context(|| format!("sysbench printed no rate: {output}"))?.parse()?)
}

fn options(address: &ServerAddr, tls: bool) -> OptsBuilder {
    let ssl = SslOpts::default().with_danger_accept_invalid_certs(true).with_danger_skip_domain_validation(true);
    servers::options(address, Account::App).ssl_opts(tls.then_some(ssl))
}

async fn read_large_result(address: &ServerAddr, tls: bool) -> anyhow::Result<f64> {
    let (mut conn, began) = (Conn::new(options(address, tls)).await?, Instant::now());
    conn.query_drop(LARGE).await?;
    let rate = LARGE_MB / began.elapsed().as_secs_f64();
    Ok(conn.disconnect().await.map(|()| rate)?)
}

/// Returns by how much each connection enlarges a proxy that has just started. Each has run a query.
async fn idle_kib(proxied: &Proxied, address: &ServerAddr, tls: bool) -> anyhow::Result<f64> {
    let (earlier, options) = (proxied.pods.pid(0), options(address, tls));
    proxied.pods.signal(0, Signal::Kill)?;
    let is_back = async || Ok(proxied.pods.pid(0) != earlier && Conn::new(options.clone()).await.is_ok());
    eventually("the proxy has restarted", DEADLINE, is_back).await?;
    let pid = proxied.pods.pid(0).context("no proxy")?;
    let before = usage::measure(pid, Duration::from_secs(1)).await?;
    let open = async |_| {
        let mut conn = Conn::new(options.clone()).await?;
        conn.query_drop("SELECT * FROM app.sbtest1 LIMIT 100").await.map(|()| conn)
    };
    let _connections: Vec<Conn> = stream::iter(0..IDLE_CONNECTIONS).map(open).buffered(8).try_collect().await?;
    let after = usage::measure(pid, Duration::from_secs(2)).await?;
    Ok((after.memory_kib - before.memory_kib) / f64::from(IDLE_CONNECTIONS))
}
