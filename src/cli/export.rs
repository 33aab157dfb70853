//! `baton job export`: exports errant transactions. Credentials come only from environment variables, so that they do
//! not appear in the process list.

use std::{env, fs, path::PathBuf, time::Duration};

use clap::{Args, ValueEnum};
use secrecy::SecretString;

use super::runtime::{block_on, start_logging, variable};
use crate::{
    backup::export::{self, ExportRequest, s3},
    core::model::{gtid::GtidSet, id::ServerAddr},
    mysql::options::{Account, Pem, Tls, TlsMode},
    telemetry::logging::Format,
};

/// TLS mode, with the same values as `spec.tls.mode`.
#[derive(Debug, Clone, Copy, ValueEnum)]
#[value(rename_all = "PascalCase")]
enum Mode {
    Disabled,
    Preferred,
    Required,
    #[value(name = "VerifyCA")]
    VerifyCa,
    VerifyIdentity,
}

impl From<Mode> for TlsMode {
    fn from(mode: Mode) -> Self {
        match mode {
            Mode::Disabled => Self::Disabled,
            Mode::Preferred => Self::Preferred,
            Mode::Required => Self::Required,
            Mode::VerifyCa => Self::VerifyCa,
            Mode::VerifyIdentity => Self::VerifyIdentity,
        }
    }
}

/// Flags for the S3 destination. The credentials come from `BATON_S3_*` environment variables.
#[derive(Debug, Args)]
struct Bucket {
    /// S3 bucket to upload the files to. Set the credentials in BATON_S3_ACCESS_KEY_ID and BATON_S3_SECRET_ACCESS_KEY.
    /// BATON_S3_SESSION_TOKEN and BATON_S3_CA (PEM) are optional.
    #[arg(long, env = "BATON_S3_BUCKET")]
    s3_bucket: Option<String>,
    /// URL of the S3 service. Default: AWS.
    #[arg(long, env = "BATON_S3_ENDPOINT")]
    s3_endpoint: Option<String>,
    /// Region of the bucket.
    #[arg(long, env = "BATON_S3_REGION", default_value = "us-east-1")]
    s3_region: String,
    /// Prefix of the object keys, for example mysql/shop.
    #[arg(long, env = "BATON_S3_PREFIX")]
    s3_prefix: Option<String>,
}

/// Arguments of `baton job export`.
#[derive(Debug, Args)]
pub(super) struct Export {
    /// MySQL server to read the transactions from, as host:port.
    #[arg(long, env = "BATON_SERVER")]
    server: ServerAddr,
    /// GTID set of the transactions to export. On MariaDB, use domain-server:first-last.
    #[arg(long, env = "BATON_EXTRA")]
    extra: GtidSet,
    /// MysqlCluster to name in the manifest, as namespace/name.
    #[arg(long, env = "BATON_CLUSTER", default_value = "")]
    cluster: String,
    /// MysqlFailover that replaced the server, to name in the manifest.
    #[arg(long, env = "BATON_RECORD", default_value = "")]
    record: String,
    /// Directory to write the binary log and its manifest to.
    #[arg(long, env = "BATON_FOLDER")]
    folder: PathBuf,
    /// Base name of the output files, without the extensions .binlog and .json. If BATON_EXPORT_KEY holds the output of
    /// age-keygen, the binary log is encrypted and ends in .binlog.age.
    #[arg(long, env = "BATON_FILE")]
    file: String,
    #[command(flatten)]
    bucket: Bucket,
    /// Time limit for the export, in seconds.
    #[arg(long, env = "BATON_DEADLINE_SECONDS", default_value = "3600")]
    deadline_seconds: u64,
    /// TLS mode of the MySQL connection, as in spec.tls.mode of a MysqlCluster.
    #[arg(long, env = "BATON_TLS_MODE", default_value = "Preferred")]
    tls_mode: Mode,
    /// File with the CA certificates for verifying the server.
    #[arg(long, env = "BATON_TLS_CA")]
    tls_ca: Option<PathBuf>,
    /// File with the client certificate. Requires --tls-key.
    #[arg(long, env = "BATON_TLS_CERTIFICATE", requires = "tls_key")]
    tls_certificate: Option<PathBuf>,
    /// File with the private key of the client certificate.
    #[arg(long, env = "BATON_TLS_KEY", requires = "tls_certificate")]
    tls_key: Option<PathBuf>,
    /// Name to expect in the server's certificate, if it differs from the host in --server.
    #[arg(long, env = "BATON_TLS_NAME")]
    tls_name: Option<String>,
}

pub(super) fn run(export: Export) -> Result<(), String> {
    // Silence the certificate verifier. It would log on every connection attempt, and the final error reports the same
    // problem.
    let level = "warn,baton=info,rustls_platform_verifier=off";
    start_logging(level, Format::automatic()).map_err(|error| error.to_string())?;
    save(&order(export)?)
}

fn order(args: Export) -> Result<ExportRequest, String> {
    let pem =
        |path: PathBuf| fs::read(&path).map(Pem).map_err(|error| format!("failed to read {}: {error}", path.display()));
    let ca = args.tls_ca.map(pem).transpose()?;
    let client = match args.tls_certificate.zip(args.tls_key) {
        Some((certificate, key)) => Some((pem(certificate)?, pem(key)?)),
        None => None,
    };
    let account =
        Account { user: variable("BATON_USERNAME")?, password: SecretString::from(variable("BATON_PASSWORD")?) };
    let names = args.tls_name.map(|name| (args.server.clone(), name)).into_iter().collect();
    Ok(ExportRequest {
        tls: Tls::new(args.tls_mode.into(), ca, client, names),
        server: args.server,
        account,
        extra: args.extra,
        cluster: args.cluster,
        record: args.record,
        folder: args.folder,
        name: args.file,
        bucket: bucket(args.bucket)?,
        key: env::var_os("BATON_EXPORT_KEY").map(|key| key.to_string_lossy().as_ref().into()),
        deadline: Duration::from_secs(args.deadline_seconds),
    })
}

fn bucket(args: Bucket) -> Result<Option<s3::Bucket>, String> {
    let Some(name) = args.s3_bucket else { return Ok(None) };
    Ok(Some(s3::Bucket {
        name,
        endpoint: args.s3_endpoint,
        region: args.s3_region,
        prefix: args.s3_prefix,
        key_id: variable("BATON_S3_ACCESS_KEY_ID")?.into(),
        key: variable("BATON_S3_SECRET_ACCESS_KEY")?.into(),
        token: variable("BATON_S3_SESSION_TOKEN").ok().map(SecretString::from),
        ca: variable("BATON_S3_CA").ok().map(|pem| Pem(pem.into_bytes())),
    }))
}

fn save(order: &ExportRequest) -> Result<(), String> {
    let saved = block_on(export::save(order, &order.server)).map_err(|error| error.to_string())?;
    let manifest = saved.map_err(|error| error.to_string())?;
    tracing::info!(
        server = %order.server, file = manifest.file, bytes = manifest.bytes, sha256 = manifest.sha256,
        count = manifest.count, location = %order.place(&manifest), "exported the errant transactions",
    );
    Ok(())
}
