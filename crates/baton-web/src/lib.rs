//! The operator's HTTP interface: the orchestrator-compatible API and the web UI, behind one authentication layer.
//!
//! | Module | Work | The operator implements |
//! | --- | --- | --- |
//! | [`access`] | the listener, authentication and authorization | [`access::tokens::Reviews`] |
//! | [`orchestrator`] | the calls under `/api` | [`orchestrator::Clusters`] |
//! | [`openapi`] | the description of those calls | |
//! | [`ui`] | the pages under `/web` | [`ui::Source`] |
//!
//! Handlers read cached state and write Kubernetes resources through these traits, so nothing that keeps a cluster
//! available ever waits for an HTTP request.

pub mod access;
pub mod openapi;
pub mod orchestrator;
pub mod ui;
