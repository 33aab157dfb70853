//! Kubernetes building blocks for the controllers, the Jobs and the HTTP API: client configuration, deadlines and
//! request priority, watch caches, leader election, and access to Secrets, Jobs, Events and Baton's custom resources.
//! The control loops are in `controllers`.

pub mod apply;
pub(crate) mod audit;
pub(crate) mod cache;
pub mod changes;
pub mod client;
pub mod conditions;
pub mod deadline;
pub mod events;
pub mod jobs;
pub mod lease;
pub mod mirror;
pub(crate) mod names;
pub(crate) mod priority;
pub mod recovery_switch;
pub mod registrations;
pub(crate) mod replicas;
pub mod requests;
pub(crate) mod restored;
pub mod reviews;
pub mod secrets;
pub mod settings;
pub(crate) mod status;
pub(crate) mod stored_cluster;
pub(crate) mod watches;
pub(crate) mod write_metrics;

#[doc(hidden)]
pub use crate::compat::k8s_paths::*;
