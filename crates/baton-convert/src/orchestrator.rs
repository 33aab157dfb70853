//! Conversion of an `orchestrator.conf.json` to Baton clusters. Supports orchestrator 3.2.6 and the additional settings
//! of Percona's fork.

mod cluster;
pub mod file;
pub mod filters;
mod hooks;
mod json;
pub mod reload;
mod rules;
pub mod settings;
mod spec;

use std::collections::BTreeMap;

use baton_api::v1alpha1::mysql_cluster::MYSQL_PORT;
use serde_json::Value;

use self::{cluster::Specs, file::File};
use super::{
    Imported, Options, Refused, bounded,
    clusters::{Named, derived_name, host_and_port, listed},
    manifest::{self, Object},
    pattern,
    report::{Report, ReportBuilder, ReportInput},
};

/// Limit on the size of the manifests, in bytes. The size is estimated as the shared settings times the number of
/// clusters.
const MANIFESTS_LEN_MAX: usize = 32 << 20;

/// The clusters to generate.
#[derive(Debug, Clone, Default)]
pub struct Clusters {
    /// Cluster names and servers. If empty, the file's `DiscoverySeeds` are used.
    pub named: Vec<Named>,
    /// If set, the clusters are generated as one `MysqlFleet` with this name.
    pub fleet: Option<String>,
}

/// Imports a file and generates each cluster that `clusters` or the file names.
///
/// # Errors
/// [`Refused`] if orchestrator would also reject the file, or if the file has a mistake that orchestrator does not
/// detect.
pub fn import(text: &str, clusters: &Clusters, options: &Options) -> Result<Imported, Refused> {
    convert(text, clusters, options).map_err(Refused::bounded)
}

fn convert(text: &str, clusters: &Clusters, options: &Options) -> Result<Imported, Refused> {
    let file = File::read(text)?;
    let violations = rules::violations(&file);
    if !violations.is_empty() {
        return Err(Refused(violations));
    }
    let mut report = ReportBuilder::default();
    let port = file.number("DefaultInstancePort").and_then(|port| u16::try_from(port).ok()).unwrap_or(MYSQL_PORT);
    report.next.extend(bounded(file.warnings.clone()));
    let listed = listed(&named(&file, clusters, port, &mut report)?, port)?;
    let secret =
        manifest::secret_name_for(clusters.fleet.as_ref().or(listed.keys().next()).map(String::as_str), options);
    let common = spec::common(&file, &secret, options, &mut report);
    let len = serde_json::to_vec(&common).map_err(|error| error.to_string())?.len();
    if len.saturating_mul(listed.len()) > MANIFESTS_LEN_MAX {
        let limit = MANIFESTS_LEN_MAX >> 20;
        return Err(
            format!("the manifests would exceed the limit of {limit} MiB: import fewer clusters at once").into()
        );
    }
    let options = &Options { automatic: report.grant_automatic(options.automatic), ..options.clone() };
    let specs = Specs::new(&file, &common, options.automatic, &mut report)?;
    let specs: Vec<_> =
        listed.iter().map(|(object, listed)| (object.clone(), specs.of(object, listed, &mut report))).collect();
    let spec_values = if specs.is_empty() { vec![(String::new(), common)] } else { specs.clone() };
    let spec_values: Result<Vec<_>, _> =
        spec_values.iter().map(|(name, spec)| Ok((name.clone(), serde_json::to_value(spec)?))).collect();
    let spec_values = spec_values.map_err(|error: serde_json::Error| error.to_string())?;
    next(options, &mut report);
    file.empty().for_each(|name| report.value(name, "not set, because the setting is empty"));
    let input = ReportInput {
        groups: &settings::all(),
        given: file.given(),
        unknown: &file.unknown,
        different: settings::DIFFERENT,
        specs: &spec_values,
    };
    let report = Report::new(&input, report);
    let mut objects: Vec<Object> = account(&file, &secret, options).into_iter().collect();
    match &clusters.fleet {
        _ if specs.is_empty() => objects.clear(),
        Some(name) => objects.push(manifest::fleet(name, &specs, options)?),
        None => objects.extend(manifest::clusters(specs, options)),
    }
    Ok(Imported { objects, report })
}

