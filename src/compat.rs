//! Names and signatures of earlier releases that the library keeps for existing programs. Baton itself uses none of them.
//!
//! This file has the former names, which are hidden from the documentation. Its modules have the signatures with the
//! frozen structs of [`crate::api`]. Each converts its arguments, and calls the code for the complete types.

pub(crate) mod client;
pub(crate) mod controllers;
pub mod import;
pub mod plugin;
pub(crate) mod ui;

use std::{collections::BTreeSet, time::Duration};

use crate::{
    api::mysql_registration::{AuditEntry, MaintenanceWindow},
    controllers::{
        cluster::status::StatusInput,
        failover::{
            records::{Records, executor::DelegationState, hooks::HookRunState},
            switchovers::Switchovers,
        },
        fleet::resource::{Fleet, Fleets, SyncResult},
        routing::{
            clients::{
                consul::{ConsulError, ConsulKeys},
                dns::{DnsError, DnsRoute},
                haproxy::{BackendServer, HaProxyError},
                proxysql::{AdminInterface, Group, ProxySqlError},
            },
            services::{Routing, RoutingError, ServiceConfig, readers::Readers},
        },
    },
    core::{
        failover::recovery::{Recovery, Switchover},
        model::id::ServerAddr,
    },
    engine::ports::JournalError,
    http::orchestrator::cluster::Cluster,
    k8s::{
        deadline::CallError,
        jobs::{Jobs, diagnostics::PodResult},
        recovery_switch::Switch,
    },
};

pub use crate::{controllers::routing::clients as routing, render as words};

/// Converts a frozen struct to its complete type, or the reverse.
fn convert<A: Clone + Into<B>, B>(given: &A) -> B {
    given.clone().into()
}

/// The former location of [`crate::http_client`].
pub mod hooks {
    pub use crate::http_client::{self as http, fill};
}

/// The former name of [`crate::operator`], with the modules that it had.
#[doc(hidden)]
pub mod app {
    pub use crate::{
        controllers::failover::traces,
        http::backend::reload,
        jobs::{export, failover as job},
        operator::*,
    };

    use std::{collections::BTreeSet, net::SocketAddr};

    use tokio_util::sync::CancellationToken;

    use crate::{core::election::Timing, http::access, operator, telemetry::logging::LevelControl};

    /// The fields that [`operator::Settings`] had under this path. The features that came later are off.
    #[derive(Debug, Clone)]
    pub struct Settings {
        pub namespaces: Vec<String>,
        pub nodes: bool,
        pub lease_name: String,
        pub lease_namespace: String,
        pub timing: Timing,
        pub listen: BTreeSet<SocketAddr>,
        pub admin: SocketAddr,
        pub api: access::Settings,
        pub level: LevelControl,
        pub pod_name: String,
        pub jobs: Option<JobSettings>,
        pub traces: Option<traces::Settings>,
        pub files: Option<reload::Files>,
    }

    impl From<Settings> for operator::Settings {
        fn from(given: Settings) -> Self {
            Self {
                namespaces: given.namespaces,
                nodes: given.nodes,
                lease_name: given.lease_name,
                lease_namespace: given.lease_namespace,
                timing: given.timing,
                sharding: None,
                listen: given.listen,
                metrics: None,
                allowed_routes: Default::default(),
                admin: given.admin,
                api: given.api,
                level: given.level,
                pod_name: given.pod_name,
                jobs: given.jobs,
                instances: None,
                backups: None,
                users: false,
                traces: given.traces,
                files: given.files,
            }
        }
    }

    /// Calls [`operator::run`] with either kind of settings.
    pub async fn run(settings: impl Into<operator::Settings>, stop: CancellationToken) -> Result<(), AppError> {
        operator::run(settings.into(), stop).await
    }
}

