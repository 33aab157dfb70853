//! The part of a `MysqlCluster`'s spec that all clusters of a file have in common.

use baton_api::v1alpha1::{
    MysqlClusterSpec,
    common::Duration,
    mysql_cluster::{
        DiscoverFrom, Discovery, Promotion, PromotionMatch, PromotionRule, PromotionRuleEntry, Queries, RelayLog, Tls,
        TlsMode, Within,
    },
};
use baton_core::model::policy::patterns::Compiler;

use super::{file::File, hooks::hooks};
use crate::{Options, clusters::detect_only_spec, report::ReportBuilder, shell::words::quote, shortened};

/// Limits from the `MysqlCluster` schema: query length, pattern length, and the number of patterns or rules.
const QUERY_LEN_MAX: usize = 4096;
const PATTERN_LEN_MAX: usize = 256;
const ENTRIES_MAX: usize = 64;
/// Queries whose results can exclude a server from promotion.
const EXCLUDING_QUERIES: [&str; 5] =
    ["DetectPromotionRuleQuery", "ReplicationLagQuery", "SlaveLagQuery", "DetectDataCenterQuery", "DetectRegionQuery"];
/// Maximum duration written to a manifest, in seconds (ten years).
const LONGEST_S: u64 = 315_360_000;
/// orchestrator's default recovery cooldown (`RecoveryPeriodBlockSeconds`), in seconds.
const COOLDOWN_S: u64 = 3600;

/// Builds the spec that all clusters of the file share, with all failover modes set to `DetectOnly`. `secret` is the
/// name of the Secret with the MySQL account.
pub(super) fn common(file: &File, secret: &str, options: &Options, report: &mut ReportBuilder) -> MysqlClusterSpec {
    let mut spec = detect_only_spec(secret.to_owned());
    account(file, secret, options, report);
    spec.discovery = discovery(file, report);
    spec.tls = tls(file, options, report);
    spec.promotion = promotion(file, report);
    spec.queries = Some(queries(file, report)).filter(|queries| *queries != Queries::default());
    spec.failover.block_period = seconds(cooldown_s(file, report));
    spec.hooks = hooks(file, options, report);
    if let Some(port) = file.number("DefaultInstancePort").and_then(|port| u16::try_from(port).ok()) {
        spec.port = port;
    }
    spec
}

fn account(file: &File, name: &str, options: &Options, report: &mut ReportBuilder) {
    report.value("MySQLTopologyUser", file.text("MySQLTopologyUser").unwrap_or("not set; fill it in"));
    if options.secret.is_some() {
        report.value("MySQLTopologyPassword", format!("taken from the existing Secret {name}"));
    } else if super::password_is_variable(file) {
        report.value(
            "MySQLTopologyPassword",
            "not set, because orchestrator reads it from an environment variable; fill it in",
        );
        report.next.push(format!("set the password in Secret {name}"));
    } else if options.passwords && file.text("MySQLTopologyPassword").is_some() {
        report.value("MySQLTopologyPassword", "copied from the file");
    } else {
        report.value("MySQLTopologyPassword", "not copied; fill it in, or pass --with-passwords");
        report.next.push(format!(
            "set the password in Secret {name}; if you import again, pass --secret {name} so that the new manifests \
             do not overwrite it"
        ));
    }
    report.ask_for_replication_account(name);
}

/// Returns a query setting, unless it is too long for the schema.
fn query(file: &File, name: &'static str, report: &mut ReportBuilder) -> Option<String> {
    let text = file.text(name)?;
    if text.chars().count() > QUERY_LEN_MAX {
        report.note(name, format!("omitted: the query is longer than {QUERY_LEN_MAX} characters"));
        if EXCLUDING_QUERIES.contains(&name) {
            report.lose_safeguard(name);
        }
        return None;
    }
    Some(text.to_owned())
}

