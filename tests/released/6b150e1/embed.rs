//! A program written against release 6b150e1 that runs the operator in its own process.

use std::net::SocketAddr;

use baton::{
    app::{self, AppError, Settings},
    core::election::Timing,
    http::access::{self, Method, Power},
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
        power: Power::default(),
        tls: None,
        // The only line that 6b150e1 did not need. Release 0b8b100 requires this field of the same type.
        timestamps: Default::default(),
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
    };
    app::run(settings, stop).await
}
