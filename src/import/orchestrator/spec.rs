//! The part of a `MysqlCluster`'s spec that all clusters of a file have in common.

use super::{file::File, hooks::hooks};
use crate::{
    api::{
        MysqlClusterSpec,
        common::Duration,
        mysql_cluster::{
            DiscoverFrom, Discovery, Promotion, PromotionMatch, PromotionRule, PromotionRuleEntry, Queries, RelayLog,
            Tls, TlsMode, Within,
        },
    },
    core::policy::patterns::Compiler,
    import::{Options, clusters::watched, report::Told, shortened},
};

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
const BLOCK_S: u64 = 3600;

/// Builds the spec that all clusters of the file share, with all failover modes set to `DetectOnly`. `secret` is the
/// name of the Secret with the MySQL account.
pub(super) fn common(file: &File, secret: &str, options: &Options, told: &mut Told) -> MysqlClusterSpec {
    let mut spec = watched(secret.to_owned());
    account(file, secret, options, told);
    spec.discovery = discovery(file, told);
    spec.tls = tls(file, options, told);
    spec.promotion = promotion(file, told);
    spec.queries = Some(queries(file, told)).filter(|queries| *queries != Queries::default());
    spec.failover.block_period = seconds(block_s(file, told));
    spec.hooks = hooks(file, options, told);
    if let Some(port) = file.number("DefaultInstancePort").and_then(|port| u16::try_from(port).ok()) {
        spec.port = port;
    }
    spec
}

fn account(file: &File, name: &str, options: &Options, told: &mut Told) {
    told.value("MySQLTopologyUser", file.text("MySQLTopologyUser").unwrap_or("to be filled in"));
    if options.secret.is_some() {
        told.value("MySQLTopologyPassword", format!("as it is in {name}"));
    } else if super::asks_environment(file) {
        told.value("MySQLTopologyPassword", "to be filled in; orchestrator reads it from a variable");
        told.next.push(format!("put the password into the Secret {name}"));
    } else if options.passwords && file.text("MySQLTopologyPassword").is_some() {
        told.value("MySQLTopologyPassword", "as in the file");
    } else {
        told.value("MySQLTopologyPassword", "to be filled in, or written by --with-passwords");
        told.next.push(format!(
            "put the password into the Secret {name}, and give --secret {name} when you import again: else it is overwritten"
        ));
    }
    told.ask_for_replication_account(name);
}

/// Returns a query setting, unless it is too long for the schema.
fn query(file: &File, name: &'static str, told: &mut Told) -> Option<String> {
    let text = file.text(name)?;
    if text.chars().count() > QUERY_LEN_MAX {
        told.note(name, format!("left out: it is longer than {QUERY_LEN_MAX} characters"));
        if EXCLUDING_QUERIES.contains(&name) {
            told.lose_safeguard(name);
        }
        return None;
    }
    Some(text.to_owned())
}

