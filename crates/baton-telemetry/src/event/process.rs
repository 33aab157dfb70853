//! Telemetry events for the startup and shutdown of the operator.

use std::net::SocketAddr;

use crate::{event::Event, metrics::Metrics};

/// The operator started.
#[derive(Debug, Clone, Copy)]
pub struct Started<'a> {
    /// Baton version.
    pub version: &'a str,
    /// Identity of this operator replica in the leader election.
    pub identity: &'a str,
    /// Watched namespaces, separated by commas, or `all`.
    pub namespaces: &'a str,
}

impl Event for Started<'_> {
    fn emit(&self, _: &Metrics) {
        let Self { version, identity, namespaces } = self;
        tracing::info!(version, identity, namespaces, "starting the operator");
    }
}

/// An HTTP server of the operator started listening.
#[derive(Debug, Clone, Copy)]
pub struct Listening {
    /// Description of the endpoints, for the log line.
    pub what: &'static str,
    /// Listen address.
    pub address: SocketAddr,
}

impl Event for Listening {
    fn emit(&self, _: &Metrics) {
        let Self { what, address } = self;
        tracing::info!(what, %address, "HTTP server is listening");
    }
}

/// A stage of the operator's shutdown finished or timed out.
#[derive(Debug, Clone, Copy)]
pub struct StageStopped {
    /// Name of the shutdown stage.
    pub stage: &'static str,
    /// Duration of the shutdown stage, in milliseconds.
    pub took_ms: u64,
    /// Whether the shutdown stage finished before its timeout. If not, the shutdown continued without it.
    pub in_time: bool,
}

impl Event for StageStopped {
    fn emit(&self, _: &Metrics) {
        let Self { stage, took_ms, in_time } = self;
        if *in_time {
            tracing::info!(stage, took_ms, "shutdown stage finished");
        } else {
            tracing::warn!(stage, took_ms, "shutdown stage timed out; continuing the shutdown");
        }
    }
}
