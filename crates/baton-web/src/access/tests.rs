//! Tests of the access check in front of the real routes, for each authentication method.

use std::{collections::BTreeSet, fs};

use axum::{
    body::{Body, to_bytes},
    http::HeaderName,
};
use baton_api::v1alpha1::{MysqlSwitchover, MysqlSwitchoverSpec};
use baton_core::model::id::ClusterKey;
use data_encoding::BASE64;
use futures::{FutureExt, future::BoxFuture};
use secrecy::ExposeSecret;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio_util::sync::CancellationToken;
use tower::ServiceExt;

use super::{tokens::Holder, *};
use crate::{
    orchestrator::{self, ActionResult, Clusters, operations::ActionRequest, tests::FakeBackend},
    ui,
};

/// Fake token review in which the token is the user name. `root` may read and write, `ann` may only read, and `guest`
/// may do neither. All other tokens are invalid.
pub(super) struct Names;

impl Reviews for Names {
    fn review<'a>(&'a self, token: &'a SecretString) -> BoxFuture<'a, Result<Option<Holder>, String>> {
        let name = token.expose_secret();
        let holder = Holder { name: name.to_owned(), reads: name != "guest", changes: name == "root" };
        let known = ["root", "ann", "guest"].contains(&name);
        async move { Ok(known.then_some(holder)) }.boxed()
    }
}

/// Returns the test cluster `shop` in the form that the web page uses.
fn shop() -> ui::Cluster {
    let spec = json!({ "credentials": { "secretName": "shop" }, "servers": [{ "host": "p" }] });
    let object = json!({ "apiVersion": "mysql.baton.dev/v1alpha1", "kind": "MysqlCluster", "spec": spec,
        "metadata": { "name": "shop", "namespace": "prod" } });
    ui::Cluster {
        key: ClusterKey { namespace: "prod".to_owned(), name: "shop".to_owned() },
        object: Arc::new(serde_json::from_value(object).unwrap()),
        records: Arc::default(),
        switchovers: Arc::default(),
        registered: Arc::default(),
        picture: None,
    }
}

impl ui::Source for FakeBackend {
    fn all(&self) -> BoxFuture<'_, Vec<ui::Cluster>> {
        async { vec![shop()] }.boxed()
    }

    fn one(&self, _: ClusterKey) -> BoxFuture<'_, Option<ui::Cluster>> {
        async { Some(shop()) }.boxed()
    }

    fn check(&self, _: &ClusterKey, _: MysqlSwitchoverSpec) -> BoxFuture<'_, Result<MysqlSwitchover, String>> {
        async { Err("dry runs are not supported in this test".to_owned()) }.boxed()
    }

    fn ask(&self, key: &ClusterKey, request: ActionRequest) -> BoxFuture<'_, ActionResult> {
        Clusters::ask(self, key, request)
    }

    fn change(&self, key: &ClusterKey, _: ui::Change) -> BoxFuture<'_, Result<(), String>> {
        Clusters::register(self, key, Box::new(|_: &mut _| Ok(())))
    }
}

/// The web page and API of the cluster `shop` behind the access check. The user `root` and the group `dba` have write
/// permission.
struct TestApi {
    backend: Arc<FakeBackend>,
    router: Router,
}

impl TestApi {
    fn new(method: Method) -> Self {
        let power = WriteAccess { users: vec!["root".to_owned()], groups: vec!["dba".to_owned()] };
        let (backend, access) = (FakeBackend::shop(), Access::new(method, power, Arc::new(Names)).unwrap());
        let pages = ui::router(backend.clone(), CancellationToken::new());
        Self { router: access.guard(pages.fallback_service(orchestrator::router(backend.clone()))), backend }
    }

    /// Sends a GET from 10.0.0.1. `certificate` is the common name of the client certificate.
    async fn ask(&self, path: &str, certificate: Option<&str>, headers: &[(&str, &str)]) -> Response {
        let request = Request::builder().uri(path);
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        self.send(request.body(Body::empty()).unwrap(), certificate).await
    }

