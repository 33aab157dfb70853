//! HTTP client for the benchmarks. Sends sequential requests to the API and the web page and prints the response times.
//! Connections are kept alive, as connection pools and browsers do.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "a measurement")]

use std::{
    io::Read,
    net::SocketAddr,
    time::{Duration, Instant},
};

use flate2::read::GzDecoder;
use tokio::{
    io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader},
    net::TcpStream,
};

/// Maximum time spent on one path.
const ROUND: Duration = Duration::from_secs(20);

/// Returns the API paths that dashboards and scripts poll: those for all clusters, for `cluster`, and for `server`
/// (given as `host/port`).
pub(super) fn calls(cluster: &str, server: &str) -> Vec<String> {
    let of_all = ["clusters", "clusters-info", "masters", "problems", "replication-analysis", "all-instances"];
    let of_one = ["cluster", "master", "topology"].map(|call| format!("{call}/{cluster}"));
    let calls = of_all.into_iter().map(str::to_owned).chain(of_one).chain([format!("instance/{server}")]);
    calls.map(|call| format!("/api/{call}")).collect()
}

/// Returns the paths of the most visited pages.
pub(super) fn pages(namespace: &str, cluster: &str) -> Vec<String> {
    let of_one = [format!("?q={cluster}"), format!("clusters/{namespace}/{cluster}")];
    let pages = ["", "analyses", "history"].into_iter().map(str::to_owned).chain(of_one);
    pages.map(|page| format!("/web/{page}")).collect()
}

/// Kind of client to imitate.
#[derive(Debug, Clone, Copy)]
pub(super) enum Who {
    /// A script such as `orchestrator-client`, which does not accept compressed responses.
    Script,
    /// A browser, which accepts gzip.
    Browser,
}

/// A keep-alive connection.
pub(super) struct Client(pub(super) BufReader<TcpStream>, Who);

/// Timings and body of one response.
struct Took {
    first_byte: Duration,
    whole: Duration,
    /// The body as received, before decompression.
    body: Vec<u8>,
    packed: bool,
}

impl Client {
    pub(super) async fn new(address: SocketAddr, who: Who) -> Self {
        let stream = TcpStream::connect(address).await.unwrap();
        stream.set_nodelay(true).unwrap();
        Self(BufReader::new(stream), who)
    }

    /// Sends a GET request and returns the response headers in lowercase.
    pub(super) async fn ask(&mut self, path: &str) -> String {
        let more = match self.1 {
            Who::Script => "",
            Who::Browser => "Accept-Encoding: gzip\r\n",
        };
        let request = format!("GET {path} HTTP/1.1\r\nHost: localhost\r\n{more}\r\n");
        self.0.write_all(request.as_bytes()).await.unwrap();
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            assert!(self.0.read_line(&mut head).await.unwrap() > 0, "{path}: no response");
        }
        let refused = !head.starts_with("HTTP/1.1 200");
        let error_body = if refused { self.0.fill_buf().await.unwrap() } else { &[] };
        assert!(!refused, "{path}: {head}{}", String::from_utf8_lossy(error_body));
        head.to_lowercase()
    }

    async fn time(&mut self, path: &str) -> Took {
        let started = Instant::now();
        let head = self.ask(path).await;
        let first_byte = started.elapsed();
        let mut body = Vec::new();
        match head.split("content-length: ").nth(1).and_then(|rest| rest.lines().next()?.parse().ok()) {
            Some(len) => self.read(len, &mut body).await,
            None => while self.chunk(&mut body).await {},
        }
        Took { first_byte, whole: started.elapsed(), body, packed: head.contains("content-encoding: gzip") }
    }

    async fn read(&mut self, len: usize, body: &mut Vec<u8>) {
        let before = body.len();
        body.resize(before + len, 0);
        self.0.read_exact(&mut body[before..]).await.unwrap();
    }

    /// Reads one chunk of a chunked response. Returns `false` for the final, empty chunk.
    async fn chunk(&mut self, body: &mut Vec<u8>) -> bool {
        let mut line = String::new();
        self.0.read_line(&mut line).await.unwrap();
        let len = usize::from_str_radix(line.trim_end(), 16).expect("a chunk has a length");
        self.read(len, body).await;
        self.read(2, &mut Vec::new()).await;
        len > 0
    }
}

impl Took {
    /// Returns the size of the decompressed body in bytes.
    fn len(&self) -> usize {
        if !self.packed {
            return self.body.len();
        }
        GzDecoder::new(&self.body[..]).read_to_end(&mut Vec::new()).unwrap()
    }
}

/// Returns the nearest-rank percentile of `times` in milliseconds.
pub(super) fn percentile(times: &mut [Duration], percent: usize) -> f64 {
    times.sort_unstable();
    times[(times.len() * percent).div_ceil(100).max(1) - 1].as_secs_f64() * 1000.0
}

/// Requests each path `times` times, or until its time limit expires, and prints one table row per path.
pub(super) async fn answers(times: usize, address: SocketAddr, who: Who, paths: &[String]) {
    println!("| path | requests | first byte ms: median (p99) | total ms: median (p99) | kB sent | kB decompressed |");
    println!("| --- | --- | --- | --- | --- | --- |");
    for path in paths {
        let mut client = Client::new(address, who).await;
        let took = client.time(path).await;
        let [sent, unpacked] = [took.body.len(), took.len()].map(|len| len.div_ceil(1000));
        let (mut first, mut whole, began) = (Vec::new(), Vec::new(), Instant::now());
        while whole.len() < times && began.elapsed() < ROUND {
            let took = client.time(path).await;
            first.push(took.first_byte);
            whole.push(took.whole);
        }
        let asked = whole.len();
        let [first, whole] = [&mut first, &mut whole]
            .map(|times| format!("{:.1} ({:.1})", percentile(times, 50), percentile(times, 99)));
        println!("| `{path}` | {asked} | {first} | {whole} | {sent} | {unpacked} |");
    }
}
