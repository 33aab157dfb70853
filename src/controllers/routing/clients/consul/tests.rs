//! Tests against a mock that implements the KV store and transactions as Consul's documentation describes them.

use std::sync::{Arc, Mutex, PoisonError};

use axum::{
    Json, Router,
    extract::{Path, State},
    http::{HeaderMap, StatusCode, Uri},
    routing::{get, put},
};
use serde_json::Value;
use tokio::net::TcpListener;

use super::*;

const TOKEN: &str = "b1gs33cr3t";
const LIMIT: Duration = Duration::from_secs(10);

#[derive(Default)]
struct Store {
    /// Value, flags and modify index of each key.
    keys: BTreeMap<String, (String, u64, u64)>,
    index: u64,
    /// Key and flags that a concurrent client writes just before the next transaction.
    concurrent_write: Option<(String, u64)>,
    queries: Vec<Option<String>>,
}

type Shared = Arc<Mutex<Store>>;

fn lock(store: &Shared) -> std::sync::MutexGuard<'_, Store> {
    store.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Store {
    fn set(&mut self, key: &str, value: &str, flags: u64) {
        self.index += 1;
        self.keys.insert(key.to_owned(), (value.to_owned(), flags, self.index));
    }

    /// Returns each key with its decoded value and its flags.
    fn texts(&self) -> Vec<String> {
        let text = |value: &String| String::from_utf8(BASE64.decode(value.as_bytes()).unwrap()).unwrap();
        self.keys.iter().map(|(key, (value, flags, _))| format!("{key}={} {flags}", text(value))).collect()
    }
}

async fn read(State(store): State<Shared>, Path(key): Path<String>) -> (StatusCode, Json<Value>) {
    let store = lock(&store);
    let below = store.keys.iter().filter(|(name, _)| name.starts_with(&key));
    let entry = |(key, (value, flags, index)): (&String, &(String, u64, u64))| {
        let value = (!value.is_empty()).then_some(value);
        json!({ "LockIndex": 0, "Key": key, "Flags": flags, "Value": value, "CreateIndex": 1, "ModifyIndex": index })
    };
    let found: Vec<_> = below.map(entry).collect();
    (if found.is_empty() { StatusCode::NOT_FOUND } else { StatusCode::OK }, Json(json!(found)))
}

async fn change(
    State(store): State<Shared>,
    uri: Uri,
    headers: HeaderMap,
    Json(operations): Json<Vec<Value>>,
) -> (StatusCode, Json<Value>) {
    if headers.get("X-Consul-Token").is_none_or(|token| token != TOKEN) {
        let denied = json!([{ "OpIndex": 0, "What": "Permission denied" }]);
        return (StatusCode::CONFLICT, Json(json!({ "Results": null, "Errors": denied })));
    }
    let mut store = lock(&store);
    store.queries.push(uri.query().map(str::to_owned));
    if let Some((key, flags)) = store.concurrent_write.take() {
        store.set(&key, "", flags);
    }
    let index = |key: &str| store.keys.get(key).map_or(0, |(_, _, index)| *index);
    let stale = |operation: &Value| {
        let kv = &operation["KV"];
        kv["Verb"] == "cas" && kv["Index"] != index(kv["Key"].as_str().unwrap())
    };
    if operations.iter().any(stale) {
        return (StatusCode::CONFLICT, Json(json!({ "Results": null, "Errors": [{ "OpIndex": 0, "What": "stale" }] })));
    }
    for operation in &operations {
        let kv = &operation["KV"];
        store.set(kv["Key"].as_str().unwrap(), kv["Value"].as_str().unwrap(), kv["Flags"].as_u64().unwrap());
    }
    (StatusCode::OK, Json(json!({ "Results": [], "Errors": null })))
}

async fn start() -> (ConsulKeys, Shared) {
    let store = Shared::default();
    let routes = Router::new().route("/v1/kv/{*key}", get(read)).route("/v1/txn", put(change));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let place = ConsulKeys {
        url: format!("http://{}", listener.local_addr().unwrap()),
        datacenter: Some("east".to_owned()),
        key: "mysql/master/shop".to_owned(),
        token: Some(TOKEN.into()),
        ca: None,
    };
    let service = routes.with_state(Arc::clone(&store));
    tokio::spawn(async move { axum::serve(listener, service).await });
    (place, store)
}

fn addr(text: &str) -> ServerAddr {
    text.parse().unwrap()
}

#[tokio::test]
async fn keys_use_the_orchestrator_layout() {
    let (place, store) = start().await;
    // The key as orchestrator wrote it, without an epoch.
    lock(&store).set("mysql/master/shop", &BASE64.encode(b"127.0.0.9:3306"), 0);
    assert!(place.point_to(&addr("127.0.0.1:3307"), 4, LIMIT).await.unwrap());
    let wanted = [
        "mysql/master/shop=127.0.0.1:3307 4",
        "mysql/master/shop/hostname=127.0.0.1 4",
        "mysql/master/shop/ipv4=127.0.0.1 4",
        "mysql/master/shop/ipv6= 4",
        "mysql/master/shop/port=3307 4",
    ];
    assert_eq!(lock(&store).texts(), wanted);
    assert_eq!(lock(&store).queries, [Some("&dc=east".to_owned())]);
    assert!(!place.point_to(&addr("127.0.0.1:3307"), 4, LIMIT).await.unwrap(), "correct keys are not written again");
    lock(&store).set("mysql/master/shop/port", &BASE64.encode(b"1"), 4);
    assert!(
        place.point_to(&addr("127.0.0.1:3307"), 4, LIMIT).await.unwrap(),
        "a key that was changed manually is restored"
    );
    assert_eq!(lock(&store).texts(), wanted);
}

#[tokio::test]
async fn late_update_does_not_overwrite_a_higher_epoch() {
    let (place, store) = start().await;
    assert!(place.point_to(&addr("127.0.0.1:3306"), 4, LIMIT).await.unwrap());
    lock(&store).concurrent_write = Some(("mysql/master/shop".to_owned(), 5));
    let error = place.point_to(&addr("127.0.0.2:3306"), 4, LIMIT).await.unwrap_err();
    assert!(matches!(error, ConsulError::Superseded(_, 5)), "{error}");
    assert!(place.point_to(&addr("127.0.0.3:3306"), 5, LIMIT).await.unwrap());
}

#[tokio::test]
async fn permission_error_does_not_contain_the_token() {
    let (place, _store) = start().await;
    let place = ConsulKeys { token: Some("wrong-token".into()), ..place };
    let error = place.point_to(&addr("127.0.0.1:3306"), 1, LIMIT).await.unwrap_err().to_string();
    assert!(error.contains("409") && error.contains("Permission denied") && !error.contains("wrong-token"), "{error}");
}

#[tokio::test]
async fn current_server_is_found_from_the_key_and_from_its_parts() {
    let (place, _store) = start().await;
    assert_eq!(place.current(LIMIT).await.unwrap(), None);
    place.point_to(&addr("127.0.0.1:3307"), 4, LIMIT).await.unwrap();
    let part = ConsulKeys { key: "mysql/master/shop/port".to_owned(), ..place.clone() };
    for place in [place, part] {
        assert_eq!(place.current(LIMIT).await.unwrap(), Some(addr("127.0.0.1:3307")), "{}", place.key);
    }
}
