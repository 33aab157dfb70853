//! Runs Baton's proxy for a cluster with `spec.routing.proxy`.
//!
//! ```text
//! recovery (cluster/ports.rs) --+
//!                               +--> target --> one sender per pod --> reports --+--> Service, condition, metrics
//! engine's view ----------------+                                                +--> counts in the records
//! ```
//!
//! The proxies never decide anything about the servers, and no failover waits for them. While none of them works, the
//! Service points to the primary itself.

mod accounts;
mod handle;
mod health;
mod objects;
mod pods;
mod reconcile;
mod records;
mod sender;
mod target;

use std::{sync::Arc, time::Duration};

use tokio::sync::watch;

pub(crate) use self::handle::Proxies;
use super::{
    routing::{RouteContext, services::Routing},
    tasks::{Task, spawn},
};

/// Longest time for which a proxy that shuts down waits for its connections.
pub(crate) const DRAIN_MAX: Duration = Duration::from_secs(50);

/// Starts the task that maintains a cluster's proxies. Returns it with the handle through which recoveries direct them.
pub(crate) fn start(context: RouteContext, routing: watch::Receiver<Option<Arc<Routing>>>) -> (Proxies, Task) {
    let proxies = Proxies::new(context.clone());
    (proxies.clone(), spawn(reconcile::run(context, routing, proxies)))
}
