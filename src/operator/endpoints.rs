//! HTTP endpoints for liveness, readiness and metrics, and a separate one for the log level. The handlers read copies
//! of the state and never wait.

use std::{sync::Arc, time::Duration};

use axum::{
    Router,
    extract::{DefaultBodyLimit, FromRequest, Request, State},
    http::StatusCode,
    middleware,
    routing::get,
};
use tokio::{sync::watch, time::timeout};

use crate::{
    http::{
        access::local_clients_only,
        backend::{health_checks, live, orchestrator::ApiBackend},
    },
    telemetry::{
        logging::{LEVEL_LEN_MAX, Level, LevelControl},
        metrics::Metrics,
    },
};

/// Longest wait for the body of a request.
const BODY_TIMEOUT: Duration = Duration::from_secs(5);

/// State that the endpoints read or change.
#[derive(Clone)]
pub(super) struct Endpoints {
    pub(super) metrics: Arc<Metrics>,
    pub(super) ready: watch::Receiver<bool>,
    pub(super) level: LevelControl,
    pub(super) backend: ApiBackend,
}

/// Returns the unauthenticated, read-only HTTP routes for kubelet probes, proxies and the kubectl plugin.
pub(super) fn open(endpoints: &Endpoints) -> Router {
    let checks = Router::new()
        .route("/clusters/{namespace}/{name}/primary/{server}", get(health_checks::primary))
        .route("/clusters/{namespace}/{name}/replica/{server}", get(health_checks::replica))
        .with_state(endpoints.backend.registry.clone());
    Router::new()
        .route("/healthz", get(|| async { "ok\n" }))
        .route("/readyz", get(readyz))
        .with_state(endpoints.clone())
        .merge(checks)
        .merge(live::routes(endpoints.backend.clone()))
}

/// Returns the unauthenticated HTTP routes plus `/metrics`. Only the metrics port uses them, so a NetworkPolicy can
/// restrict scraping.
pub(super) fn open_with_metrics(endpoints: &Endpoints) -> Router {
    open(endpoints).merge(Router::new().route("/metrics", get(scrape)).with_state(endpoints.clone()))
}

/// Returns the route for the loopback admin port: `GET` reads the log level and `PUT` changes it.
pub(super) fn admin(endpoints: &Endpoints) -> Router {
    let level = get(level).put(set_level).layer(DefaultBodyLimit::max(LEVEL_LEN_MAX));
    Router::new()
        .route("/log-level", level)
        .layer(middleware::from_fn(local_clients_only))
        .with_state(endpoints.clone())
}

async fn level(State(endpoints): State<Endpoints>) -> (StatusCode, String) {
    match endpoints.level.get() {
        Ok(level) => (StatusCode::OK, format!("{level}\n")),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")),
    }
}

async fn set_level(State(endpoints): State<Endpoints>, request: Request) -> (StatusCode, String) {
    let text = match timeout(BODY_TIMEOUT, String::from_request(request, &())).await {
        Ok(Ok(text)) => text,
        Ok(Err(rejection)) => return (rejection.status(), format!("{}\n", rejection.body_text())),
        Err(_) => return (StatusCode::REQUEST_TIMEOUT, "the body of the request did not arrive in time\n".to_owned()),
    };
    let level = match text.parse::<Level>() {
        Ok(level) => level,
        Err(error) => return (StatusCode::BAD_REQUEST, format!("{error}\n")),
    };
    match endpoints.level.set(&level) {
        Ok(()) => {
            tracing::warn!(%level, "changed the log level");
            (StatusCode::OK, format!("{level}\n"))
        }
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")),
    }
}

async fn readyz(State(endpoints): State<Endpoints>) -> (StatusCode, &'static str) {
    if *endpoints.ready.borrow() {
        (StatusCode::OK, "ok\n")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "the initial list of resources has not been read yet\n")
    }
}

async fn scrape(State(endpoints): State<Endpoints>) -> (StatusCode, String) {
    match endpoints.metrics.text() {
        Ok(text) => (StatusCode::OK, text),
        Err(error) => (StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")),
    }
}

#[cfg(test)]
mod tests {
    use std::{collections::BTreeSet, io};

    use super::*;
    use crate::{
        http::backend::ui::tests::{api_backend, with_shop},
        telemetry::logging::{Format, subscriber},
    };

    /// Returns the paths and methods of a router. They are parsed from its `Debug` output, because axum has no API for
    /// listing them.
    fn routes(router: &Router) -> Vec<String> {
        let debug = format!("{router:?}");
        let (own, _) = debug.split_once("fallback_router").unwrap();
        let named: BTreeSet<_> = own.split('"').skip(1).step_by(2).collect();
        named.into_iter().map(str::to_owned).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn log_level_whose_body_never_arrives_is_refused() {
        let (_subscriber, level) = subscriber(&"info".parse().unwrap(), Format::Json, io::sink);
        let (metrics, ready) = (Arc::new(Metrics::new("1.2.3").unwrap()), watch::channel(true).1);
        let endpoints = Endpoints { metrics, ready, level, backend: api_backend(&with_shop()).await };
        let body = axum::body::Body::from_stream(futures::stream::pending::<io::Result<String>>());
        assert_eq!(set_level(State(endpoints), Request::new(body)).await.0, StatusCode::REQUEST_TIMEOUT);
    }

    /// These ports have no authentication, so any client that reaches them can use a new route. A route must be
    /// read-only, and must either reveal nothing confidential or require the UID of the MysqlCluster.
    #[tokio::test]
    async fn unauthenticated_ports_expose_only_the_expected_routes() {
        let (_, level) = subscriber(&"info".parse().unwrap(), Format::Json, io::sink);
        let (metrics, ready) = (Arc::new(Metrics::new("1.2.3").unwrap()), watch::channel(true).1);
        let endpoints = Endpoints { metrics, ready, level, backend: api_backend(&with_shop()).await };
        let allowed = [
            "/clusters/{namespace}/{name}/kill/{uid}/{server}",
            "/clusters/{namespace}/{name}/live/{uid}",
            "/clusters/{namespace}/{name}/primary/{server}",
            "/clusters/{namespace}/{name}/recording/{uid}",
            "/clusters/{namespace}/{name}/recover/{uid}",
            "/clusters/{namespace}/{name}/replica/{server}",
            "/healthz",
            "/metrics",
            "/readyz",
            "GET,HEAD",
        ];
        assert_eq!(routes(&open_with_metrics(&endpoints)), allowed);
        assert_eq!(
            routes(&open(&endpoints)),
            allowed.into_iter().filter(|route| *route != "/metrics").collect::<Vec<_>>()
        );
        assert_eq!(routes(&admin(&endpoints)), ["/log-level", "GET,HEAD,PUT"]);
    }
}
