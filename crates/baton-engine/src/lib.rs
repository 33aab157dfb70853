//! Baton's engine. One task per cluster merges probe results into a snapshot and evaluates it. On the leader, the task
//! also executes the resulting actions. All access to MySQL, Kubernetes and time goes through the traits in `ports`.

mod calm;
pub mod carry;
pub mod clock;
pub mod cluster;
mod compat;
pub mod decide;
pub mod facts;
pub mod foresee;
pub mod outlook;
pub mod picture;
pub mod ports;
pub mod rebuild;
pub mod recording;
pub mod recover;
mod rehearsal;
mod requests;
#[cfg(test)]
mod tests;
pub mod turns;
mod view;
pub mod watching;
