//! Fuzz test with malformed and malicious requests, generated from the route table. Each request must get a timely,
//! well-formed response. A read-only user must not change anything, and no request data may appear as markup.
//!
//! `BATON_SEED=7 cargo test --features testing --test ui hostile` replays one seed.

use std::{collections::BTreeMap, fmt::Write, net::SocketAddr, sync::Arc, time::Duration};

use baton::http::{
    access::Method,
    orchestrator::{self, table::Call},
};
use futures::{StreamExt, stream};
use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
    time::timeout,
};
use tokio_util::sync::CancellationToken;

use crate::{random::Random, served::serve, world::World};

const SEEDS: u64 = 20;
const REQUESTS: u64 = 750;
/// Timeout for a response. It is over a hundred times the normal response time, to tolerate a busy machine.
const DEADLINE: Duration = Duration::from_secs(60);

/// Interim response that precedes the real one when a request has `Expect: 100-continue`.
const CONTINUE: &str = "HTTP/1.1 100 Continue\r\n\r\n";

/// Malicious or malformed values for any parameter.
const EVIL: &[&str] = &[
    "",
    " ",
    ".",
    "..",
    "../../../etc/passwd",
    "\0",
    "%",
    "%00",
    "%2e%2e%2f",
    "a/b//c",
    "?",
    "#",
    "&=&",
    "\r\nX-Evil: 1\r\n\r\n",
    "<x-evil>",
    "\"><x-evil y='",
    "\" x-evil=\"",
    "'; DROP TABLE mysql.user; --",
    "\" OR \"\"=\"",
    "\\",
    "`id`",
    "$(id)",
    "${jndi:ldap://x}",
    "{{7*7}}",
    "{host}",
    "*",
    "~",
    "~,~=,",
    "-1",
    "0",
    "65535",
    "65536",
    "18446744073709551616",
    "1e309",
    "NaN",
    "0x10",
    "٣٣٠٦",
    "🐬",
    "ß\u{301}İ",
    "\u{202e}\u{feff}",
    "[::1]",
    "::",
    "a:b:c",
    "localhost:3306",
    "null",
    "4294967295w",
    "99999999999999999s",
];
/// Valid values: existing names and well-formed arguments.
const SOUND: &[&str] =
    &["shop", "shop-db-1", "shop-db-2", "crm", "billing-db-1", "3306", "1", "shop-4", "must", "10m", "reports", "true"];
const METHODS: &[&str] = &["POST", "PUT", "DELETE", "PATCH", "OPTIONS", "TRACE", "BREW", "get"];
const HEADERS: &[&str] = &[
    "Accept: */*;q=x",
    "Content-Type: application/json",
    "Cookie: a=\"<x-evil>",
    "Expect: 100-continue",
    "If-None-Match: *",
    "Last-Event-ID: <x-evil>",
    "Range: bytes=9-1",
    "Sec-Fetch-Site: cross-site",
    "Upgrade: websocket",
    "User-Agent: Mozilla/5.0 <x-evil>",
    "X-Forwarded-For: 127.0.0.1, <x-evil>",
    "X-HTTP-Method-Override: DELETE",
];

/// A generated request.
struct Generated {
    text: Vec<u8>,
    /// Whether the path is under `/api/`.
    api: bool,
    /// Whether this is a HEAD request, whose response has no body.
    head: bool,
    /// Whether the request may be invalid HTTP or have a wrong length, in which case it may get no response.
    broken: bool,
    power: bool,
}

/// Generates a URL-encoded value for a parameter. Most server and cluster values are valid, so that requests get past
/// the lookup.
fn value(random: &mut Random, name: &str) -> String {
    match name.trim_matches(['{', '}']) {
        _ if random.chance(30) => word(random),
        "port" | "to_port" | "below_port" => "3306".to_owned(),
        "host" | "to" | "below" => random.pick(&["shop-db-1", "shop-db-2", "crm-db-3", "billing-db-1"]).to_owned(),
        "hint" => random.pick(&["shop", "crm", "billing-db-2", "mail"]).to_owned(),
        _ => word(random),
    }
}

/// Generates an arbitrary URL-encoded value.
fn word(random: &mut Random) -> String {
    let text = match random.below(20) {
        0 => char::from(b'a' + u8::try_from(random.below(26)).unwrap()).to_string().repeat(random.index(9000)),
        1 => random.next().to_string(),
        2..=9 => random.pick(EVIL).to_owned(),
        _ => random.pick(SOUND).to_owned(),
    };
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._~:,".contains(&byte);
    text.bytes().fold(String::new(), |mut word, byte| {
        if plain(byte) {
            word.push(byte.into());
        } else {
            write!(word, "%{byte:02X}").unwrap();
        }
        word
    })
}

