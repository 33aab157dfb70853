//! Observability: logs, metrics, traces, alerts and dashboards.
//!
//! Each reportable event is a struct in [`event`]. Its `emit` method both logs it and updates the metrics, so the two
//! always agree and all log lines of one kind have the same fields.

pub mod event;
pub mod logging;
pub mod metrics;
pub mod monitoring;
pub mod trace;
