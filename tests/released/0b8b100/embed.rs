//! A program written against release 0b8b100 that runs the operator in its own process.

use std::net::SocketAddr;

use baton::{
    controllers::routing::allowed::AllowedRoutes,
    core::election::Timing,
    http::{
        access::{self, Method, WriteAccess},
        orchestrator::timestamps::Timestamps,
    },
    operator::{self, AppError, Settings},
    telemetry::logging::{self, Format},
};
use tokio_util::sync::CancellationToken;

/// Manages the clusters of `namespace` until `stop` is cancelled.
pub async fn run(
    namespace: &str,
    [health, admin, address]: [SocketAddr; 3],
    stop: CancellationToken,
) -> Result<(), AppError> {
    let (_subscriber, level) = logging::subscriber(&"info".parse().unwrap(), Format::Json, std::io::sink);
    let api = access::Settings {
        address,
        prefix: String::new(),
        method: Method::None,
        power: WriteAccess::default(),
        tls: None,
        timestamps: Timestamps::Rfc3339,
    };
    let settings = Settings {
        namespaces: vec![namespace.to_owned()],
        nodes: false,
        lease_name: "baton".to_owned(),
        lease_namespace: namespace.to_owned(),
        timing: Timing::SLOW,
        listen: [health].into(),
        admin,
        api,
        level,
        pod_name: "embedded".to_owned(),
        jobs: None,
        traces: None,
        files: None,
        sharding: None,
        metrics: Some(health),
        allowed_routes: AllowedRoutes::default(),
        instances: None,
        backups: None,
        users: false,
    };
    operator::run(settings, stop).await
}
