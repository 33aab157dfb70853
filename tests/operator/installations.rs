//! Tests Baton on existing installations with replication filters, channels from external sources, binary log readers,
//! locks, scheduled events and unusual settings.

mod channels;
mod combined;
mod credentials;
mod data;
mod evidence;
mod harmless;
mod readiness;
mod reports;
mod restarts;
mod setbacks;
mod site;
mod topology;
