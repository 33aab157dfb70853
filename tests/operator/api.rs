//! Tests the CRDs, the admission policies and the Kubernetes adapters against a real API server.

mod admission;
mod cel;
mod setup;
mod shell;
#[path = "../support/examples.rs"]
mod support;
