//! Baton keeps MySQL replication clusters available from within Kubernetes.
//!
//! `docs/architecture.md` describes the crates and modules.
//!
//! # Examples
//!
//! Parse a manifest. Fields that it omits get their defaults:
//!
//! ```
//! use baton::api::MysqlCluster;
//!
//! let manifest = "
//! apiVersion: mysql.baton.dev/v1alpha1
//! kind: MysqlCluster
//! metadata: { name: shop }
//! spec:
//!   instances: { image: 'mysql:8.4.10', storage: { size: 20Gi } }
//! ";
//! let cluster: MysqlCluster = serde_saphyr::from_str(manifest)?;
//! assert_eq!(cluster.spec.port, 3306);
//! assert_eq!(cluster.spec.instances.map(|instances| instances.count), Some(3));
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
//!
//! Switch a cluster over to the best replica, and wait for the result:
//!
//! ```no_run
//! use baton::{api::MysqlSwitchoverSpec, k8s::requests};
//!
//! # async fn example(client: kube::Client) -> Result<(), Box<dyn std::error::Error>> {
//! let spec: MysqlSwitchoverSpec = serde_json::from_value(serde_json::json!({ "clusterName": "shop" }))?;
//! let record = requests::switchover(&client, "prod", spec).await?;
//! println!("the new primary is {:?}", record.status.and_then(|status| status.new_primary));
//! # Ok(())
//! # }
//! ```

#[doc(inline)]
pub use {
    baton_api::v1alpha1 as api, baton_backup as backup, baton_client::render, baton_convert as import,
    baton_core as core, baton_engine as engine, baton_mysql as mysql, baton_plugin as plugin,
    baton_telemetry as telemetry,
};
#[cfg(any(test, feature = "testing"))]
pub use {baton_testing as testing, baton_testing::on_series};

use baton_api::v1alpha1;

pub mod cli;
pub mod controllers;
pub mod http;
pub(crate) mod http_client;
pub(crate) mod jobs;
pub mod k8s;
pub(crate) mod operator;
