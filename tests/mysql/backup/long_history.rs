//! A history of 30 days with 1,000,000 segments and 720 backups, which an S3 service in the test generates on request.

use std::{
    collections::BTreeMap,
    fs,
    sync::{
        Arc, Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use axum::{
    Router,
    body::Bytes,
    extract::{Query, State},
    http::{Method, Uri},
    response::{IntoResponse, Response},
};
use baton::{
    backup::{plan::Target, store::Location},
    core::instances::protocol::{Phase, RESTORE},
    testing::{process::Process, series::Series, topology::Options, wait::until},
};
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};
use tokio::{net::TcpListener, time::sleep};

use super::{
    lab::{HISTORY, Lab, peak_mib},
    provider::{error, serve},
};
use crate::instance::pod::program;

const SEGMENTS: u64 = 1_000_000;
const BACKUPS: u64 = 720;
const SEGMENT_MS: i64 = 2592;
/// The segment with a `TRUNCATE`, about an hour before the end.
const DROP: u64 = SEGMENTS - 1380;
const UUID: &str = "3e11fa47-71ca-11e1-9e33-c80aa9429562";
/// A real segment with a `TRUNCATE`.
const SAMPLE: &str = concat!(
    env!("CARGO_MANIFEST_DIR"),
    "/crates/baton-backup/tests/format-1/shop-1a2b3c4d/binlog/000000000005-3e56f895"
);
const PAGE: usize = 1000;

/// The generated history. Segment N has the transactions up to 100 * (N + 1).
struct Generated {
    end: Timestamp,
    latency: Duration,
    sample: (Value, Vec<u8>),
    written: Mutex<BTreeMap<String, Bytes>>,
    requests: AtomicUsize,
}

impl Generated {
    fn time(&self, sequence: u64) -> Timestamp {
        self.end - SignedDuration::from_millis((SEGMENTS - sequence).cast_signed() * SEGMENT_MS)
    }

    fn position(&self, sequence: u64) -> Value {
        let (gtids, until) = (gtids(sequence), self.time(sequence));
        json!({ "sequence": sequence, "gtids": gtids, "until": until, "epoch": 1, "version": "8.4.2", "void": [] })
    }

    /// Returns the ID of each backup, and the segment at which it was made.
    fn backups(&self) -> impl Iterator<Item = (String, u64)> {
        let sequences = (0..BACKUPS).map(|index| 1 + index * (SEGMENTS / BACKUPS));
        sequences.map(|sequence| (format!("{}-00000000", self.time(sequence).strftime("%Y%m%dT%H%M%SZ")), sequence))
    }

    fn manifest(&self, name: &str) -> Option<Value> {
        if let Some(id) = name.strip_prefix("backups/").and_then(|rest| rest.strip_suffix("/manifest.json")) {
            let sequence = self.backups().find(|it| it.0 == id)?.1;
            return Some(json!({
                "format": 1, "id": id, "name": "hourly", "time": self.time(sequence), "epoch": 1, "timeline": 0, "version": "8.4.2",
                "image": "", "settings": {}, "gtids": gtids(sequence), "keep": false, "dataBytes": 1,
                "data": { "parts": [{ "bytes": 1, "sha256": "" }] },
            }));
        }
        if name == "head.json" {
            return Some(json!({ "format": 1, "end": self.position(SEGMENTS) }));
        }
        let sequence: u64 = name.strip_prefix("binlog/")?.strip_suffix("-00000000.json")?.parse().ok()?;
        Some(json!({
            "format": 1, "after": gtids(sequence - 1), "end": self.position(sequence), "firstCommit": self.time(sequence),
            "drops": u8::from(sequence == DROP), "data": self.sample.0["data"],
        }))
    }

    fn list(&self, prefix: &str, after: &str, delimited: bool) -> String {
        let root = format!("mysql/{HISTORY}/");
        if delimited {
            let names = match prefix.strip_prefix(&root) {
                None => vec![HISTORY.to_owned()],
                Some("backups/") => self.backups().map(|it| it.0).collect(),
                Some(_) => Vec::new(),
            };
            return names
                .iter()
                .map(|name| format!("<CommonPrefixes><Prefix>{prefix}{name}/</Prefix></CommonPrefixes>"))
                .collect();
        }
        let first = after.strip_prefix(prefix).and_then(|name| name.get(..12)?.parse().ok()).unwrap_or(1_u64).max(1);
        let generated: Box<dyn Iterator<Item = String>> = match prefix.strip_prefix(&root) {
            Some("binlog/") => Box::new(
                (first..=SEGMENTS)
                    .flat_map(|it| ["binlog.zst.age.0000001", "json"].map(|end| format!("{it:012}-00000000.{end}"))),
            ),
            Some(name) if name.starts_with("backups/") => {
                Box::new(["data.tar.zst.0000001", "manifest.json"].map(str::to_owned).into_iter())
            }
            _ => Box::new(std::iter::empty()),
        };
        let written =
            Vec::from_iter(self.written.lock().unwrap().keys().filter(|key| key.starts_with(prefix)).cloned());
        let keys = Vec::from_iter(
            generated
                .map(|name| format!("{prefix}{name}"))
                .chain(written)
                .filter(|key| key.as_str() > after)
                .take(PAGE),
        );
        let entry = |key| {
            format!(
                "<Contents><Key>{key}</Key><Size>700</Size><LastModified>2026-01-01T00:00:00Z</LastModified></Contents>"
            )
        };
        let next = keys.get(PAGE - 1).map(|last| format!("<NextContinuationToken>{last}</NextContinuationToken>"));
        keys.iter().map(entry).chain(next).collect()
    }
}

fn gtids(sequence: u64) -> String {
    format!("{UUID}:1-{}", 100 * (sequence + 1))
}

async fn handle(
    State(store): State<Arc<Generated>>,
    method: Method,
    uri: Uri,
    Query(query): Query<BTreeMap<String, String>>,
    body: Bytes,
) -> Response {
    store.requests.fetch_add(1, Ordering::Relaxed);
    sleep(store.latency).await;
    if let Some(prefix) = query.get("prefix") {
        let after = query.get("continuation-token").or_else(|| query.get("start-after")).map_or("", String::as_str);
        return format!(
            "<ListBucketResult>{}</ListBucketResult>",
            store.list(prefix, after, query.contains_key("delimiter"))
        )
        .into_response();
    }
    let key = uri.path().trim_start_matches("/backups/");
    let name = key.strip_prefix(&format!("mysql/{HISTORY}/")).unwrap_or_default();
    let written = store.written.lock().unwrap().get(key).cloned();
    let content = match written.or_else(|| Some(store.manifest(name)?.to_string().into())) {
        _ if method == Method::PUT => {
            store.written.lock().unwrap().insert(key.to_owned(), body);
            Bytes::new()
        }
        Some(content) => content,
        // The restore has been planned when it asks for this.
        None if name.contains("data.tar") => std::future::pending().await,
        None if name.contains(".binlog") => store.sample.1.clone().into(),
        None => return error(404, "NoSuchKey", ""),
    };
    ([("etag", "\"1\""), ("last-modified", "Thu, 01 Jan 2026 00:00:00 GMT")], content).into_response()
}

/// The time, the number of requests and the peak memory in MiB of one operation.
pub(super) type Cost = (&'static str, Duration, usize, u64);

/// Plans a restore, finds a drop and starts an archiver. With `scans`, it also waits for the archiver's complete survey.
pub(super) async fn measure(latency: Duration, scans: bool) -> Vec<Cost> {
    let sample = (
        serde_json::from_slice(&fs::read(format!("{SAMPLE}.json")).unwrap()).unwrap(),
        fs::read(format!("{SAMPLE}.binlog.zst.age.0000001")).unwrap(),
    );
    let store =
        Arc::new(Generated { end: Timestamp::now(), latency, sample, written: Mutex::default(), requests: 0.into() });
    let (listener, mut lab) =
        (TcpListener::bind("127.0.0.1:0").await.unwrap(), Lab::with(Options::new(Series::Mysql84, 0)).await);
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    serve(listener, Router::new().fallback(handle).with_state(Arc::clone(&store)));
    lab.assignment.repository.location =
        Location::S3 { bucket: "backups".into(), endpoint: Some(endpoint.clone()), region: None };
    lab.assignment.retention.window_ms = u64::MAX;
    lab.primary().query(&format!("SET GLOBAL gtid_purged = '+{}'", gtids(SEGMENTS))).await.unwrap();
    let cost =
        |what, started: Instant, peak| (what, started.elapsed(), store.requests.swap(0, Ordering::Relaxed), peak);

    let pod = lab.pod();
    pod.reaches(Phase::Waiting).await;
    let started = Instant::now();
    pod.request(RESTORE, &lab.order(Target::Time(store.time(SEGMENTS / 3)))).await;
    pod.reports("the plan", |it| it.restoring.as_ref().is_some_and(|step| step.starts_with("downloading"))).await;
    let mut costs = vec![cost("a restore is planned", started, peak_mib(pod.process.pid()))];

    let (started, log, key) = (
        Instant::now(),
        pod.path("find-drop"),
        concat!(env!("CARGO_MANIFEST_DIR"), "/crates/baton-backup/tests/format-1/key.txt"),
    );
    let line = format!(
        "AWS_ACCESS_KEY_ID=a AWS_SECRET_ACCESS_KEY=b {} repository find-drop --url=s3://backups/mysql --endpoint={endpoint} --key-file={key}",
        program()
    );
    let search = Process::start("env", &Vec::from_iter(line.split(' ').map(str::to_owned)), &log).unwrap();
    until("the drop", async || fs::read_to_string(&log).ok().filter(|text| text.contains("TRUNCATE app.t"))).await;
    costs.push(cost("the first drop is printed", started, peak_mib(search.pid())));
    drop((search, pod));

    let (started, archiver) = (Instant::now(), lab.archiver());
    archiver.catches_up(&lab).await;
    costs.push(cost("the archiver is at work", started, peak_mib(archiver.0.process.pid())));
    assert!(archiver.reports(&lab, "the newest range", |it| it.open).await.partial);
    if scans {
        let summary = archiver.reports(&lab, "the whole history", |it| !it.partial).await;
        assert_eq!(
            (summary.backups.len() as u64, summary.ranges.len(), summary.ranges[0].from),
            (BACKUPS, 1, store.time(1))
        );
        costs.push(cost("the archiver has checked every object", started, peak_mib(archiver.0.process.pid())));
    }
    costs
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_and_memory_do_not_grow_with_the_history() {
    // Listing the history alone takes 2,000 requests. The search reads the manifests of one hour.
    for ((what, _, requests, peak_mib), most) in measure(Duration::ZERO, false).await.into_iter().zip([150, 1900, 1900])
    {
        assert!(requests < most && peak_mib < 128, "{what}: {requests} requests, {peak_mib} MiB");
    }
}
