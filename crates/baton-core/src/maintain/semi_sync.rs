//! Managed lossless semi-sync: selects the semi-sync replicas, plans the actions that configure them, and reports the
//! current guarantee.
//!
//! If a commit needs W ACKs, `W + 1` promotable replicas send them, so that one can fail without blocking commits. The
//! others do not, because a failover must stop `N - W + 1` of the N semi-sync replicas (see [`crate::model::durability`]).
//! Each additional one is another server that must be reachable then.

mod auto;
mod context;
mod plan;
mod release;
pub(crate) mod restart;
pub mod selection;
mod state;

pub(crate) use self::auto::disconnections;
pub use self::{
    auto::{hurry_ms, unproven},
    plan::{Plan, plan},
    selection::{Choice, Unmet},
    state::durable,
};