/// Former modules of [`crate::k8s`].
pub(crate) mod k8s_paths {
    pub use super::controllers::hooks;
    pub use crate::{
        controllers::{
            cluster as controller,
            failover::{operations, records, retention as past, switchovers},
            fleet::resource as fleets,
            quarantine::export_job as exports,
            routing::services as routing,
        },
        k8s::{recovery_switch as switch, requests as asked},
    };
}

#[doc(hidden)]
impl Fleet {
    pub fn wishes_as(&self, other: &Self) -> bool {
        Self::has_same_spec(self, other)
    }
}

#[doc(hidden)]
impl Fleets {
    pub async fn show(&self, fleet: &Fleet, found: Option<&SyncResult>) -> Result<(), CallError> {
        Self::write_status(self, fleet, found).await
    }
}

#[doc(hidden)]
impl Cluster {
    pub fn rest(&self, addr: &ServerAddr) -> Option<MaintenanceWindow> {
        Self::maintenance_window(self, addr)
    }

    pub fn head(&self) -> Option<&ServerAddr> {
        Self::primary(self)
    }
}

#[doc(hidden)]
impl StatusInput {
    pub fn under_way(&self) -> bool {
        Self::is_recovering(self)
    }

    pub fn silent(&self) -> bool {
        Self::primary_unreachable(self)
    }
}

#[doc(hidden)]
impl Jobs {
    pub async fn told(&self, namespace: &str, uid: &str) -> Option<Result<PodResult, String>> {
        Self::pod_result(self, namespace, uid).await
    }
}

#[doc(hidden)]
impl Records {
    pub async fn look(&self, name: &str, identity: &str) -> Result<DelegationState, JournalError> {
        Self::read_delegation_state(self, name, identity).await
    }

    pub async fn leave(&self, recovery: &Recovery) -> Result<(), JournalError> {
        Self::delegate_to_job(self, recovery).await
    }

    pub async fn ran(&self, recovery: &Recovery, runs: &[HookRunState]) -> Result<(), JournalError> {
        Self::save_hook_runs(self, recovery, runs).await
    }

    pub async fn doubt(&self, addr: &ServerAddr, record: &str, reason: &str) -> Result<(), JournalError> {
        Self::mark_possibly_confirmed(self, addr, record, reason).await
    }
}

#[doc(hidden)]
impl Routing {
    pub fn wish(&self) -> &ServiceConfig {
        Self::config(self)
    }
}

#[doc(hidden)]
impl Readers {
    pub async fn lead(
        &self,
        config: &ServiceConfig,
        to: &BTreeSet<ServerAddr>,
        leaving: &BTreeSet<ServerAddr>,
    ) -> Result<bool, RoutingError> {
        Self::route_to(self, config, to, leaving).await
    }
}

#[doc(hidden)]
impl Switch {
    pub fn deeds(&self) -> Vec<AuditEntry> {
        Self::audit_entries(self)
    }
}

#[doc(hidden)]
impl Switchovers {
    pub async fn ran(&self, switchover: &Switchover, runs: &[HookRunState]) -> Result<(), JournalError> {
        Self::save_hook_runs(self, switchover, runs).await
    }
}

#[doc(hidden)]
impl ConsulKeys {
    pub async fn lead_to(&self, to: &ServerAddr, epoch: u64, limit: Duration) -> Result<bool, ConsulError> {
        Self::point_to(self, to, epoch, limit).await
    }
}

#[doc(hidden)]
impl DnsRoute {
    pub async fn lead_to(&self, host: &str, epoch: u64, limit: Duration) -> Result<bool, DnsError> {
        Self::point_to(self, host, epoch, limit).await
    }
}

#[doc(hidden)]
impl BackendServer {
    pub async fn lead_to(&self, to: &ServerAddr, limit: Duration) -> Result<bool, HaProxyError> {
        Self::point_to(self, to, limit).await
    }
}

#[doc(hidden)]
impl AdminInterface {
    pub async fn lead_to(&self, groups: &[Group], limit: Duration) -> Result<bool, ProxySqlError> {
        Self::point_to(self, groups, limit).await
    }
}
