//! The HTTP interface. The crate `baton-web` has the handlers of the orchestrator-compatible API and the web UI, and
//! `backend` connects them to the controllers.

pub(crate) mod backend;

pub use baton_web::{access, openapi, orchestrator, ui};
