//! Data sources of the HTTP handlers. They read the state of the running controllers and write Kubernetes resources.

pub(crate) mod health_checks;
pub(crate) mod live;
pub(crate) mod orchestrator;
pub(crate) mod reload;
pub(crate) mod token_review;
pub(crate) mod ui;
