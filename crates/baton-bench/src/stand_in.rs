//! Stand-ins for idle MySQL servers. They speak the MySQL protocol without TLS, and accept every login.
//!
//! A stand-in executes no SQL. The first time that a statement arrives, it is passed to a real server with the same
//! role. That response is then repeated for all clusters, with the addresses and UUIDs of each.

mod protocol;

use std::{
    collections::HashMap,
    net::IpAddr,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use anyhow::Context;
use baton_core::model::id::ServerAddr;
use baton_testing::servers::{Account, options};
use mysql_async::{Conn, Row, prelude::Queryable};
use tokio::{
    io::{AsyncWriteExt, BufReader},
    net::{TcpSocket, TcpStream},
    sync::Mutex,
};

use self::protocol::Response;

/// The start of the real servers' addresses.
const REAL_NETWORK: &str = "127.0.0.";
/// Placeholders in a cached response. Each is as long as the text that replaces it.
const NETWORK_MARK: &str = "@NETWORK@@@@";
const UUID_MARK: &str = "@ID@";

#[derive(Debug, clap::Args)]
pub(crate) struct Args {
    port: u16,
    real_port: u16,
}

/// Returns the start of the addresses of a cluster. Its servers end in 1 to 4.
pub(crate) fn network(cluster: u16) -> String {
    format!("127.{}.{}.", 100 + cluster / 100, 100 + cluster % 100)
}

/// A response, with the positions of its placeholders.
#[derive(Debug)]
struct Cached {
    bytes: Vec<u8>,
    marks: [Vec<usize>; 2],
    pause: Duration,
    is_poll: bool,
}

/// Responses by statement.
type Responses = HashMap<Vec<u8>, Arc<Cached>>;

#[derive(Debug)]
struct StandIns {
    args: Args,
    uuids: Vec<String>,
    /// Responses by the last byte of the server's address.
    cache: Mutex<HashMap<u8, Responses>>,
    polls: AtomicU64,
}

/// Serves all clusters on one port, and prints the number of status queries once per second.
pub(crate) async fn serve(args: Args) -> anyhow::Result<()> {
    let mut uuids = Vec::new();
    for index in 1..=4 {
        uuids.extend(connect(index, args.real_port).await?.query_first::<String, _>("SELECT @@server_uuid").await?);
    }
    let socket = TcpSocket::new_v4()?;
    socket.set_reuseaddr(true)?;
    socket.bind(([0, 0, 0, 0], args.port).into())?;
    let listener = socket.listen(4096)?;
    let stand_ins = Arc::new(StandIns { args, uuids, cache: Mutex::default(), polls: AtomicU64::new(0) });
    let mut report = tokio::time::interval(Duration::from_secs(1));
    loop {
        tokio::select! {
            accepted = listener.accept() => drop(tokio::spawn(Arc::clone(&stand_ins).session(accepted?.0))),
            _ = report.tick() => println!("{}", stand_ins.polls.load(Ordering::Relaxed)),
        }
    }
}

async fn connect(index: u8, port: u16) -> anyhow::Result<Conn> {
    Ok(Conn::new(options(&ServerAddr::new(&format!("{REAL_NETWORK}{index}"), port)?, Account::Baton)).await?)
}

impl StandIns {
    /// Serves one connection until the client closes it.
    async fn session(self: Arc<Self>, stream: TcpStream) -> anyhow::Result<()> {
        let IpAddr::V4(ip) = stream.local_addr()?.ip() else { anyhow::bail!("not an IPv4 address") };
        let [_, high, low, index] = ip.octets();
        let texts = [format!("127.{high}.{low}."), format!("{high:02x}{low:02x}")];
        stream.set_nodelay(true)?;
        let mut stream = BufReader::with_capacity(2048, stream);
        protocol::accept_login(&mut stream).await?;
        while let Some(statement) = protocol::next_query(&mut stream).await? {
            let cached = self.response(index, statement).await.inspect_err(|error| eprintln!("{error:#}"))?;
            if !cached.pause.is_zero() {
                tokio::time::sleep(cached.pause).await;
            }
            let mut bytes = cached.bytes.clone();
            for (positions, text) in cached.marks.iter().zip(&texts) {
                for at in positions {
                    bytes.get_mut(*at..at + text.len()).context("bad position")?.copy_from_slice(text.as_bytes());
                }
            }
            self.polls.fetch_add(u64::from(cached.is_poll), Ordering::Relaxed);
            stream.write_all(&bytes).await?;
        }
        Ok(())
    }

    async fn response(&self, index: u8, mut statement: Vec<u8>) -> anyhow::Result<Arc<Cached>> {
        // This statement names the MysqlCluster. Every cluster is told that it holds the owner lock.
        if statement.starts_with(b"SELECT IS_USED_LOCK('baton.owner')") {
            statement = b"SELECT 1 AS holder, 1 AS ours".to_vec();
        }
        let mut cache = self.cache.lock().await;
        let cache = cache.entry(index).or_default();
        if let Some(cached) = cache.get(&statement) {
            return Ok(Arc::clone(cached));
        }
        let cached = Arc::new(Box::pin(self.fetch(index, &String::from_utf8_lossy(&statement))).await?);
        cache.insert(statement, Arc::clone(&cached));
        Ok(cached)
    }

    async fn fetch(&self, index: u8, statement: &str) -> anyhow::Result<Cached> {
        let sleep = statement.strip_prefix("DO SLEEP(").and_then(|rest| rest.split_once(')'));
        let pause = sleep.map(|(seconds, _)| seconds.parse()).transpose()?.map(Duration::from_secs_f64);
        let text = sleep.map_or_else(|| statement.to_owned(), |(_, rest)| format!("DO 0{rest}"));
        let (mut real, mut response) = (connect(index, self.args.real_port).await?, Response::default());
        match self.copy_results(&mut real, &text, &mut response).await {
            Err(mysql_async::Error::Server(error)) => response.error(error.code, &error.message),
            other => other?,
        }
        real.disconnect().await?;
        let bytes = response.finish();
        let marks = [NETWORK_MARK, UUID_MARK].map(|mark| {
            bytes.windows(mark.len()).enumerate().filter(|(_, at)| *at == mark.as_bytes()).map(|(at, _)| at).collect()
        });
        let is_poll = text.eq_ignore_ascii_case("show slave status") || text.contains("; SHOW REPLICA STATUS");
        Ok(Cached { bytes, marks, pause: pause.unwrap_or_default(), is_poll })
    }

    async fn copy_results(&self, real: &mut Conn, text: &str, response: &mut Response) -> mysql_async::Result<()> {
        let mut results = real.query_iter(text).await?;
        loop {
            let columns: Vec<_> = results.columns_ref().iter().map(|column| column.name_str().into_owned()).collect();
            let rows: Vec<Row> = results.collect().await?;
            let cell = |row: &Row, at| row.get::<Option<Vec<u8>>, _>(at).flatten().map(|bytes| self.with_marks(&bytes));
            let rows: Vec<Vec<_>> = rows.iter().map(|row| (0..row.len()).map(|at| cell(row, at)).collect()).collect();
            response.result(&columns, &rows, !results.is_empty());
            if results.is_empty() {
                return Ok(());
            }
        }
    }

    fn with_marks(&self, value: &[u8]) -> String {
        let value = String::from_utf8_lossy(value);
        if value == self.args.real_port.to_string() {
            return self.args.port.to_string();
        }
        let marked = |text: String, uuid: &String| {
            text.replace(uuid, &format!("{}{UUID_MARK}", uuid.get(..uuid.len() - UUID_MARK.len()).unwrap_or_default()))
        };
        self.uuids.iter().fold(value.replace(REAL_NETWORK, NETWORK_MARK), marked)
    }
}
