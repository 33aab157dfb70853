//! The endpoint at which the archiver and a backup Job get their assignment from the operator.

use std::{
    io,
    net::SocketAddr,
    path::PathBuf,
    sync::{Arc, OnceLock},
};

use axum::{Json, Router, body::Bytes, http::StatusCode, routing::post};
use baton_http::listener;
use serde::Serialize;
use tokio::sync::{mpsc, watch};

use crate::protocol::{ASSIGN, Assignment};

/// Serves the endpoint until the process ends, and answers each request with `report`. Returns when the first
/// assignment has arrived.
pub async fn listen<R: Serialize + Send + 'static>(
    address: SocketAddr,
    tls: PathBuf,
    report: impl Fn() -> R + Clone + Send + Sync + 'static,
) -> io::Result<watch::Receiver<Assignment>> {
    let (current, (first, mut arrived)) = (Arc::new(OnceLock::new()), mpsc::channel(1));
    let assign = move |body: Bytes| async move {
        // The parser's message can quote a password.
        let assignment: Assignment = serde_json::from_slice(&body)
            .map_err(|_| (StatusCode::BAD_REQUEST, "the body is not an assignment of this version of Baton"))?;
        let sender = current.get_or_init(|| {
            let (sender, receiver) = watch::channel(assignment.clone());
            drop(first.try_send(receiver));
            sender
        });
        sender.send_if_modified(|old| std::mem::replace(old, assignment) != *old);
        Ok::<_, (StatusCode, &str)>(Json(report()))
    };
    let (socket, router) = (listener::bind(address).await?, Router::new().route(ASSIGN, post(assign)));
    tokio::spawn(listener::serve(socket, Some(tls), router));
    arrived.recv().await.ok_or_else(|| io::Error::other("the control port has closed"))
}
