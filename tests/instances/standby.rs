//! Standbys and imports. `dev/test.sh standby` starts two Kubernetes clusters, which share only the links of a test.

mod benchmark;
mod faults;
mod import;
mod pair;
mod replication;
mod repository;
