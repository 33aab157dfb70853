//! Conversion of orchestrator and MHA configuration files to Baton manifests.

#[doc(inline)]
pub use baton_convert::{Options, Refused, hook, pattern, report, settings, shell, text};

/// Result of an import.
#[derive(Debug, Clone)]
pub struct Imported {
    /// Objects to apply, in order. Empty if the import found no cluster.
    pub objects: Vec<manifest::Object>,
    /// Report on how each setting was handled.
    pub report: report::Report,
}

fn imported(baton_convert::Imported { objects, report }: baton_convert::Imported) -> Imported {
    Imported { objects: objects.into_iter().map(manifest::frozen).collect(), report }
}

/// The clusters to create, and their servers.
pub mod clusters {
    pub use baton_convert::clusters::*;

    #[doc(hidden)]
    pub use self::detect_only_spec as watched;

    /// Returns the entry of `spec.servers` for an address.
    #[must_use]
    pub fn server(addr: &crate::core::model::id::ServerAddr) -> crate::api::mysql_cluster::Server {
        baton_convert::clusters::server(addr).into()
    }

    /// Returns a default spec in which all failover modes are `DetectOnly`.
    #[must_use]
    pub fn detect_only_spec(secret_name: String) -> crate::api::MysqlClusterSpec {
        baton_convert::clusters::detect_only_spec(secret_name).into()
    }
}

/// Conversion of MHA's configuration.
pub mod mha {
    pub use baton_convert::mha::*;

    use super::{Imported, Options, Refused};

    /// Converts an application's file, with the global file if there is one.
    ///
    /// # Errors
    /// [`Refused`].
    pub fn import(text: &str, global: Option<&str>, name: &str, options: &Options) -> Result<Imported, Refused> {
        baton_convert::mha::import(text, global, name, options).map(super::imported)
    }
}

/// Conversion of orchestrator's configuration.
pub mod orchestrator {
    pub use baton_convert::orchestrator::*;

    use super::{Imported, Options, Refused};

    /// Converts a configuration file.
    ///
    /// # Errors
    /// [`Refused`].
    pub fn import(text: &str, clusters: &Clusters, options: &Options) -> Result<Imported, Refused> {
        baton_convert::orchestrator::import(text, clusters, options).map(super::imported)
    }
}

/// Generation of YAML manifests for `kubectl apply`. Fields that have their schema default are omitted.
pub mod manifest {
    use baton_convert::manifest as current;
    pub use baton_convert::manifest::*;
    use k8s_openapi::api::core::v1::Secret;

    use super::{Options, Refused};
    use crate::{
        api::{MysqlCluster, MysqlClusterSpec, MysqlFleet, crds::RenderError},
        compat::convert,
    };

    /// An object of a manifest.
    #[derive(Debug, Clone)]
    pub enum Object {
        /// The Secret with the MySQL account.
        Secret(Box<Secret>),
        /// One cluster.
        Cluster(Box<MysqlCluster>),
        /// A fleet of clusters.
        Fleet(Box<MysqlFleet>),
    }

    pub(super) fn frozen(object: current::Object) -> Object {
        match object {
            current::Object::Secret(secret) => Object::Secret(secret),
            current::Object::Cluster(cluster) => Object::Cluster(Box::new((*cluster).into())),
            current::Object::Fleet(fleet) => Object::Fleet(fleet),
        }
    }

    fn complete(object: &Object) -> current::Object {
        match object.clone() {
            Object::Secret(secret) => current::Object::Secret(secret),
            Object::Cluster(cluster) => current::Object::Cluster(Box::new((*cluster).into())),
            Object::Fleet(fleet) => current::Object::Fleet(fleet),
        }
    }

    /// Builds the Secret with the MySQL account, unless `options` names an existing one.
    #[must_use]
    pub fn secret(keys: &[(&str, String)], options: &Options) -> Option<Object> {
        current::secret(keys, options).map(frozen)
    }

    /// Builds one `MysqlCluster` for each name and spec.
    #[must_use]
    pub fn clusters(specs: Vec<(String, MysqlClusterSpec)>, options: &Options) -> Vec<Object> {
        let specs = specs.into_iter().map(|(name, spec)| (name, spec.into()));
        current::clusters(specs.collect(), options).into_iter().map(frozen).collect()
    }

    /// Builds one `MysqlFleet` for all clusters.
    ///
    /// # Errors
    /// [`Refused`] if one template and a list of seeds cannot describe the clusters.
    pub fn fleet(name: &str, specs: &[(String, MysqlClusterSpec)], options: &Options) -> Result<Object, Refused> {
        let specs: Vec<_> = specs.iter().map(|(name, spec)| (name.clone(), convert(spec))).collect();
        current::fleet(name, &specs, options).map(frozen)
    }

    /// Converts the objects to JSON.
    ///
    /// # Errors
    /// [`RenderError`] if serialization fails.
    pub fn values(objects: &[Object]) -> Result<Vec<serde_json::Value>, RenderError> {
        current::values(&Vec::from_iter(objects.iter().map(complete)))
    }

    /// Converts the objects to YAML documents.
    ///
    /// # Errors
    /// [`RenderError`] if serialization fails.
    pub fn yaml(objects: &[Object]) -> Result<String, RenderError> {
        current::yaml(&Vec::from_iter(objects.iter().map(complete)))
    }
}
