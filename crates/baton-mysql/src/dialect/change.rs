//! Statements that start, stop and reconfigure replication, in the syntax of each server version.

use super::{account_name, identifier, quote, replica, seconds};
use baton_core::model::{
    gtid::GtidSet,
    id::ServerAddr,
    observation::{FilterKind, Filters, SourceTest},
    version::{Flavor, Version},
};

/// The threads of a channel that a statement starts or stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Threads {
    Receiver,
    Applier,
    Both,
}

impl Threads {
    fn clause(self) -> &'static str {
        match self {
            Self::Receiver => " IO_THREAD",
            Self::Applier => " SQL_THREAD",
            Self::Both => "",
        }
    }
}

/// Builds a `START` or `STOP` statement for each named channel, or one for all channels if `channels` is `None`.
fn for_each(version: Version, verb: &str, clause: &str, channels: Option<&[String]>) -> String {
    let one = |name: &String| match version.flavor {
        Flavor::MariaDb => format!("{verb} SLAVE {}{clause}", quote(name)),
        Flavor::MySql => format!("{verb} {}{clause}{}", replica(version), for_channel(version, name)),
    };
    match channels {
        None if version.flavor == Flavor::MariaDb => format!("{verb} ALL SLAVES{clause}"),
        None => format!("{verb} {}{clause}", replica(version)),
        Some([]) => "DO 0".to_owned(),
        Some(names) => names.iter().map(one).collect::<Vec<_>>().join("; "),
    }
}

/// Builds the statements that stop the given replication threads of the named channels, or of all channels.
pub(crate) fn stop(version: Version, which: Threads, channels: Option<&[String]>) -> String {
    for_each(version, "STOP", which.clause(), channels)
}

/// Builds the statements that start the given replication threads of the named channels, or of all channels. The
/// receiver uses `account`, a user and a password, until it stops.
pub(crate) fn start(
    version: Version,
    which: Threads,
    channels: Option<&[String]>,
    account: Option<(&str, &str)>,
) -> String {
    let account = account.map(|(user, password)| format!(" USER = {} PASSWORD = {}", quote(user), quote(password)));
    for_each(version, "START", &format!("{}{}", which.clause(), account.unwrap_or_default()), channels)
}

/// Returns [`APPLIERS`] with its worker rows restricted to the named channels.
pub(crate) fn appliers(channels: Option<&[String]>) -> String {
    channels.map_or_else(|| APPLIERS.to_owned(), |names| format!("{APPLIERS} AND w.CHANNEL_NAME IN ({})", list(names)))
}

/// Restricts [`COORDINATORS`] to the named channels.
pub(crate) fn coordinators(channels: Option<&[String]>) -> String {
    let Some(names) = channels.map(list) else { return COORDINATORS.to_owned() };
    let of = |table: &str| {
        format!("THREAD_ID IN (SELECT THREAD_ID FROM performance_schema.{table} WHERE CHANNEL_NAME IN ({names}))")
    };
    let (parallel, single) =
        (of("replication_applier_status_by_coordinator"), of("replication_applier_status_by_worker"));
    format!("{COORDINATORS} AND ({parallel} OR {single})")
}

fn list(names: &[String]) -> String {
    names.iter().map(|name| quote(name)).chain(["NULL".to_owned()]).collect::<Vec<_>>().join(", ")
}

/// Raises `max_connections` by `more`.
pub fn connections(more: u32) -> String {
    format!("SET GLOBAL max_connections = @@GLOBAL.max_connections + {more}")
}

/// Undoes [`connections`].
pub(crate) fn fewer_connections(fewer: u32) -> String {
    format!("SET GLOBAL max_connections = @@GLOBAL.max_connections - {fewer}")
}

/// Lists two kinds of applier threads. Rows with `applies = 0` are coordinators that have read and dispatched the whole
/// relay log. Rows with `applies = 1` are workers that are in the middle of a transaction.
pub const APPLIERS: &str = "SELECT PROCESSLIST_ID AS id, 0 AS applies FROM performance_schema.threads \
    WHERE NAME IN ('thread/sql/replica_sql', 'thread/sql/slave_sql') AND PROCESSLIST_STATE LIKE '%has read all relay log%' \
    UNION ALL SELECT t.PROCESSLIST_ID, 1 FROM performance_schema.replication_applier_status_by_worker w \
    JOIN performance_schema.threads t ON t.THREAD_ID = w.THREAD_ID WHERE w.APPLYING_TRANSACTION <> ''";

/// Lists the applier coordinators, which read the relay log and dispatch transactions to the workers.
const COORDINATORS: &str = "SELECT PROCESSLIST_ID AS id FROM performance_schema.threads \
    WHERE NAME IN ('thread/sql/replica_sql', 'thread/sql/slave_sql')";

