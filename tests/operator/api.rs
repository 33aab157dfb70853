//! Tests the CRDs, the admission policies and the Kubernetes adapters against a real API server.

mod adapters;
mod admission;
mod admission_instances;
mod cel;
mod defaults;
mod setup;
#[path = "../support/examples.rs"]
mod support;
