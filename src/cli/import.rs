//! `baton import`: converts an orchestrator or MHA configuration. Prints the manifests to standard output, and the
//! report to standard error or a file.

use std::{
    fmt::Display,
    fs,
    io::{Read, Write},
    path::{Path, PathBuf},
    process::ExitCode,
};

use baton_convert::{
    Imported, Options, Refused,
    clusters::{Named, derived_name},
    manifest, mha, orchestrator,
    text::{self, FILE_LEN_MAX},
};
use clap::{Args, Subcommand};

use super::fail;

/// Configuration format to import.
#[derive(Debug, Subcommand)]
pub(super) enum Import {
    /// Import an orchestrator 3.2.6 configuration (orchestrator.conf.json).
    Orchestrator(Orchestrator),
    /// Import the MHA configuration of one cluster, for example app1.cnf.
    Mha(Mha),
}

#[derive(Debug, Args)]
pub(super) struct Orchestrator {
    /// Path of the configuration file, or - for standard input.
    file: PathBuf,
    /// Cluster to generate, with the addresses of its servers. Repeat the flag for several clusters. Default: the
    /// DiscoverySeeds in the file.
    #[arg(long, value_name = "NAME=HOST:PORT,...")]
    cluster: Vec<Named>,
    /// Generate one MysqlFleet with this name instead of one MysqlCluster per cluster.
    #[arg(long, value_name = "NAME")]
    fleet: Option<String>,
    #[command(flatten)]
    common: CommonArgs,
}

#[derive(Debug, Args)]
pub(super) struct Mha {
    /// Path of the configuration file, or - for standard input.
    file: PathBuf,
    /// MHA's global configuration file, for example /etc/masterha_default.cnf.
    #[arg(long, value_name = "FILE")]
    global: Option<PathBuf>,
    /// Name of the cluster. Default: the file name without its extension.
    #[arg(long)]
    name: Option<String>,
    #[command(flatten)]
    common: CommonArgs,
}

#[derive(Debug, Args)]
struct CommonArgs {
    /// Namespace to set in the manifests.
    #[arg(long)]
    namespace: Option<String>,
    /// Existing Secret with the keys username and password. If unset, the manifests include a Secret.
    #[arg(long, value_name = "NAME")]
    secret: Option<String>,
    /// Copy the passwords from the configuration file into the manifests.
    #[arg(long)]
    with_passwords: bool,
    /// Container image in which the configured scripts run as hooks. If unset, no hooks are generated.
    #[arg(long, value_name = "IMAGE")]
    hook_image: Option<String>,
    /// Enable automatic failover where the configuration file enables it. Without this flag, the clusters use
    /// DetectOnly.
    #[arg(long)]
    automatic: bool,
    /// Write the report to this file instead of standard error.
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
}

impl CommonArgs {
    fn options(&self) -> Options {
        Options {
            namespace: self.namespace.clone(),
            secret: self.secret.clone(),
            passwords: self.with_passwords,
            hook_image: self.hook_image.clone(),
            automatic: self.automatic,
        }
    }
}

pub(super) fn run(import: Import) -> ExitCode {
    let outcome = match import {
        Import::Orchestrator(args) => import_orchestrator(args),
        Import::Mha(args) => import_mha(&args),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(Refused(reasons)) => {
            for reason in &reasons {
                let _code = fail(reason, 1);
            }
            ExitCode::FAILURE
        }
    }
}

fn import_orchestrator(args: Orchestrator) -> Result<(), Refused> {
    let clusters = orchestrator::Clusters { named: args.cluster, fleet: args.fleet };
    let mut warnings = Vec::new();
    let text = load(&args.file, &mut warnings)?;
    print(orchestrator::import(&text, &clusters, &args.common.options()), warnings, &args.common)
}

fn import_mha(args: &Mha) -> Result<(), Refused> {
    let named = args.file.file_stem().map(|stem| stem.to_string_lossy().into_owned()).filter(|stem| stem != "-");
    let name = args
        .name
        .clone()
        .or(named.as_deref().map(derived_name))
        .ok_or_else(|| "--name is required when the configuration is read from standard input".to_owned())?;
    let mut warnings = Vec::new();
    let global = args.global.as_deref().map(|path| load(path, &mut warnings)).transpose()?;
    let text = load(&args.file, &mut warnings)?;
    print(mha::import(&text, global.as_deref(), &name, &args.common.options()), warnings, &args.common)
}

/// Reads and decodes a file or standard input. It stops reading one byte past the size limit.
fn load(path: &Path, warnings: &mut Vec<String>) -> Result<String, String> {
    let failed = |error: &dyn Display| format!("{}: {error}", path.display());
    let source: Box<dyn Read> = if path == Path::new("-") {
        Box::new(std::io::stdin())
    } else {
        Box::new(fs::File::open(path).map_err(|error| failed(&error))?)
    };
    let mut bytes = Vec::new();
    source.take(FILE_LEN_MAX as u64 + 1).read_to_end(&mut bytes).map_err(|error| failed(&error))?;
    let decoded = text::decode(&bytes).map_err(|error| failed(&error))?;
    warnings.extend(decoded.warning.map(|warning| failed(&warning)));
    Ok(decoded.text)
}

/// Reads a UTF-8 file, or standard input if `path` is `-`.
pub(super) fn read(path: &Path) -> Result<String, String> {
    let mut text = String::new();
    let read = if path == Path::new("-") {
        std::io::stdin().lock().read_to_string(&mut text).map(|_| text)
    } else {
        fs::read_to_string(path)
    };
    read.map_err(|error| format!("failed to read {}: {error}", path.display()))
}

fn print(outcome: Result<Imported, Refused>, mut warnings: Vec<String>, common: &CommonArgs) -> Result<(), Refused> {
    // A wrongly guessed encoding can be the reason why the file is refused.
    let mut imported = outcome.map_err(|Refused(reasons)| Refused([reasons, warnings.clone()].concat()))?;
    warnings.append(&mut imported.report.next);
    imported.report.next = warnings;
    let report = imported.report.to_string();
    match &common.report {
        Some(path) => fs::write(path, report)
            .map_err(|error| format!("failed to write the report to {}: {error}", path.display()))?,
        None => std::io::stderr().lock().write_all(report.as_bytes()).map_err(|error| error.to_string())?,
    }
    if imported.objects.is_empty() {
        return Err("the configuration file defines no cluster; pass --cluster NAME=HOST:PORT".to_owned().into());
    }
    let manifests = manifest::yaml(&imported.objects).map_err(|error| error.to_string())?;
    std::io::stdout().lock().write_all(manifests.as_bytes()).map_err(|error| error.to_string().into())
}
