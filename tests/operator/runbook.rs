//! Tests failovers with a pre-check, a Job and post-hooks, on servers as users of orchestrator have them.

mod delivery;
mod fleet;
mod servers;
mod site;
mod waiting;
