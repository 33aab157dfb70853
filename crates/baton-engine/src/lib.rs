//! Baton's engine. One task per cluster merges probe results into a snapshot and evaluates it. On the leader, the task
//! also executes the resulting actions. All access to MySQL, Kubernetes and time goes through the traits in `ports`.

pub mod clock;
pub mod cluster;
pub mod cluster_state;
pub mod decide;
mod dry_run;
pub mod facts;
pub mod job_executor;
pub mod ports;
pub mod probe_schedule;
pub mod rebuild;
pub mod recording;
pub mod recovery_limiter;
pub mod repair_plan;
mod requests;
pub mod runner;
mod scheduler;
mod standby;
#[cfg(test)]
mod tests;
mod view;
pub mod what_if;
