//! The HTTP interface: the orchestrator-compatible API and the web page. Handlers read cached state and write
//! Kubernetes resources, so nothing that keeps a cluster available ever waits for an HTTP request.

pub mod access;
pub mod backend;
pub mod openapi;
pub mod orchestrator;
pub mod ui;