/// Builds `RESET REPLICA ALL` for one channel, which removes its configuration and its relay logs.
pub(crate) fn reset_replica(version: Version, channel: &str) -> String {
    match version.flavor {
        Flavor::MariaDb => format!("RESET SLAVE{} ALL", connection(channel)),
        Flavor::MySql => format!("RESET {} ALL{}", replica(version), for_channel(version, channel)),
    }
}

/// Returns MariaDB's connection name clause, which follows the verb.
fn connection(channel: &str) -> String {
    if channel.is_empty() { String::new() } else { format!(" {}", quote(channel)) }
}

/// Returns MySQL's `FOR CHANNEL` clause, which ends the statement.
fn for_channel(version: Version, channel: &str) -> String {
    if version.has_channels() { format!(" FOR CHANNEL {}", quote(channel)) } else { String::new() }
}

/// Builds the query that waits up to `wait_ms` until a GTID set is applied. It returns immediately if the set is
/// already applied. Before MySQL 8.0 the timeout is rounded up to whole seconds.
pub(crate) fn wait_applied(version: Version, set: &GtidSet, wait_ms: u64) -> String {
    let text = quote(&set_text(version, set));
    match version.flavor {
        Flavor::MariaDb => format!("SELECT MASTER_GTID_WAIT({text}, {})", seconds(wait_ms)),
        Flavor::MySql if version.has_fractional_waits() => {
            format!("SELECT WAIT_FOR_EXECUTED_GTID_SET({text}, {})", seconds(wait_ms))
        }
        // A timeout of 0 would wait forever.
        Flavor::MySql if version.has_wait_for_executed() => {
            format!("SELECT WAIT_FOR_EXECUTED_GTID_SET({text}, {})", wait_ms.div_ceil(1000).max(1))
        }
        Flavor::MySql => {
            format!("SELECT WAIT_UNTIL_SQL_THREAD_AFTER_GTIDS({text}, {})", wait_ms.div_ceil(1000).max(1))
        }
    }
}

/// Formats a GTID set in the server's syntax. MariaDB positions get server ID 0, because `MASTER_GTID_WAIT` compares
/// only the domain and the sequence number.
fn set_text(version: Version, set: &GtidSet) -> String {
    let text = set.to_string();
    if version.flavor == Flavor::MySql {
        return text;
    }
    let position = |part: &str| {
        let (domain, run) = part.split_once(':')?;
        let last = run.rsplit(['-', ':']).next()?;
        Some(format!("{domain}-0-{last}"))
    };
    text.split(',').filter_map(position).collect::<Vec<_>>().join(",")
}

/// TLS options of a replication channel, either as read from a server or as they should be set. Empty values are
/// omitted from statements.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ChannelTls {
    /// Whether the channel uses TLS (`SOURCE_SSL`).
    pub on: bool,
    /// Whether the replica verifies the source's certificate (`SOURCE_SSL_VERIFY_SERVER_CERT`).
    pub verify: bool,
    /// Certificate paths and similar options, as pairs of the option name after `SSL_` and its value.
    pub files: Vec<(&'static str, String)>,
    /// Allowed TLS protocol versions.
    pub versions: Option<String>,
}

