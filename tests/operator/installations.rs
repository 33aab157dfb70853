//! Clusters that Baton did not build: with filters, feeds, readers, locks, events and unusual settings.

mod channels;
mod credentials;
mod data;
mod harmless;
mod readiness;
mod reports;
mod restarts;
mod site;
mod topology;
mod untidy;
