//! The part of a spec that differs between the clusters of a file: name, servers and failover mode.

use baton_api::v1alpha1::{
    MysqlClusterSpec,
    mysql_cluster::{Mode, ReadOnlyPrimary, Server},
};
use baton_core::fleet::{Listed, Seed};
use regex::bytes::{Regex, RegexSet};

use super::{
    file::File,
    filters::{Filters, Selected},
};
use crate::{
    clusters::server,
    pattern::{captured, compile, compile_all},
    report::ReportBuilder,
};

/// Maximum length of a zone or region, in characters.
const PLACE_LEN_MAX: usize = 128;
const PRIMARY: &str = "RecoverMasterClusterFilters";
const INTERMEDIATE: &str = "RecoverIntermediateMasterClusterFilters";
const IGNORED: &str = "RecoveryIgnoreHostnameFilters";
/// Settings with a pattern that extracts a server's location from its host name. Each entry has the setting, the query
/// setting that overrides it, and the attribute that it extracts.
const LOCATIONS: [(&str, &str, &str); 3] = [
    ("DataCenterPattern", "DetectDataCenterQuery", "zone"),
    ("RegionPattern", "DetectRegionQuery", "region"),
    ("PhysicalEnvironmentPattern", "DetectPhysicalEnvironmentQuery", "label environment"),
];

/// Builder of each cluster's spec. It compiles the file's patterns only once.
#[derive(Debug)]
pub(super) struct Specs<'a> {
    file: &'a File,
    common: &'a MysqlClusterSpec,
    automatic: bool,
    primary: Filters,
    intermediate: Filters,
    ignored: RegexSet,
    /// Compiled location patterns, in the order of [`LOCATIONS`].
    locations: [Option<(&'static str, Regex)>; 3],
}

impl<'a> Specs<'a> {
    pub(super) fn new(
        file: &'a File,
        common: &'a MysqlClusterSpec,
        automatic: bool,
        report: &mut ReportBuilder,
    ) -> Result<Self, String> {
        let locations = LOCATIONS.map(|(setting, query, what)| {
            let pattern = file.text(setting)?;
            if file.text(query).is_some() {
                report.value(setting, format!("ignored, because {query} takes precedence"));
                return None;
            }
            report.value(setting, format!("{what} of the listed servers"));
            report.note(
                setting,
                "the pattern does not apply to discovered servers; list all servers in spec.servers, or set a query \
                 in spec.queries",
            );
            Some((setting, compile(pattern, true).ok()?))
        });
        let ignored = file.texts(IGNORED);
        Ok(Self {
            file,
            common,
            automatic,
            primary: Filters::new(&file.texts(PRIMARY))?,
            intermediate: Filters::new(&file.texts(INTERMEDIATE))?,
            ignored: compile_all(&ignored.iter().map(String::as_str).collect::<Vec<_>>(), true)?,
            locations,
        })
    }

    /// Builds the spec of `cluster`, whose object name is `object`.
    pub(super) fn of(&self, object: &str, cluster: &Listed, report: &mut ReportBuilder) -> MysqlClusterSpec {
        let mut spec = self.common.clone();
        spec.cluster_name = Some(cluster.name.clone()).filter(|name| name != object);
        if spec.cluster_name.is_some() {
            report.note(
                "DetectClusterAliasQuery",
                format!("the query is not used for {object}, because its spec.clusterName is set"),
            );
        }
        let ports: Vec<_> = cluster.servers.iter().map(|server| server.addr.port()).collect();
        if let [port, rest @ ..] = ports.as_slice()
            && rest.iter().all(|other| other == port)
        {
            spec.port = *port;
        }
        spec.servers = cluster.servers.iter().map(|server| self.located_server(server, report)).collect();
        if self.automatic {
            spec.failover.mode = self.mode(PRIMARY, &self.primary, cluster, report);
            spec.failover.intermediate = self.mode(INTERMEDIATE, &self.intermediate, cluster, report);
            if self.file.flag("RecoverNonWriteableMaster") && spec.failover.mode == Mode::Automatic {
                spec.failover.read_only_primary = ReadOnlyPrimary::Automatic;
            }
        }
        spec
    }

    /// Returns `Automatic` if orchestrator would recover the cluster regardless of which server is its primary.
    /// Otherwise returns `DetectOnly` and adds the reason to the report.
    fn mode(&self, setting: &'static str, filters: &Filters, cluster: &Listed, report: &mut ReportBuilder) -> Mode {
        let name = &cluster.name;
        let ignored = |server: &Seed| self.ignored.is_match(server.addr.host().as_bytes());
        match filters.select(cluster) {
            Selected::Yes if !cluster.servers.iter().any(ignored) => return Mode::Automatic,
            Selected::Yes => {
                report.note(IGNORED, format!("a filter matches a server of {name}, so the mode is DetectOnly"))
            }
            Selected::Perhaps => {
                report
                    .note(setting, format!("the filters match only some servers of {name}, so the mode is DetectOnly"));
            }
            Selected::No => {
                if filters.by_alias {
                    let text = "alias filters are compared with the cluster's name, because the import cannot query the \
                         servers for aliases; pass --cluster ALIAS=HOST:PORT";
                    report.note(setting, text);
                }
                report.note(
                    setting,
                    format!("no filter matches the name or an address of {name}, so the mode is DetectOnly"),
                );
            }
        }
        Mode::DetectOnly
    }

    /// Builds a server entry with the zone, region and environment extracted from its host name.
    fn located_server(&self, seed: &Seed, report: &mut ReportBuilder) -> Server {
        let host = seed.addr.host();
        let [zone, region, environment] = self.locations.each_ref().map(|place| {
            let (setting, pattern) = place.as_ref()?;
            let found = captured(pattern, host).filter(|place| place.chars().count() <= PLACE_LEN_MAX);
            if found.is_none() {
                report.note(setting, format!("the pattern extracts no usable value from {host}"));
            }
            found
        });
        let labels = environment.map(|environment| ("environment".to_owned(), environment)).into_iter().collect();
        Server { zone, region, labels, ..server(&seed.addr) }
    }
}