/// Generates the URL of an API call, sometimes malformed.
fn call(random: &mut Random, calls: &[Call]) -> String {
    let call = &calls[random.index(calls.len())];
    let mut path = "/api".to_owned();
    for part in call.path.split('/').skip(1) {
        let part = if part.starts_with('{') { value(random, part) } else { part.to_owned() };
        write!(path, "/{part}").unwrap();
    }
    if random.chance(10) {
        write!(path, "/{}", word(random)).unwrap();
    }
    let asked: Vec<_> = call.asked.iter().map(|name| format!("{name}={}", word(random))).collect();
    match random.below(10) {
        0 => format!("{path}?{}", word(random)),
        1 => format!("{path}?{0}&{0}", asked.join("&")),
        _ => format!("{path}?{}", asked.join("&")),
    }
}

/// Generates the URL of a page, which may not exist.
fn page(random: &mut Random) -> String {
    match random.below(7) {
        0 => format!("/web/?q={}", word(random)),
        5 => format!("/web/audit?q={}", word(random)),
        6 => format!("/web/{}/{}", random.pick(&["cluster", "search", "audit-recovery/alias"]), word(random)),
        1 => format!("/web/clusters/prod/{}", word(random)),
        2 => format!("/web/clusters/prod/shop/recoveries/{}", word(random)),
        3 => format!("/web/{}/{}", word(random), word(random)),
        _ => format!("/{}", word(random)),
    }
}

/// Generates the JSON body of a page action, with arbitrary field values.
fn action_body(random: &mut Random) -> String {
    let acts = [
        "switchover",
        "failover",
        "move",
        "maintain",
        "serve",
        "pause",
        "resume",
        "acknowledge",
        "StopReplica",
        "<x-evil>",
    ];
    let mut text = |_| {
        let all = if random.chance(50) { EVIL } else { SOUND };
        random.pick(all)
    };
    let [server, source, record, reason, minutes] = [0; 5].map(&mut text);
    let asked = json!({
        "act": random.pick(&acts), "server": server, "source": source, "record": record, "reason": reason, "minutes": minutes,
    });
    let mut body = asked.to_string();
    if random.chance(10) {
        body.truncate(random.index(20));
    }
    body
}

fn request(random: &mut Random, calls: &[Call]) -> Generated {
    let (api, acts) = (random.chance(80), random.chance(30));
    let (mut method, mut path, mut body) = ("GET", String::new(), String::new());
    if api {
        path.push_str(&call(random, calls));
    } else if acts {
        let what = random.pick(&["plan", "do"]);
        let whom = ["clusters/prod/shop", "clusters/prod/crm", "clusters/prod/mail", "clusters/prod/none", "operator"];
        (method, path) = ("POST", format!("/web/{}/{what}", random.pick(&whom)));
        body = action_body(random);
    } else {
        path.push_str(&page(random));
    }
    match random.below(20) {
        0 => method = random.pick(METHODS),
        1 => method = "HEAD",
        _ => {}
    }
    // Sometimes append unencoded text, which no real client would send.
    let raw = random.chance(3);
    if raw {
        path.push_str(random.pick(EVIL));
    }
    let power = random.chance(50);
    let mut text = format!("{method} {path} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n");
    let token = if power { "power" } else { "reader" };
    write!(text, "Authorization: Bearer {token}\r\n").unwrap();
    for _ in 0..random.below(3) {
        write!(text, "{}\r\n", random.pick(HEADERS)).unwrap();
    }
    if acts {
        text.push_str("Content-Type: application/json\r\nX-Baton: page\r\n");
    }
    if api && random.chance(10) {
        body = random.pick(EVIL).repeat(random.index(9));
    }
    let wrong = api && random.chance(5);
    let length = match random.between(0, 3) {
        _ if !wrong => body.len().to_string(),
        0 => "-1".to_owned(),
        1 => (body.len() + 7).to_string(),
        2 => (body.len() / 2).to_string(),
        _ => format!("{}\r\nTransfer-Encoding: chunked", body.len()),
    };
    write!(text, "Content-Length: {length}\r\n\r\n{body}").unwrap();
    Generated {
        text: text.into_bytes(),
        api: path.starts_with("/api/"),
        head: method == "HEAD",
        broken: raw || wrong,
        power,
    }
}