/// Returns the clusters that the caller named, or else derives them from `DiscoverySeeds`.
fn named(file: &File, clusters: &Clusters, port: u16, report: &mut ReportBuilder) -> Result<Vec<Named>, String> {
    let seeds = file.texts("DiscoverySeeds");
    if !clusters.named.is_empty() {
        report.value("DiscoverySeeds", "ignored, because --cluster lists the clusters");
        return Ok(clusters.named.clone());
    }
    let mut named: BTreeMap<String, Named> = BTreeMap::new();
    let aliases = file.value("ClusterNameToAlias").and_then(Value::as_object).into_iter().flatten();
    // orchestrator skips an empty pattern.
    let aliases = aliases.filter(|(pattern, _)| !pattern.is_empty());
    let (patterns, aliases): (Vec<_>, Vec<_>) =
        aliases.filter_map(|(pattern, alias)| Some((pattern.as_str(), alias.as_str()?))).unzip();
    let patterns = pattern::compile_all(&patterns, true)?;
    for seed in seeds.iter().map(|seed| seed.trim()) {
        let (host, own) = host_and_port(seed);
        let port = own.map_or_else(|| port.to_string(), str::to_owned);
        let first = patterns.matches(format!("{host}:{port}").as_bytes()).into_iter().next();
        let name = first
            .and_then(|index| aliases.get(index))
            .map_or_else(|| name_of(host, &port), |alias| (*alias).to_owned());
        let cluster = named.entry(name.clone()).or_insert_with(|| Named { name, servers: Vec::new() });
        cluster.servers.push(seed.to_owned());
    }
    report.value("DiscoverySeeds", format!("clusters: {}, seeds: {}", named.len(), seeds.len()));
    if seeds.len() > 1 {
        report.note(
            "DiscoverySeeds",
            "if several seeds belong to one cluster, group them with --cluster NAME=HOST:PORT,HOST:PORT",
        );
    }
    Ok(named.into_values().collect())
}

/// Derives a cluster name from a seed that has no alias.
fn name_of(host: &str, port: &str) -> String {
    let ip = host.chars().all(|c| c.is_ascii_digit() || c == '.') || host.contains(':');
    let own = if port == MYSQL_PORT.to_string() { host.to_owned() } else { format!("{host}-{port}") };
    let plain = own.to_ascii_lowercase().replace(|c: char| !c.is_ascii_alphanumeric(), "-");
    derived_name(&format!("{}{}", if ip { "mysql-" } else { "" }, plain.trim_matches('-')))
}

/// Builds the Secret with the account that orchestrator uses on the MySQL servers.
fn account(file: &File, name: &str, options: &Options) -> Option<Object> {
    let user = file.text("MySQLTopologyUser").map_or("REPLACE-WITH-THE-USER-NAME", str::trim);
    let password = file.text("MySQLTopologyPassword").filter(|_| options.passwords && !password_is_variable(file));
    let password = password.unwrap_or("REPLACE-WITH-THE-PASSWORD");
    manifest::named_secret(name, &[("username", user.to_owned()), ("password", password.to_owned())], options)
}

/// Checks whether the password is a `${...}` reference to an environment variable.
fn password_is_variable(file: &File) -> bool {
    file.text("MySQLTopologyPassword").is_some_and(|text| pattern::found(r"\$\{.*\}", text))
}

/// Adds the follow-up instruction that every import report has, regardless of the file's content.
fn next(options: &Options, report: &mut ReportBuilder) {
    report.next.push(if options.automatic {
        "disable orchestrator's recovery for each cluster before you apply its manifest; otherwise orchestrator \
         and Baton may both fail over"
            .to_owned()
    } else {
        "apply the manifests while orchestrator keeps running; in DetectOnly mode, Baton reports failures but \
         does not fail over. See docs/migration.md for the trial period and the cutover"
            .to_owned()
    });
}
