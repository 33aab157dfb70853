//! HTTP health checks for proxies: whether a server is the primary, and whether it may serve reads. Every operator
//! replica, leader or standby, responds from its latest view of the cluster.

use axum::{
    extract::{Path, State},
    http::StatusCode,
};

use super::pictures::Pictures;
use crate::core::{
    id::{ClusterKey, ServerAddr},
    status::ClusterView,
};

/// Handles `/clusters/NAMESPACE/NAME/primary/HOST:PORT`. Returns 200 if writes should be routed to the server,
/// otherwise 503.
pub(super) async fn primary(
    state: State<Pictures>,
    path: Path<(String, String, String)>,
) -> (StatusCode, &'static str) {
    answer(&state.0, path.0, |view, server| view.writer.as_ref().is_some_and(|writer| writer.server == *server))
}

/// Handles `/clusters/NAMESPACE/NAME/replica/HOST:PORT`. Returns 200 if reads may be routed to the server, otherwise
/// 503.
pub(super) async fn replica(
    state: State<Pictures>,
    path: Path<(String, String, String)>,
) -> (StatusCode, &'static str) {
    answer(&state.0, path.0, |view, server| view.readers.as_ref().is_some_and(|readers| readers.contains(server)))
}

fn answer(
    pictures: &Pictures,
    (namespace, name, server): (String, String, String),
    is: impl Fn(&ClusterView, &ServerAddr) -> bool,
) -> (StatusCode, &'static str) {
    let Ok(server) = server.parse::<ServerAddr>() else { return (StatusCode::BAD_REQUEST, "not host:port\n") };
    match pictures.view(&ClusterKey { namespace, name }) {
        Some(view) if is(&view, &server) => (StatusCode::OK, "yes\n"),
        Some(_) => (StatusCode::SERVICE_UNAVAILABLE, "no\n"),
        None => (StatusCode::NOT_FOUND, "no such cluster is served\n"),
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::sync::{mpsc, watch};

    use super::*;
    use crate::{
        app::{feed::Wanted, pictures::Door},
        core::{id::Epoch, status::Writer},
        k8s::controller::status::tests::view,
    };

    #[test]
    fn proxy_checks_follow_the_latest_view() {
        let (pictures, key) =
            (Pictures::default(), ClusterKey { namespace: "default".to_owned(), name: "shop".to_owned() });
        let ask = |server: &str| {
            let state = || State(pictures.clone());
            let path = || Path(("default".to_owned(), "shop".to_owned(), server.to_owned()));
            let answers = [primary(state(), path()).now_or_never(), replica(state(), path()).now_or_never()];
            answers.map(|answer| answer.unwrap().0.as_u16()).into()
        };
        assert_eq!(ask("db-1:3306"), (404, 404));
        let (sender, receiver) = watch::channel(None);
        let wanted = watch::channel(Wanted::default()).1;
        pictures.open(&key, Door::new(receiver, mpsc::channel(1).0, wanted));
        assert_eq!(ask("db-1:3306"), (404, 404), "it has not looked yet");
        let (one, other): (ServerAddr, ServerAddr) = ("db-1:3306".parse().unwrap(), "db-2:3306".parse().unwrap());
        let writer = Writer { server: one, epoch: Epoch(3), sure: false };
        let shown = ClusterView { writer: Some(writer), readers: Some([other].into()), ..view() };
        sender.send_replace(Some(shown.clone()));
        assert_eq!((ask("db-1:3306"), ask("db-2:3306"), ask("db-3:3306")), ((200, 503), (503, 200), (503, 503)));
        assert_eq!(ask("db-1"), (400, 400));
        sender.send_replace(Some(ClusterView { writer: None, ..shown }));
        assert_eq!(ask("db-1:3306"), (503, 503));
        drop(sender);
        assert_eq!(ask("db-1:3306"), (404, 404));
    }
}