/// A channel option that a new channel takes over from an existing one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ChannelOption {
    /// `SOURCE_TLS_CIPHERSUITES`.
    TlsCiphersuites(String),
    /// `SOURCE_PUBLIC_KEY_PATH`.
    PublicKeyPath(String),
    /// `SOURCE_COMPRESSION_ALGORITHMS` and `SOURCE_ZSTD_COMPRESSION_LEVEL`.
    Compression(String, u8),
    /// `PRIVILEGE_CHECKS_USER`: user and host.
    PrivilegeChecksUser(String, String),
    /// `REQUIRE_ROW_FORMAT = 1`.
    RequireRowFormat,
    /// `REQUIRE_TABLE_PRIMARY_KEY_CHECK`: `ON`, `OFF` or `GENERATE`.
    PrimaryKeyCheck(&'static str),
    /// `GTID_ONLY = 1`.
    GtidOnly,
    /// `SOURCE_DELAY` in seconds.
    Delay(u64),
    /// `IGNORE_SERVER_IDS`, `DO_DOMAIN_IDS` or `IGNORE_DOMAIN_IDS`, by name.
    Ids(&'static str, Vec<u32>),
}

impl ChannelOption {
    /// Returns the option's clause for `CHANGE REPLICATION SOURCE TO`, or `None` if the version does not have the
    /// option.
    fn clause(&self, version: Version, prefix: &str) -> Option<String> {
        let (since, clause) = match self {
            Self::TlsCiphersuites(suites) => (19, format!("{prefix}_TLS_CIPHERSUITES = {}", quote(suites))),
            Self::PublicKeyPath(path) => (4, format!("{prefix}_PUBLIC_KEY_PATH = {}", quote(path))),
            Self::Compression(algorithms, level) => (
                18,
                format!(
                    "{prefix}_COMPRESSION_ALGORITHMS = {}, {prefix}_ZSTD_COMPRESSION_LEVEL = {level}",
                    quote(algorithms)
                ),
            ),
            Self::PrivilegeChecksUser(user, host) => {
                (18, format!("PRIVILEGE_CHECKS_USER = {}", account_name(user, host)))
            }
            Self::RequireRowFormat => (19, "REQUIRE_ROW_FORMAT = 1".to_owned()),
            Self::PrimaryKeyCheck(check) => (20, format!("REQUIRE_TABLE_PRIMARY_KEY_CHECK = {check}")),
            Self::GtidOnly => (27, "GTID_ONLY = 1".to_owned()),
            Self::Delay(seconds) => return Some(format!("{prefix}_DELAY = {seconds}")),
            Self::Ids(name, ids) => {
                return Some(format!("{name} = ({})", ids.iter().map(u32::to_string).collect::<Vec<_>>().join(", ")));
            }
        };
        version.mysql_since((8, 0, since)).then_some(clause)
    }
}

/// Sets the replication filters of one channel; `None` if there are none, or the version has only server-wide filters.
pub(crate) fn filters(version: Version, channel: &str, filters: &Filters) -> Option<String> {
    let rule = |kind: FilterKind, rule: &str| match kind {
        FilterKind::WildDoTable | FilterKind::WildIgnoreTable => quote(rule),
        FilterKind::DoTable | FilterKind::IgnoreTable => {
            rule.splitn(2, '.').map(identifier).collect::<Vec<_>>().join(".")
        }
        FilterKind::RewriteDb => {
            let pair = |pair: &str| format!("({})", pair.splitn(2, ',').map(identifier).collect::<Vec<_>>().join(", "));
            rule.trim_matches(['(', ')']).split("),(").map(pair).collect::<Vec<_>>().join(", ")
        }
        _ => identifier(rule),
    };
    let clause = |kind: FilterKind| {
        let rules: Vec<_> = filters.rules(kind).map(|text| rule(kind, text)).collect();
        (!rules.is_empty()).then(|| format!("{} = ({})", kind.name(), rules.join(", ")))
    };
    let clauses: Vec<_> = FilterKind::REPLICATE.into_iter().filter_map(clause).collect();
    (version.has_channel_filters() && !clauses.is_empty())
        .then(|| format!("CHANGE REPLICATION FILTER {}{}", clauses.join(", "), for_channel(version, channel)))
}

/// Target configuration of a replication channel. The account is passed separately, and stays unchanged if none is
/// given.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Repoint {
    /// Channel name; empty for the default one.
    pub channel: String,
    /// Whether the source is changed while the applier keeps running, which preserves the relay logs. The channel
    /// already uses GTID auto-positioning in that case. `SOURCE_AUTO_POSITION` is omitted, because the server rejects
    /// it while the applier runs.
    pub live: bool,
    /// Address of the new source.
    pub source: ServerAddr,
    /// TLS options of the channel. They are always included in `CHANGE REPLICATION SOURCE TO`.
    pub tls: ChannelTls,
    /// Heartbeat interval in milliseconds. It is always included, because changing the source would reset it.
    pub heartbeat_ms: u64,
    /// Seconds between connection attempts.
    pub connect_retry_s: u64,
    /// Number of connection attempts.
    pub retry_count: u64,
}

/// Returns the start of the statement that configures a channel, and the option prefix (`SOURCE` or `MASTER`). On
/// MariaDB the start includes the connection name.
fn change(version: Version, channel: &str) -> (String, &'static str) {
    if version.has_change_replication_source() {
        ("CHANGE REPLICATION SOURCE TO".to_owned(), "SOURCE")
    } else if version.flavor == Flavor::MariaDb {
        (format!("CHANGE MASTER{} TO", connection(channel)), "MASTER")
    } else {
        ("CHANGE MASTER TO".to_owned(), "MASTER")
    }
}

/// Builds the statement that points a channel at a source with GTID auto-positioning. `account` is the user and the
/// password. `options` are further options for a channel that does not exist yet.
pub(crate) fn configure(
    version: Version,
    config: &Repoint,
    account: Option<(&str, &str)>,
    options: &[ChannelOption],
) -> String {
    let (verb, prefix) = change(version, &config.channel);
    let source = &config.source;
    let mut parts =
        vec![format!("{prefix}_HOST = {}", quote(source.host())), format!("{prefix}_PORT = {}", source.port())];
    if let Some((user, password)) = account {
        parts.push(format!("{prefix}_USER = {}", quote(user)));
        parts.push(format!("{prefix}_PASSWORD = {}", quote(password)));
    }
    match version.flavor {
        Flavor::MariaDb => parts.push("MASTER_USE_GTID = slave_pos".to_owned()),
        Flavor::MySql if config.live => {}
        Flavor::MySql => parts.push(format!("{prefix}_AUTO_POSITION = 1")),
    }
    parts.extend(tls(prefix, &config.tls));
    if version.has_public_key_request() && !config.tls.on {
        parts.push(format!("GET_{prefix}_PUBLIC_KEY = 1"));
    }
    parts.extend(options.iter().filter_map(|option| option.clause(version, prefix)));
    parts.extend(settings(version, prefix, config.heartbeat_ms, config.connect_retry_s, config.retry_count));
    format!("{verb} {}{}", parts.join(", "), for_channel(version, &config.channel))
}

