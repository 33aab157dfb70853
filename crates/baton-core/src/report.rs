//! Information for users: the status of a cluster, predictions of a failover, and warnings about the spec.

pub mod consul_keys;
pub mod live;
pub mod prediction;
#[doc(hidden)]
pub mod printable;
pub mod readiness;
pub mod reason;
#[doc(hidden)]
pub mod redact;
pub mod server_death;
pub mod status;
#[doc(hidden)]
pub mod warnings;
