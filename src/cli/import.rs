//! `baton import`: reads the files of orchestrator or MHA, prints manifests on standard output and the report beside them.

use std::{
    fmt::Display,
    fs,
    io::{Read, Write},
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::{Args, Subcommand};

use super::fail;
use crate::import::{
    Imported, Options, Refused,
    clusters::Named,
    manifest, mha, orchestrator,
    text::{self, FILE_LEN_MAX},
};

/// What is imported.
#[derive(Debug, Subcommand)]
pub(super) enum Import {
    /// The configuration of orchestrator 3.2.6, orchestrator.conf.json.
    Orchestrator(Orchestrator),
    /// The configuration of one cluster of MHA, for instance app1.cnf.
    Mha(Mha),
}

#[derive(Debug, Args)]
pub(super) struct Orchestrator {
    /// The file; - is standard input.
    file: PathBuf,
    /// A cluster as NAME=HOST:PORT,HOST:PORT; may be given several times. Without, DiscoverySeeds of the file are taken.
    #[arg(long, value_name = "NAME=HOST:PORT,...")]
    cluster: Vec<Named>,
    /// Make one MysqlFleet of this name instead of a MysqlCluster for each.
    #[arg(long, value_name = "NAME")]
    fleet: Option<String>,
    #[command(flatten)]
    wishes: Wishes,
}

#[derive(Debug, Args)]
pub(super) struct Mha {
    /// The file; - is standard input.
    file: PathBuf,
    /// The file with the settings of all clusters, for instance /etc/masterha_default.cnf.
    #[arg(long, value_name = "FILE")]
    global: Option<PathBuf>,
    /// Name of the cluster. Without, that of the file.
    #[arg(long)]
    name: Option<String>,
    #[command(flatten)]
    wishes: Wishes,
}

#[derive(Debug, Args)]
struct Wishes {
    /// Namespace that the manifests name.
    #[arg(long)]
    namespace: Option<String>,
    /// A Secret with the keys username and password that is there already. Without, one is part of the manifests.
    #[arg(long, value_name = "NAME")]
    secret: Option<String>,
    /// Write passwords that the file has into the manifests.
    #[arg(long)]
    with_passwords: bool,
    /// Image in which the scripts of the file run as hooks. Without, there are no hooks.
    #[arg(long, value_name = "IMAGE")]
    hook_image: Option<String>,
    /// Let Baton fail over where the file says that somebody shall. Without, it only says what it would do.
    #[arg(long)]
    automatic: bool,
    /// Write the report into this file instead of standard error.
    #[arg(long, value_name = "FILE")]
    report: Option<PathBuf>,
}

impl Wishes {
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
        Import::Orchestrator(given) => of_orchestrator(given),
        Import::Mha(given) => of_mha(&given),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(Refused(reasons)) => {
            for reason in &reasons {
                fail(reason, 1);
            }
            ExitCode::FAILURE
        }
    }
}

fn of_orchestrator(given: Orchestrator) -> Result<(), Refused> {
    let clusters = orchestrator::Clusters { named: given.cluster, fleet: given.fleet };
    let mut warnings = Vec::new();
    let text = load(&given.file, &mut warnings)?;
    print(orchestrator::import(&text, &clusters, &given.wishes.options()), warnings, &given.wishes)
}

fn of_mha(given: &Mha) -> Result<(), Refused> {
    let named = given.file.file_stem().map(|stem| stem.to_string_lossy().into_owned()).filter(|stem| stem != "-");
    let name = given.name.clone().or(named).ok_or_else(|| "standard input has no name: give --name".to_owned())?;
    let mut warnings = Vec::new();
    let global = given.global.as_deref().map(|path| load(path, &mut warnings)).transpose()?;
    let text = load(&given.file, &mut warnings)?;
    print(mha::import(&text, global.as_deref(), &name, &given.wishes.options()), warnings, &given.wishes)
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

/// The text of a file, or of standard input.
pub(super) fn read(path: &Path) -> Result<String, String> {
    let mut text = String::new();
    let read = if path == Path::new("-") {
        std::io::stdin().lock().read_to_string(&mut text).map(|_| text)
    } else {
        fs::read_to_string(path)
    };
    read.map_err(|error| format!("{}: {error}", path.display()))
}

fn print(outcome: Result<Imported, Refused>, mut warnings: Vec<String>, wishes: &Wishes) -> Result<(), Refused> {
    let mut imported = outcome?;
    warnings.append(&mut imported.report.next);
    imported.report.next = warnings;
    let report = imported.report.to_string();
    match &wishes.report {
        Some(path) => fs::write(path, report).map_err(|error| format!("{}: {error}", path.display()))?,
        None => std::io::stderr().lock().write_all(report.as_bytes()).map_err(|error| error.to_string())?,
    }
    if imported.objects.is_empty() {
        return Err("the file names no cluster: give --cluster NAME=HOST:PORT".to_owned().into());
    }
    let manifests = manifest::yaml(&imported.objects).map_err(|error| error.to_string())?;
    std::io::stdout().lock().write_all(manifests.as_bytes()).map_err(|error| error.to_string().into())
}