    async fn send(&self, mut request: Request, certificate: Option<&str>) -> Response {
        let peer = Peer::new("10.0.0.1:4000".parse().unwrap(), certificate.map(str::to_owned));
        request.extensions_mut().insert(peer);
        self.router.clone().oneshot(request).await.unwrap()
    }

    async fn status(&self, path: &str, headers: &[(&str, &str)]) -> u16 {
        self.ask(path, None, headers).await.status().as_u16()
    }
}

fn password(name: &str, password: &str) -> String {
    format!("Basic {}", BASE64.encode(format!("{name}:{password}").as_bytes()))
}

/// A write call that the fake backend completes immediately.
const TAKEOVER: &str = "/api/force-master-failover/shop";

#[tokio::test]
async fn api_routes_require_authentication_and_readers_cannot_write() {
    let api = TestApi::new(Method::Certificate);
    let paths: BTreeSet<_> = FakeBackend::paths().into_iter().map(|(_, asked)| asked).collect();
    assert!(paths.len() > 80 && paths.contains(&format!("{TAKEOVER}?")), "the routes were not found: {paths:?}");
    let mut changing = 0;
    for path in &paths {
        let ask = async |user| (api.ask(path, user, &[]).await.status().as_u16(), api.backend.requests().len());
        assert_eq!(ask(None).await, (403, 0), "{path}: anonymous client");
        let (reader, requests) = ask(Some("ann")).await;
        assert_eq!(requests, 0, "{path}: a reader changed something");
        let (power, requests) = ask(Some("root")).await;
        assert_ne!(power, 403, "{path}");
        assert!(requests == 0 || reader == 403, "{path} makes a change but is listed as read-only");
        changing += requests;
    }
    assert!(changing > 30, "{changing}");
    for path in ["/", "/api", "/api/no-such-call", "/web/clusters", "/healthz"] {
        assert_eq!(
            api.ask(path, None, &[]).await.status(),
            403,
            "{path}: an unknown path must also require authentication"
        );
    }
}

/// Returns the paths of the web page's routes, with each parameter replaced by an existing value. An axum router
/// exposes its paths only in its `Debug` output.
fn pages() -> BTreeSet<String> {
    let router = format!("{:?}", ui::router(FakeBackend::shop(), CancellationToken::new()));
    let paths = router.split('"').filter(|text| text.starts_with('/') && !text.contains("__private__"));
    let fill = |path: &str| path.replace("{namespace}", "prod").replace("{name}", "shop").replace("{*page}", "history");
    paths.map(fill).collect()
}

#[tokio::test]
async fn page_routes_require_authentication_and_readers_cannot_write() {
    let api = TestApi::new(Method::Certificate);
    let (paths, forced) = (pages(), json!({ "act": "failover", "reason": "fire ".repeat(60) }).to_string());
    let act = "/web/clusters/prod/shop/do";
    assert!(paths.len() > 8 && paths.contains(act), "the routes were not found: {paths:?}");
    let mut requests = Vec::new();
    for path in &paths {
        let ask = async |method: &str, user: Option<&str>| {
            let request = Request::builder().method(method).uri(path).header("content-type", "application/json");
            api.send(request.body(Body::from(forced.clone())).unwrap(), user).await.status().as_u16()
        };
        for (method, reads) in [("GET", true), ("POST", false)] {
            assert_eq!(ask(method, None).await, 403, "{method} {path}: anonymous client");
            assert_eq!(ask(method, Some("ann")).await != 403, reads, "{method} {path}: a reader");
        }
        assert_eq!(api.backend.requests().len(), 0, "{path}: a reader changed something");
        assert_ne!(ask("POST", Some("root")).await, 403, "{path}");
        requests.extend(api.backend.requests());
    }
    let [request] = &requests[..] else { panic!("{requests:?}") };
    let (_, reason) = request.split_once("reason: Some(\"").unwrap();
    let reason = reason.split('"').next().unwrap();
    assert!(reason.starts_with("fire ") && reason.ends_with(" (root at 10.0.0.1 on the web page)"), "{request}");
    assert_eq!(reason.len(), 256, "the reason must be truncated to the field's limit");
}

