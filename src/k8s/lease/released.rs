//! Watches for a release of the Lease, so that a standby can take over without waiting for its next poll.
//!
//! The watch is only a hint. The election reads the Lease itself before it acts, so a late, stale or forbidden watch
//! only costs time.

use std::{pin::Pin, time::Duration};

use futures::{Stream, StreamExt, future};
use k8s_openapi::api::coordination::v1::Lease;
use kube::{
    Api,
    runtime::{
        WatchStreamExt,
        utils::Backoff,
        watcher::{self, Event, watcher},
    },
};

use super::{Settings, pod, wire};

/// Timeout of one watch request, in seconds. It limits how long a silently dropped connection goes unnoticed.
const WATCH_S: u32 = 60;

/// The watch on one Lease.
#[derive(derive_more::Debug)]
pub(super) struct Releases {
    #[debug(skip)]
    stream: Pin<Box<dyn Stream<Item = ()> + Send>>,
}

impl Releases {
    /// Starts watching the Lease. A failed watch is restarted after `pause`.
    pub(super) fn of(api: Api<Lease>, settings: &Settings, pause: Duration) -> Self {
        let config = watcher::Config::default().fields(&format!("metadata.name={}", settings.name)).timeout(WATCH_S);
        let me = pod(&settings.identity).to_owned();
        let stream = watcher(api, config).backoff(ConstantBackoff(pause));
        let stream = stream.filter_map(move |event| future::ready(release(event, &me)));
        Self { stream: Box::pin(stream) }
    }

    /// Waits until the watch shows that the Lease is released. A release between two calls is reported by the next
    /// call.
    pub(super) async fn next(&mut self) {
        if self.stream.next().await.is_none() {
            future::pending::<()>().await;
        }
    }
}

fn release(event: Result<Event<Lease>, watcher::Error>, me: &str) -> Option<()> {
    match event {
        Ok(Event::Apply(lease) | Event::InitApply(lease)) => {
            // If a successor was requested, only that pod reacts immediately. The other standbys wait for their next
            // poll.
            let passed_over = wire::handover_request(&lease).is_some_and(|(_, to)| !me.contains(to));
            wire::record(&lease).filter(|record| record.is_released() && !passed_over).map(|_| ())
        }
        Ok(Event::Delete(_) | Event::Init | Event::InitDone) => None,
        Err(error) => {
            tracing::debug!(%error, "failed to watch the leader election Lease; polling continues");
            None
        }
    }
}

/// Backoff with a constant delay.
#[derive(Debug)]
struct ConstantBackoff(Duration);

impl Iterator for ConstantBackoff {
    type Item = Duration;

    fn next(&mut self) -> Option<Duration> {
        Some(self.0)
    }
}

impl Backoff for ConstantBackoff {
    fn reset(&mut self) {}
}
