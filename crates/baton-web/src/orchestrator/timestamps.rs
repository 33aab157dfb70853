//! Format of the timestamps in the API's responses.
//!
//! orchestrator passes on what its database driver returns: `2026-01-02 03:04:05` with a MySQL backend, and RFC 3339 with
//! SQLite. There are clients for both.

use axum::{
    Router,
    extract::Request,
    middleware::{self, Next},
};
use jiff::{Timestamp, tz::TimeZone};

/// Format of timestamps. All are in UTC.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Timestamps {
    /// RFC 3339 for the times of a recovery and the end of a downtime, which Kubernetes operators parse. MySQL's format elsewhere.
    #[default]
    Mixed,
    /// `2026-01-02 03:04:05` everywhere.
    Mysql,
    /// `2026-01-02T03:04:05Z` everywhere.
    Rfc3339,
}

tokio::task_local! {
    /// Timestamp format for the request that this task handles.
    static FORMAT: Timestamps;
}

impl Timestamps {
    /// Makes the router `api` use this timestamp format in its responses.
    pub fn apply(self, api: Router) -> Router {
        api.layer(middleware::from_fn(move |request: Request, next: Next| FORMAT.scope(self, next.run(request))))
    }
}

/// Formats `at` as configured. `mixed` is the field's format under [`Timestamps::Mixed`].
pub(super) fn format(at: Timestamp, mixed: Timestamps) -> String {
    let configured = FORMAT.try_with(|format| *format).unwrap_or_default();
    let format = if configured == Timestamps::Mixed { mixed } else { configured };
    let pattern = if format == Timestamps::Rfc3339 { "%Y-%m-%dT%H:%M:%SZ" } else { "%Y-%m-%d %H:%M:%S" };
    at.to_zoned(TimeZone::UTC).strftime(pattern).to_string()
}

/// Formats a field that clients parse as RFC 3339.
pub(super) fn rfc3339_stamp(at: Timestamp) -> String {
    format(at, Timestamps::Rfc3339)
}
