//! Kubernetes adapter. Reads the custom resources and writes their status, recovery records, Services, Jobs and Events.
//! The decisions behind these writes are made in the core and the engine.

pub mod apply;
pub mod asked;
mod audit;
mod cache;
pub mod changes;
pub mod client;
pub mod conditions;
pub mod controller;
pub mod deadline;
pub mod events;
pub mod exports;
pub mod fleets;
pub mod hooks;
pub mod jobs;
pub mod lease;
pub mod mirror;
pub(crate) mod names;
pub mod operations;
pub mod past;
pub mod records;
pub mod registrations;
pub mod reviews;
pub mod routing;
pub mod secrets;
pub mod settings;
pub mod switch;
pub mod switchovers;
