//! HTTP health checks for proxies: whether a server is the primary, and whether it may serve reads. Every operator
//! replica, leader or standby, responds from the latest cluster state that it has.

use axum::{
    extract::{Path, State},
    http::StatusCode,
};

use crate::{
    controllers::shared::registry::{ClusterHandle, ClusterRegistry},
    core::{
        model::id::{ClusterKey, ServerAddr},
        report::status::ClusterView,
    },
};

/// Handles `/clusters/NAMESPACE/NAME/primary/HOST:PORT`. Returns 200 if writes should be routed to the server,
/// otherwise 503.
pub(crate) async fn primary(
    state: State<ClusterRegistry>,
    path: Path<(String, String, String)>,
) -> (StatusCode, &'static str) {
    respond(&state.0, path.0, |view, server| {
        !view.is_standby() && view.writer.as_ref().is_some_and(|writer| writer.server == *server)
    })
    .await
}

/// Handles `/clusters/NAMESPACE/NAME/replica/HOST:PORT`. Returns 200 if reads may be routed to the server, otherwise
/// 503.
pub(crate) async fn replica(
    state: State<ClusterRegistry>,
    path: Path<(String, String, String)>,
) -> (StatusCode, &'static str) {
    respond(&state.0, path.0, |view, server| view.readers.as_ref().is_some_and(|readers| readers.contains(server)))
        .await
}

async fn respond(
    registry: &ClusterRegistry,
    (namespace, name, server): (String, String, String),
    is_target: impl Fn(&ClusterView, &ServerAddr) -> bool,
) -> (StatusCode, &'static str) {
    let Ok(server) = server.parse::<ServerAddr>() else {
        return (StatusCode::BAD_REQUEST, "invalid server address: expected HOST:PORT\n");
    };
    let key = ClusterKey { namespace, name };
    let view = match registry.handle(&key).filter(ClusterHandle::is_remote) {
        Some(handle) => handle.query().await.and_then(|state| state.view.clone()),
        None => registry.view(&key),
    };
    match view {
        Some(view) if is_target(&view, &server) => (StatusCode::OK, "yes\n"),
        Some(_) => (StatusCode::SERVICE_UNAVAILABLE, "no\n"),
        None => (StatusCode::NOT_FOUND, "cluster not found, or not managed by this operator\n"),
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::sync::{mpsc, watch};

    use super::*;
    use crate::{
        controllers::{cluster::status::tests::view, model::resources::ClusterResources},
        core::{model::id::Epoch, report::status::Writer},
    };

    #[test]
    fn proxy_checks_follow_the_latest_view() {
        let (registry, key) =
            (ClusterRegistry::default(), ClusterKey { namespace: "default".to_owned(), name: "shop".to_owned() });
        let ask = |server: &str| {
            let state = || State(registry.clone());
            let path = || Path(("default".to_owned(), "shop".to_owned(), server.to_owned()));
            let responses = [primary(state(), path()).now_or_never(), replica(state(), path()).now_or_never()];
            responses.map(|response| response.unwrap().0.as_u16()).into()
        };
        assert_eq!(ask("db-1:3306"), (404, 404));
        let (sender, receiver) = watch::channel(None);
        let resources = watch::channel(ClusterResources::default()).1;
        registry.open(&key, ClusterHandle::new(receiver, mpsc::channel(1).0, resources));
        assert_eq!(ask("db-1:3306"), (404, 404), "no server has been probed yet");
        let (one, other): (ServerAddr, ServerAddr) = ("db-1:3306".parse().unwrap(), "db-2:3306".parse().unwrap());
        let writer = Writer { server: one, epoch: Epoch(3), sure: false };
        let current = ClusterView { writer: Some(writer), readers: Some([other].into()), ..view() };
        sender.send_replace(Some(current.clone()));
        assert_eq!((ask("db-1:3306"), ask("db-2:3306"), ask("db-3:3306")), ((200, 503), (503, 200), (503, 503)));
        assert_eq!(ask("db-1"), (400, 400));
        sender.send_replace(Some(ClusterView { writer: None, ..current }));
        assert_eq!(ask("db-1:3306"), (503, 503));
        drop(sender);
        assert_eq!(ask("db-1:3306"), (404, 404));
    }
}
