//! Kubernetes building blocks for the controllers, the Jobs and the HTTP API: client configuration, deadlines and
//! request priority, watch caches, leader election, and access to Secrets, Jobs, Events and Baton's custom resources.
//! The control loops are in `controllers`.

pub(crate) mod audit;
pub(crate) mod cache;
pub(crate) mod events;
pub mod jobs;
pub mod lease;
pub(crate) mod priority;
pub(crate) mod recovery_switch;
pub(crate) mod replicas;
pub mod reviews;
pub(crate) mod secrets;
pub(crate) mod settings;
pub(crate) mod status;
pub(crate) mod stored_cluster;
pub(crate) mod watches;
pub(crate) mod write_metrics;

#[doc(inline)]
pub use baton_client::requests;
pub(crate) use baton_client::{apply, client, conditions, deadline, names, restored};

use std::sync::LazyLock;

use kube::api::{PatchParams, PostParams};

use crate::v1alpha1::FIELD_MANAGER;

/// Parameters that name the operator as the field manager.
pub(crate) static POST: LazyLock<PostParams> =
    LazyLock::new(|| PostParams { field_manager: Some(FIELD_MANAGER.to_owned()), ..PostParams::default() });
pub(crate) static PATCH: LazyLock<PatchParams> = LazyLock::new(|| PatchParams::apply(FIELD_MANAGER));
