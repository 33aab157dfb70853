//! Reads, changes and describes Baton's resources through the Kubernetes API. The operator and the plugin share this code.
//!
//! [`client`] and [`deadline`] connect to the API server. [`changes`], [`registrations`] and [`requests`] write on behalf of
//! a user. [`records`] and [`pods`] convert objects to the core's types, and [`render`] converts them to text.

pub mod apply;
pub mod changes;
pub mod client;
pub mod conditions;
pub mod deadline;
pub mod names;
pub mod pods;
pub mod records;
pub mod registrations;
pub mod render;
pub mod requests;
pub mod restored;
#[cfg(any(test, feature = "testing"))]
pub mod testing;