fn queries(file: &File, report: &mut ReportBuilder) -> Queries {
    let mut query = |name| query(file, name, report);
    Queries {
        cluster_name: query("DetectClusterAliasQuery"),
        domain: query("DetectClusterDomainQuery"),
        promotion_rule: query("DetectPromotionRuleQuery"),
        zone: query("DetectDataCenterQuery"),
        region: query("DetectRegionQuery"),
        environment: query("DetectPhysicalEnvironmentQuery"),
        semi_sync_priority: query("DetectSemiSyncEnforcedQuery"),
        server_alias: query("DetectInstanceAliasQuery"),
    }
}

/// Returns the patterns of `settings` that fit in one spec field. These patterns exclude servers from promotion, so
/// dropping any of them keeps automatic failover off. An empty pattern is replaced by `empty`.
fn patterns(file: &File, settings: &[&'static str], empty: Option<&str>, report: &mut ReportBuilder) -> Vec<String> {
    let (mut kept, mut compiler) = (Vec::<String>::new(), Compiler::default());
    for &setting in settings {
        for pattern in file.texts(setting) {
            let pattern = if pattern.is_empty() { empty } else { Some(pattern.as_str()) };
            let Some(pattern) = pattern.filter(|pattern| !kept.iter().any(|known| known == pattern)) else { continue };
            if pattern.contains(|c: char| c.is_whitespace() || c.is_control()) {
                let shown = shortened(pattern);
                report.note(
                    setting,
                    format!("{shown:?} contains white space or a control character, which no host name contains"),
                );
            }
            let problem = if kept.len() >= ENTRIES_MAX {
                Some(format!("the field is limited to {ENTRIES_MAX} patterns"))
            } else if pattern.chars().count() > PATTERN_LEN_MAX {
                Some(format!("the pattern is longer than {PATTERN_LEN_MAX} characters"))
            } else {
                compiler.compile(pattern).err().map(|error| format!("the pattern {error}"))
            };
            if let Some(problem) = problem {
                report.note(setting, format!("omitted {:?}: {problem}", shortened(pattern)));
                report.lose_safeguard(setting);
            } else {
                kept.push(pattern.to_owned());
            }
        }
    }
    kept
}

/// Builds the rules for hosts that must not become primary. As in orchestrator, an empty pattern matches every host.
fn never_promoted(file: &File, report: &mut ReportBuilder) -> Vec<PromotionRuleEntry> {
    let setting = "PromotionIgnoreHostnameFilters";
    report.value(setting, "MustNot for the servers whose address, hostname or report_host matches");
    let rule = |pattern| PromotionRuleEntry {
        matches: PromotionMatch { host_pattern: Some(pattern), ..PromotionMatch::default() },
        rule: PromotionRule::MustNot,
    };
    patterns(file, &[setting], Some(".*"), report).into_iter().map(rule).collect()
}

fn discovery(file: &File, report: &mut ReportBuilder) -> Discovery {
    let settings = [
        "DiscoveryIgnoreHostnameFilters",
        "DiscoveryIgnoreReplicaHostnameFilters",
        "DiscoveryIgnoreMasterHostnameFilters",
    ];
    let ignore = patterns(file, &settings, None, report);
    let from =
        if file.flag("DiscoverByShowSlaveHosts") { DiscoverFrom::ReplicaHosts } else { DiscoverFrom::ProcessList };
    Discovery { from, ignore, ..Discovery::default() }
}

/// The bundle of the system's certificate authorities on Debian, Ubuntu and Alpine.
const SYSTEM_CAS: &str = "/etc/ssl/certs/ca-certificates.crt";
const MIXED_TLS: &str = "MySQLTopologyUseMixedTLS";

fn tls(file: &File, options: &Options, report: &mut ReportBuilder) -> Tls {
    let ca = file.text("MySQLTopologySSLCAFile");
    let (is_mutual, verifies) = (file.flag("MySQLTopologyUseMutualTLS"), !file.flag("MySQLTopologySSLSkipVerify"));
    // Mixed TLS is on unless the file turns it off. A file that does not mention TLS is taken for one without it.
    let is_mixed = file.flag(MIXED_TLS) || ca.is_some() && !file.given().contains(MIXED_TLS);
    if !is_mutual {
        if !(is_mixed && verifies) {
            return Tls::default();
        }
        report.note(
            if ca.is_some() { "MySQLTopologySSLCAFile" } else { MIXED_TLS },
            "orchestrator used TLS only with servers that require it, but Baton verifies every server against the CA; \
             remove spec.tls if some server has no certificate",
        );
    }
    let namespace = options.namespace.as_ref().map(|name| format!(" -n {}", quote(name))).unwrap_or_default();
    let mut create_secret = |kind: &str, name: &str, files: String| {
        report.next.push(format!("kubectl create secret {kind} {name}{namespace} {files}"));
        name.to_owned()
    };
    let verified = verifies.then(|| ca.map_or_else(|| SYSTEM_CAS.to_owned(), |ca| ca.to_string()));
    let ca_secret_name = verified.map(|ca| create_secret("generic", "baton-mysql-ca", ca_file(&ca)));
    let client = file.text("MySQLTopologySSLCertFile").zip(file.text("MySQLTopologySSLPrivateKeyFile"));
    let client_secret_name = client.map(|(cert, key)| {
        create_secret("tls", "baton-mysql-client", format!("--cert={} --key={}", quote(cert), quote(key)))
    });
    let mode = if ca_secret_name.is_some() { TlsMode::VerifyIdentity } else { TlsMode::Required };
    if ca.is_none() && verifies {
        report.note(
            if is_mutual { "MySQLTopologyUseMutualTLS" } else { MIXED_TLS },
            "orchestrator verified server certificates against the system CAs; create the Secret baton-mysql-ca from \
             the bundle of its host, which is /etc/pki/tls/certs/ca-bundle.crt on Red Hat",
        );
    }
    Tls { mode, ca_secret_name, client_secret_name }
}

/// Returns the argument that reads the key `ca.crt` from `path`. kubectl reads some characters in `--from-file` as syntax.
fn ca_file(path: &str) -> String {
    let input = if path.contains([',', '=', '"']) { "/dev/stdin < " } else { "" };
    format!("--from-file=ca.crt={input}{}", quote(path))
}

fn promotion(file: &File, report: &mut ReportBuilder) -> Promotion {
    let lag_query = query(file, "ReplicationLagQuery", report).or_else(|| query(file, "SlaveLagQuery", report));
    let minutes = file.number("FailMasterPromotionOnLagMinutes").filter(|minutes| *minutes > 0 && lag_query.is_some());
    Promotion {
        rules: never_promoted(file, report),
        within: if file.flag("PreventCrossDataCenterMasterFailover") {
            Within::Zone
        } else if file.flag("PreventCrossRegionMasterFailover") {
            Within::Region
        } else {
            Within::Anywhere
        },
        max_lag: minutes.map(|minutes| seconds(minutes.saturating_mul(60))),
        lag_query,
        relay_log: if file.flag("FailMasterPromotionIfSQLThreadNotUpToDate") {
            RelayLog::Refuse
        } else {
            RelayLog::Wait
        },
    }
}

fn seconds(seconds: u64) -> Duration {
    Duration::from_ms(seconds.min(LONGEST_S) * 1000)
}

/// Returns the recovery cooldown in seconds. `RecoveryPeriodBlockMinutes` applies only if the file sets
/// `RecoveryPeriodBlockSeconds` to 0, because that setting has a nonzero default.
fn cooldown_s(file: &File, report: &mut ReportBuilder) -> u64 {
    let minutes = file.number("RecoveryPeriodBlockMinutes");
    match file.number("RecoveryPeriodBlockSeconds").unwrap_or(COOLDOWN_S) {
        0 => minutes.unwrap_or(COOLDOWN_S / 60).saturating_mul(60),
        seconds => {
            if minutes.is_some_and(|minutes| minutes.saturating_mul(60) != seconds) {
                let text = "orchestrator ignored this setting, because RecoveryPeriodBlockSeconds (default 3600) takes \
                     precedence unless it is 0";
                report.note("RecoveryPeriodBlockMinutes", text);
            }
            seconds
        }
    }
}