fn queries(file: &File, told: &mut Told) -> Queries {
    let mut query = |name| query(file, name, told);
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
fn patterns(file: &File, settings: &[&'static str], empty: Option<&str>, told: &mut Told) -> Vec<String> {
    let (mut kept, mut compiler) = (Vec::<String>::new(), Compiler::default());
    for &setting in settings {
        for pattern in file.texts(setting) {
            let pattern = if pattern.is_empty() { empty } else { Some(pattern.as_str()) };
            let Some(pattern) = pattern.filter(|pattern| !kept.iter().any(|known| known == pattern)) else { continue };
            if pattern.contains(|c: char| c.is_whitespace() || c.is_control()) {
                let shown = shortened(pattern);
                told.note(setting, format!("{shown:?} has white space or a control character, which no host name has"));
            }
            let problem = if kept.len() >= ENTRIES_MAX {
                Some(format!("there are {ENTRIES_MAX} rules at most"))
            } else if pattern.chars().count() > PATTERN_LEN_MAX {
                Some(format!("it is longer than {PATTERN_LEN_MAX} characters"))
            } else {
                compiler.compile(pattern).err().map(|error| format!("it {error}"))
            };
            if let Some(problem) = problem {
                told.note(setting, format!("left out {:?}: {problem}", shortened(pattern)));
                told.lose_safeguard(setting);
            } else {
                kept.push(pattern.to_owned());
            }
        }
    }
    kept
}

/// Builds the rules for hosts that must not become primary. As in orchestrator, an empty pattern matches every host.
fn never_promoted(file: &File, told: &mut Told) -> Vec<PromotionRuleEntry> {
    let setting = "PromotionIgnoreHostnameFilters";
    told.value(setting, "MustNot for the servers whose address, hostname or report_host matches");
    let rule = |pattern| PromotionRuleEntry {
        matches: PromotionMatch { host_pattern: Some(pattern), ..PromotionMatch::default() },
        rule: PromotionRule::MustNot,
    };
    patterns(file, &[setting], Some(".*"), told).into_iter().map(rule).collect()
}

fn discovery(file: &File, told: &mut Told) -> Discovery {
    let settings = [
        "DiscoveryIgnoreHostnameFilters",
        "DiscoveryIgnoreReplicaHostnameFilters",
        "DiscoveryIgnoreMasterHostnameFilters",
    ];
    let ignore = patterns(file, &settings, None, told);
    let from =
        if file.flag("DiscoverByShowSlaveHosts") { DiscoverFrom::ReplicaHosts } else { DiscoverFrom::ProcessList };
    Discovery { from, ignore, ..Discovery::default() }
}

fn tls(file: &File, options: &Options, told: &mut Told) -> Tls {
    let ca = file.text("MySQLTopologySSLCAFile");
    if !file.flag("MySQLTopologyUseMutualTLS") {
        if ca.is_some() {
            told.note(
                "MySQLTopologySSLCAFile",
                "Preferred verifies nobody; when all servers have TLS, take VerifyIdentity",
            );
        }
        return Tls::default();
    }
    let namespace = options.namespace.as_ref().map(|name| format!(" -n {name}")).unwrap_or_default();
    let mut made = |kind: &str, name: &str, files: String| {
        told.next.push(format!("kubectl create secret {kind} {name}{namespace} {files}"));
        name.to_owned()
    };
    let verified = ca.filter(|_| !file.flag("MySQLTopologySSLSkipVerify"));
    let ca_secret_name = verified.map(|ca| made("generic", "baton-mysql-ca", format!("--from-file=ca.crt={ca}")));
    let client = file.text("MySQLTopologySSLCertFile").zip(file.text("MySQLTopologySSLPrivateKeyFile"));
    let client_secret_name =
        client.map(|(cert, key)| made("tls", "baton-mysql-client", format!("--cert={cert} --key={key}")));
    let mode = if ca_secret_name.is_some() { TlsMode::VerifyIdentity } else { TlsMode::Required };
    if ca.is_none() && !file.flag("MySQLTopologySSLSkipVerify") {
        told.note(
            "MySQLTopologyUseMutualTLS",
            "servers were verified with the authorities of the machine, and are not now: name one in tls.caSecretName",
        );
    }
    Tls { mode, ca_secret_name, client_secret_name }
}

fn promotion(file: &File, told: &mut Told) -> Promotion {
    let lag_query = query(file, "ReplicationLagQuery", told).or_else(|| query(file, "SlaveLagQuery", told));
    let minutes = file.number("FailMasterPromotionOnLagMinutes").filter(|minutes| *minutes > 0 && lag_query.is_some());
    Promotion {
        rules: never_promoted(file, told),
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
fn block_s(file: &File, told: &mut Told) -> u64 {
    let minutes = file.number("RecoveryPeriodBlockMinutes");
    match file.number("RecoveryPeriodBlockSeconds").unwrap_or(BLOCK_S) {
        0 => minutes.unwrap_or(BLOCK_S / 60).saturating_mul(60),
        seconds => {
            if minutes.is_some_and(|minutes| minutes.saturating_mul(60) != seconds) {
                let text = "it had no effect: RecoveryPeriodBlockSeconds wins, which is 3600 unless the file says 0";
                told.note("RecoveryPeriodBlockMinutes", text);
            }
            seconds
        }
    }
}
