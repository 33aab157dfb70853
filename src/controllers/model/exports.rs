//! The settings and the progress of an export of errant transactions.

use std::collections::{BTreeMap, BTreeSet};

use crate::{
    core::model::id::ServerAddr,
    mysql::options::Learned,
    v1alpha1::mysql_cluster::{S3Export, Tls, TlsMode},
};

/// Destination of an export.
#[derive(Debug, Clone, PartialEq)]
pub(in crate::controllers) enum Target {
    /// The PersistentVolumeClaim with this name.
    Claim(String),
    /// An S3 bucket.
    S3(S3Export),
    /// The volume of the instance itself, to which its manager exports. Holds the name of each instance by address.
    Instances(BTreeMap<ServerAddr, String>),
}

/// Export settings of a cluster: the destination, and how the Job connects to MySQL.
#[derive(Debug, Clone, PartialEq)]
pub struct ExportSettings {
    pub(in crate::controllers) target: Target,
    /// Name of the Secret with the key that encrypts the export.
    pub(in crate::controllers) key: Option<String>,
    pub(in crate::controllers) credentials: String,
    pub(in crate::controllers) tls: Tls,
    /// Host names for certificate verification, for servers that are addressed by IP.
    pub(in crate::controllers) names: BTreeMap<ServerAddr, String>,
    pub(in crate::controllers) had_tls: Learned<BTreeSet<ServerAddr>>,
}

impl ExportSettings {
    /// Returns the TLS mode of the Job, which cannot know whether `server` has had TLS.
    pub(in crate::controllers) fn tls_mode(&self, server: &ServerAddr) -> TlsMode {
        match self.tls.mode {
            TlsMode::Preferred if self.had_tls.lock().contains(server) => TlsMode::Required,
            mode => mode,
        }
    }
}

/// Progress of an export of errant transactions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Progress {
    /// The Job has not started running yet.
    Pending,
    /// The Job is running.
    Running,
    /// The transactions are exported.
    Succeeded,
    /// The export failed, for the given reason.
    Failed(String),
}

/// A running or finished export of a quarantined server's errant transactions.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Exported {
    /// Name of the export Job.
    pub job: String,
    /// Destination: the PersistentVolumeClaim and file, or the S3 URL.
    pub place: String,
    /// Progress of the export.
    pub progress: Progress,
}