#[tokio::test]
async fn basic_auth_checks_passwords_without_revealing_user_names() {
    let folder = TempDir::new().unwrap();
    let file = folder.path().join("users");
    let hash = bcrypt::hash("secret", 4).unwrap();
    fs::write(&file, format!("root:{hash}\nann:{hash}\n")).unwrap();
    let api = TestApi::new(Method::Basic(file));
    let mut bodies = BTreeSet::new();
    for wrong in [password("ann", "guess"), password("nobody", "secret"), password("nobody", "")] {
        let response = api.ask("/api/clusters", None, &[("authorization", &wrong)]).await;
        assert_eq!(response.status(), 401);
        assert!(response.headers()["www-authenticate"].to_str().unwrap().starts_with("Basic "));
        bodies.insert(to_bytes(response.into_body(), 1 << 20).await.unwrap());
    }
    assert_eq!(bodies.len(), 1, "{bodies:?}");
    let body: Value = serde_json::from_slice(bodies.first().unwrap()).unwrap();
    assert_eq!(body["Code"], "ERROR", "orchestrator-client shows only error envelopes");

    for malformed in ["", "Basic", "Basic ?", "Basic bm9ib2R5", "Bearer root", "Digest x"] {
        assert_eq!(api.status("/api/clusters", &[("authorization", malformed)]).await, 401, "{malformed}");
    }
    for (name, reads, changes) in [("ann", 200, 403), ("root", 200, 200)] {
        let header = password(name, "secret");
        let headers = [("authorization", &*header)];
        assert_eq!(api.status("/api/clusters", &headers).await, reads, "{name}");
        assert_eq!(api.status(TAKEOVER, &headers).await, changes, "{name}");
    }
    let requests = api.backend.requests();
    let by = "requested by root at 10.0.0.1 through the orchestrator API\"";
    assert!(requests.len() == 1 && requests[0].contains(by), "{requests:?}");
}

#[tokio::test(start_paused = true)]
async fn tokens_grant_their_holders_permissions_and_invalid_ones_are_rate_limited() {
    let api = TestApi::new(Method::Token);
    for (token, reads, changes) in [("root", 200, 200), ("ann", 200, 403), ("guest", 403, 403)] {
        for header in [format!("Bearer {token}"), password("whoever", token)] {
            let headers = [("authorization", &*header)];
            assert_eq!(api.status("/api/clusters", &headers).await, reads, "{token}");
            assert_eq!(api.status(TAKEOVER, &headers).await, changes, "{token}");
        }
    }
    assert_eq!(api.status("/api/clusters", &[]).await, 401);
    let wrong = [("authorization", "Bearer expired")];
    for _ in 0..failures::FAILURES {
        assert_eq!(api.status("/api/clusters", &wrong).await, 401);
    }
    let response = api.ask("/api/clusters", None, &wrong).await;
    assert_eq!(response.status(), 429);
    assert!(response.headers()["retry-after"].to_str().unwrap().parse::<u64>().unwrap() <= 60);
    assert_eq!(
        api.status("/api/clusters", &[("authorization", "Bearer ann")]).await,
        200,
        "other tokens must not be rate-limited"
    );
    tokio::time::advance(failures::PERIOD).await;
    assert_eq!(api.status("/api/clusters", &wrong).await, 401);
}

