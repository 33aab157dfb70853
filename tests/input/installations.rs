//! Clusters that Baton did not build: with filters, feeds, readers, locks, events and unusual settings.

#[path = "installations/channels.rs"]
mod channels;
#[path = "installations/credentials.rs"]
mod credentials;
#[path = "installations/data.rs"]
mod data;
#[path = "installations/harmless.rs"]
mod harmless;
#[path = "installations/readiness.rs"]
mod readiness;
#[path = "installations/reports.rs"]
mod reports;
#[path = "installations/restarts.rs"]
mod restarts;
#[path = "installations/site.rs"]
mod site;
#[path = "installations/topology.rs"]
mod topology;
#[path = "installations/untidy.rs"]
mod untidy;