async fn ask(address: SocketAddr, text: &[u8]) -> std::io::Result<Vec<u8>> {
    let mut stream = TcpStream::connect(address).await?;
    stream.write_all(text).await?;
    let mut answer = Vec::new();
    match stream.read_to_end(&mut answer).await {
        // The server closed the connection before reading the whole request. The response received so far still counts.
        Err(_) if !answer.is_empty() => Ok(answer),
        read => read.map(|_| answer),
    }
}

/// Returns the status code of a response, or 0 if there is none.
fn status(answer: &str) -> u16 {
    let answer = answer.trim_start_matches(CONTINUE);
    answer.split(' ').nth(1).and_then(|status| status.parse().ok()).unwrap_or_default()
}

/// Returns the problem with a response, or `None` if it is acceptable.
fn fault(asked: &Generated, answer: &[u8]) -> Option<&'static str> {
    let answer = String::from_utf8_lossy(answer);
    let answer = answer.trim_start_matches(CONTINUE);
    let Some((head, body)) = answer.split_once("\r\n\r\n") else {
        return (!asked.broken).then_some("no response");
    };
    let head = head.to_lowercase();
    let status = status(&head);
    if head.contains("\nx-evil") {
        return Some("the response contains a header from the request");
    }
    if !head.contains("x-content-type-options: nosniff") {
        // The security headers are missing, so the HTTP layer rejected the request before the access check.
        return (!(400..500).contains(&status))
            .then_some("the response lacks the security headers and is not a 4xx error");
    }
    if head.contains("content-type: text/html") && (body.contains("<x-evil") || body.contains("\" x-evil=\"")) {
        return Some("the response contains markup from the request");
    }
    if asked.head {
        return None;
    }
    let parsed: Option<Value> = serde_json::from_str(body).ok();
    let refused = parsed.as_ref().is_some_and(|parsed| parsed["Code"] == "ERROR" && parsed["Message"].is_string());
    if !asked.api {
        return (status >= 500 && !refused).then_some("the page returned a server error");
    }
    let Some(parsed) = parsed else { return Some("the response is not JSON") };
    match status {
        200 => refused.then_some("an error response has status 200"),
        401 | 403 | 429 | 500 | 503 => {
            (!refused && parsed != "Not leader").then_some("the error response has no message")
        }
        _ => (parsed != "Not leader").then_some("the API does not use this status code"),
    }
}

/// Sends the requests of one seed and returns the number of responses per status code.
async fn play(seed: u64) -> BTreeMap<u16, u32> {
    let (mut random, calls) = (Random::new(seed), orchestrator::calls());
    let (world, stop) = (World::of(6), CancellationToken::new());
    let address = serve(Arc::clone(&world), "127.0.0.1:0", Method::Token, stop.clone()).await;
    let (mut answered, mut changes, mut statuses) = (0, 0, BTreeMap::new());
    for number in 0..REQUESTS {
        let asked = request(&mut random, &calls);
        let what = || format!("BATON_SEED={seed}, request {number}: {}", String::from_utf8_lossy(&asked.text));
        let answer = timeout(DEADLINE, ask(address, &asked.text)).await;
        let answer = answer.unwrap_or_else(|_| panic!("the request timed out: {}", what()));
        let answer = answer.unwrap_or_default();
        let found = fault(&asked, &answer);
        assert!(found.is_none(), "{}\n{}\n{}", found.unwrap(), what(), String::from_utf8_lossy(&answer));
        let changed = world.asked();
        assert!(asked.power || changed.is_empty(), "a read-only user made a change: {changed}\n{}", what());
        answered += u32::from(answer.starts_with(b"HTTP/1.1 200 "));
        changes += u32::from(!changed.is_empty());
        *statuses.entry(status(&String::from_utf8_lossy(&answer))).or_default() += 1;
    }
    assert!(
        answered > 50 && changes > 10,
        "BATON_SEED={seed}: too few valid requests ({answered} succeeded, {changes} made changes)"
    );
    stop.cancel();
    statuses
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn hostile_requests_get_well_formed_responses() {
    let seeds = match std::env::var("BATON_SEED") {
        Ok(seed) => vec![seed.parse().expect("BATON_SEED must be a number")],
        Err(_) => (0..SEEDS).collect(),
    };
    let mut played = stream::iter(seeds).map(|seed| tokio::spawn(play(seed))).buffer_unordered(4);
    let mut statuses = BTreeMap::<u16, u32>::new();
    while let Some(ended) = played.next().await {
        for (status, count) in ended.unwrap() {
            *statuses.entry(status).or_default() += count;
        }
    }
    println!("requests by response status (0 means no response): {statuses:?}");
}
