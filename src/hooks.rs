//! Built-in hooks, which `baton hook` runs in a separate Job.

pub mod fill;
pub mod http;