/// Builds the statements that start a source test. `token` makes the user name and the password unique, so that the
/// login fails and the `connection_control` plugin does not delay it as a repeated failure.
///
/// With the source's public key the login can be completed. An aborted one would count toward `max_connect_errors`.
pub(crate) fn start_source_test(version: Version, source: &ServerAddr, token: u64) -> String {
    let ((verb, prefix), user) = (change(version, SourceTest::CHANNEL), SourceTest::USER_PREFIX);
    let (host, port, channel) = (quote(source.host()), source.port(), for_channel(version, SourceTest::CHANNEL));
    format!(
        "{verb} {prefix}_HOST = {host}, {prefix}_PORT = {port}, {prefix}_USER = '{user}{token:016x}', \
         {prefix}_PASSWORD = '{token:x}', {prefix}_AUTO_POSITION = 1, GET_{prefix}_PUBLIC_KEY = 1, \
         {prefix}_RETRY_COUNT = 1, {prefix}_CONNECT_RETRY = 1{channel}; START {} IO_THREAD{channel}",
        replica(version)
    )
}

/// Returns 1 if Baton's account can see `mysql.slave_master_info`. This is checked first, because the server
/// would otherwise record a denied access each time.
pub(crate) const SHOWS_ACCOUNT: &str = "SELECT COUNT(*) AS answer FROM information_schema.TABLES \
    WHERE TABLE_SCHEMA = 'mysql' AND TABLE_NAME = 'slave_master_info'";

fn tls(prefix: &str, tls: &ChannelTls) -> Vec<String> {
    let mut parts = vec![format!("{prefix}_SSL = {}", u8::from(tls.on))];
    parts.push(format!("{prefix}_SSL_VERIFY_SERVER_CERT = {}", u8::from(tls.on && tls.verify)));
    let files = tls.files.iter().filter(|(_, value)| !value.is_empty());
    parts.extend(files.map(|(name, value)| format!("{prefix}_SSL_{name} = {}", quote(value))));
    parts.extend(tls.versions.iter().map(|versions| format!("{prefix}_TLS_VERSION = {}", quote(versions))));
    parts
}

/// Builds the statement that sets a channel's heartbeat interval, one connection attempt per second and a retry count
/// of 86,400. The source stays unchanged.
pub fn replication_settings(version: Version, channel: &str, heartbeat_ms: u64) -> String {
    let (verb, prefix) = change(version, channel);
    let parts = settings(version, prefix, heartbeat_ms, 1, 86_400);
    format!("{verb} {}{}", parts.join(", "), for_channel(version, channel))
}

/// Builds the statement that sets a channel's `SOURCE_DELAY`.
pub fn delay(version: Version, channel: &str, seconds: u32) -> String {
    let (verb, prefix) = change(version, channel);
    format!("{verb} {prefix}_DELAY = {seconds}{}", for_channel(version, channel))
}

fn settings(version: Version, prefix: &str, heartbeat_ms: u64, retry_s: u64, retry_count: u64) -> Vec<String> {
    let heartbeat = format!("{prefix}_HEARTBEAT_PERIOD = {}", seconds(heartbeat_ms));
    let retry = format!("{prefix}_CONNECT_RETRY = {retry_s}");
    // On MariaDB the retry count is a server option, not a channel option.
    let count = (version.flavor == Flavor::MySql).then(|| format!("{prefix}_RETRY_COUNT = {retry_count}"));
    [heartbeat, retry].into_iter().chain(count).collect()
}

/// Sets `replica_net_timeout`.
pub fn net_timeout(version: Version, seconds: u64) -> String {
    let name = if version.has_replica_variables() { "replica_net_timeout" } else { "slave_net_timeout" };
    format!("SET GLOBAL {name} = {seconds}")
}

/// Sets `gtid_slave_pos` so that a former MariaDB primary replicates from the end of its own binary log. MariaDB starts
/// at the applier's last position, and a server that has only been a primary has no such position.
pub(crate) const MARIADB_START_AT_OWN_END: &str = "SET GLOBAL gtid_slave_pos = @@global.gtid_current_pos";