/// Uses tokens because their verification works with a paused clock. Password attempts are queued in the same way.
#[tokio::test(start_paused = true)]
async fn concurrent_guessing_does_not_block_other_addresses() {
    let api = TestApi::new(Method::Token);
    let ask = |token: &str, from: &str| {
        let request = Request::builder().uri("/api/clusters").header("authorization", format!("Bearer {token}"));
        let mut request = request.body(Body::empty()).unwrap();
        request.extensions_mut().insert(Peer::new(from.parse().unwrap(), None));
        api.router.clone().oneshot(request)
    };
    for number in 0..200 {
        tokio::spawn(ask(&format!("guess-{number}"), "10.0.0.1:4000"));
        // Let the request run until it is queued.
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    assert_eq!(ask("ann", "10.0.0.2:4000").await.unwrap().status(), 200);
}

#[tokio::test]
async fn user_header_is_accepted_only_from_a_trusted_proxy() {
    let proxies = |from: &str| {
        let (user, groups) = (HeaderName::from_static("x-user"), HeaderName::from_static("x-groups"));
        TestApi::new(Method::Proxy(Proxies { from: vec![from.parse().unwrap()], user, groups }))
    };
    let (near, far) = (proxies("10.0.0.0/24"), proxies("10.0.1.0/24"));
    let (root, dba) = (("x-user", "root"), ("x-groups", "people, dba"));
    assert_eq!((near.status(TAKEOVER, &[root]).await, far.status(TAKEOVER, &[root]).await), (200, 403));
    for (headers, changes) in [
        (&[("x-user", "ann")][..], 403),
        (&[("x-user", "ann"), dba], 200),
        (&[dba], 403),
        (&[("x-user", ""), dba], 403),
        (&[("x-user", "ann"), root], 403),
    ] {
        assert_eq!(near.status(TAKEOVER, headers).await, changes, "{headers:?}");
    }
    let named = proxies("ingress");
    for (certificate, changes) in [(Some("ingress"), 200), (Some("ann"), 403), (None, 403)] {
        assert_eq!(named.ask(TAKEOVER, certificate, &[root]).await.status(), changes, "{certificate:?}");
    }
}

/// A page of another site could send a request through an image URL, or use DNS rebinding to point its own name at the
/// loopback address.
#[tokio::test]
async fn cross_site_requests_to_the_loopback_api_are_refused() {
    let api = TestApi::new(Method::None);
    let (host, own) = (("host", "localhost:3000"), ("x-baton", "page"));
    let (site, browser) = (|by| ("sec-fetch-site", by), ("user-agent", "Mozilla/5.0"));
    for (headers, changes) in [
        (&[host][..], 200),
        (&[host, site("same-origin"), own], 200),
        (&[host, site("same-origin")], 403),
        (&[host, site("none")], 403),
        (&[host, site("cross-site"), own], 403),
        (&[host, browser], 403),
        (&[("host", "elsewhere.example:3000"), own], 403),
    ] {
        assert_eq!(api.status(TAKEOVER, headers).await, changes, "{headers:?}");
        assert_eq!(api.backend.requests().len(), usize::from(changes == 200), "{headers:?}");
    }
    let wanted = api.ask("/api/clusters", None, &[("host", "elsewhere.example")]).await;
    assert_eq!(wanted.status(), 403, "reads must be refused too");
    let policy = wanted.headers()["content-security-policy"].to_str().unwrap();
    assert!(policy.starts_with("default-src 'none'") && !policy.contains("unsafe"), "{policy}");
}

#[tokio::test(start_paused = true)]
async fn write_request_completes_after_the_client_disconnects() {
    let (sender, mut ended) = tokio::sync::mpsc::channel(1);
    let slow = move || {
        let sender = sender.clone();
        async move {
            tokio::time::sleep(Duration::from_secs(1)).await;
            sender.send(caller::current().unwrap().to_string()).await.unwrap();
        }
    };
    let power = WriteAccess { users: vec!["root".to_owned()], groups: Vec::new() };
    let access = Access::new(Method::Certificate, power, Arc::new(Names)).unwrap();
    let api = TestApi { backend: FakeBackend::shop(), router: access.guard(Router::new().fallback(slow)) };
    for (path, by) in [(TAKEOVER, Some("root at 10.0.0.1".to_owned())), ("/api/clusters", None)] {
        let left = timeout(Duration::from_millis(10), api.ask(path, Some("root"), &[])).await;
        assert!(left.is_err(), "{path} responded before the client disconnected");
        assert_eq!(timeout(Duration::from_secs(5), ended.recv()).await.ok().flatten(), by, "{path}");
    }
}

#[tokio::test]
async fn request_without_a_peer_address_is_refused() {
    let api = TestApi::new(Method::None);
    let response =
        api.router.oneshot(Request::builder().uri("/api/clusters").body(Body::empty()).unwrap()).await.unwrap();
    assert_eq!(response.status(), 503);
}
