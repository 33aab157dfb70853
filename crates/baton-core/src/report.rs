//! Information for users and other systems: the status of a cluster, failover predictions, warnings about the spec and
//! Consul keys. Also escapes and redacts text before it is shown.

pub mod consul_keys;
pub mod failover_time;
pub mod live;
pub mod prediction;
pub mod printable;
pub mod readiness;
pub mod reason;
pub mod receiver_errors;
pub mod redact;
pub mod server_death;
pub mod share;
pub mod status;
pub mod warnings;
