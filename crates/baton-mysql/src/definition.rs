//! The full definition of a replication channel, as needed to create a channel like it on another server.

use mysql_async::Row;
use secrecy::SecretString;

use super::{
    dialect::change::{ChannelOption, ChannelTls},
    rows::Named,
};
use baton_core::model::{
    id::ServerAddr,
    observation::{FilterKind, Filters, SourceTest},
};

/// Names of a channel's TLS options in `CHANGE REPLICATION SOURCE TO` and in `SHOW REPLICA STATUS`.
const TLS_FILES: [(&str, &str); 7] = [
    ("CA", "CA_File"),
    ("CAPATH", "CA_Path"),
    ("CERT", "Cert"),
    ("CIPHER", "Cipher"),
    ("KEY", "Key"),
    ("CRL", "Crl"),
    ("CRLPATH", "Crlpath"),
];

/// Filters that are options of `CHANGE REPLICATION SOURCE TO`.
const ID_FILTERS: [(FilterKind, &str); 3] = [
    (FilterKind::IgnoreServerIds, "IGNORE_SERVER_IDS"),
    (FilterKind::DoDomainIds, "DO_DOMAIN_IDS"),
    (FilterKind::IgnoreDomainIds, "IGNORE_DOMAIN_IDS"),
];

/// A channel's replication account in `mysql.slave_master_info`.
#[derive(Debug, Clone)]
pub(crate) struct StoredAccount {
    /// The stored user name. Empty if the account was only given to `START REPLICA`.
    pub(crate) user: String,
    /// The stored password. Baton reads it only on an encrypted connection, and it is `None` otherwise.
    pub(crate) password: Option<SecretString>,
}

/// The definition of one replication channel.
#[derive(Debug, Clone)]
pub(crate) struct Definition {
    pub(crate) name: String,
    pub(crate) source: Option<ServerAddr>,
    /// Whether the receiver is connected, which proves that the channel definition works.
    pub(crate) connected: bool,
    pub(crate) auto_position: bool,
    /// The user that the receiver logs in as.
    pub(crate) user: String,
    /// The channel's account in `mysql.slave_master_info`, or `None` if Baton cannot read it.
    pub(crate) stored: Option<StoredAccount>,
    pub(crate) tls: ChannelTls,
    /// Options for the connection and for the applier's privileges.
    pub(crate) options: Vec<ChannelOption>,
    pub(crate) filters: Filters,
    pub(crate) delay_s: u64,
    pub(crate) connect_retry_s: u64,
    pub(crate) retry_count: u64,
}

impl Definition {
    /// Parses a channel from its row of `SHOW REPLICA STATUS`. Its other options and its account come from its rows in
    /// `configuration` (`performance_schema`) and `accounts` (`mysql.slave_master_info`).
    pub(crate) fn read(status: &Row, configuration: &[Row], accounts: &[Row]) -> Self {
        let row = Named(status);
        let name = name(status);
        let of_channel = |row: &&Row| Named(row).text(&["CHANNEL_NAME", "channel"]).unwrap_or_default() == name;
        let stored = accounts.iter().find(of_channel).map(Named).map(|row| StoredAccount {
            user: row.text(&["user"]).unwrap_or_default(),
            password: row.text(&["password"]).map(SecretString::from),
        });
        let by_gtid = row.text(&["Using_Gtid"]).is_some_and(|using| !using.eq_ignore_ascii_case("no"));
        Self {
            source: source(status),
            connected: row.flag(&["Replica_IO_Running", "Slave_IO_Running"]).unwrap_or(false),
            auto_position: by_gtid || row.flag(&["Auto_Position"]).unwrap_or(false),
            user: row.text(&["Source_User", "Master_User"]).unwrap_or_default(),
            stored,
            tls: tls(status),
            options: configuration.iter().find(of_channel).map(options).unwrap_or_default(),
            filters: filters(status),
            delay_s: row.number(&["SQL_Delay"]).unwrap_or_default(),
            connect_retry_s: row.number(&["Connect_Retry"]).unwrap_or(1),
            retry_count: row.number(&["Source_Retry_Count", "Master_Retry_Count"]).unwrap_or(86_400),
            name,
        }
    }

    /// Whether the applier runs as a `PRIVILEGE_CHECKS_USER`.
    pub(crate) fn is_restricted(&self) -> bool {
        self.options.iter().any(|option| matches!(option, ChannelOption::PrivilegeChecksUser(..)))
    }

    /// Whether the channel's replication account is known to be missing from `mysql.slave_master_info`.
    pub(crate) fn lacks_stored_account(&self) -> bool {
        self.stored.as_ref().is_some_and(|stored| stored.user.is_empty())
    }

    /// The channel's stored replication password, if there is one and Baton could read it.
    pub(crate) fn password(&self) -> Option<&SecretString> {
        self.stored.as_ref().filter(|stored| !stored.user.is_empty())?.password.as_ref()
    }

    /// Returns all options for an exact copy of the channel. They include the delay and the ID filters, which an
    /// ordinary new replica does not inherit.
    pub(crate) fn all_options(&self) -> Vec<ChannelOption> {
        let ids = ID_FILTERS.into_iter().filter_map(|(kind, option)| {
            let ids: Vec<u32> = self.filters.rules(kind).filter_map(|id| id.parse().ok()).collect();
            (!ids.is_empty()).then_some(ChannelOption::Ids(option, ids))
        });
        let delay = (self.delay_s > 0).then_some(ChannelOption::Delay(self.delay_s));
        self.options.iter().cloned().chain(ids).chain(delay).collect()
    }
}

/// The channel name in a row of `SHOW REPLICA STATUS`.
pub(crate) fn name(status: &Row) -> String {
    Named(status).text(&["Channel_Name", "Connection_name"]).unwrap_or_default()
}

/// Whether a row of `SHOW REPLICA STATUS` is the temporary channel of a source test.
pub(crate) fn is_source_test(status: &Row) -> bool {
    name(status) == SourceTest::CHANNEL
}

/// Whether a row of `SHOW REPLICA STATUS` is no part of the topology: a source test, or the source of a standby.
pub(crate) fn is_hidden(status: &Row) -> bool {
    is_source_test(status) || name(status) == baton_core::standby::CHANNEL
}

/// The source in a row of `SHOW REPLICA STATUS`.
pub(crate) fn source(status: &Row) -> Option<ServerAddr> {
    let row = Named(status);
    ServerAddr::new(&row.text(&["Source_Host", "Master_Host"])?, row.number(&["Source_Port", "Master_Port"])?).ok()
}

/// The filters in a row of `SHOW REPLICA STATUS`.
pub(crate) fn filters(status: &Row) -> Filters {
    let mut filters = Filters::default();
    for kind in FilterKind::REPLICATE.into_iter().chain(ID_FILTERS.map(|(kind, _)| kind)) {
        filters.add(kind, &Named(status).text(&[kind.name()]).unwrap_or_default());
    }
    filters
}

/// The TLS options in a row of `SHOW REPLICA STATUS`.
pub(crate) fn tls(status: &Row) -> ChannelTls {
    let row = Named(status);
    let text = |name: &str| row.text(&[&format!("Source_SSL_{name}"), &format!("Master_SSL_{name}")]);
    ChannelTls {
        on: text("Allowed").is_some_and(|text| text.eq_ignore_ascii_case("yes")),
        verify: text("Verify_Server_Cert").is_some_and(|text| text.eq_ignore_ascii_case("yes")),
        files: TLS_FILES.iter().filter_map(|(option, column)| Some((*option, text(column)?))).collect(),
        versions: row.text(&["Source_TLS_Version", "Master_TLS_Version"]).filter(|text| !text.is_empty()),
    }
}

/// The channel options in a row of `performance_schema` that differ from their defaults.
fn options(configuration: &Row) -> Vec<ChannelOption> {
    let row = Named(configuration);
    let text = |column| row.text(&[column]).filter(|text| !text.is_empty());
    let on = |column| row.flag(&[column]).unwrap_or(false);
    let compression = text("COMPRESSION_ALGORITHM").filter(|algorithms| algorithms != "uncompressed");
    let level = row.number(&["ZSTD_COMPRESSION_LEVEL"]).unwrap_or(3);
    let applier = text("PRIVILEGE_CHECKS_USER").map(|account| {
        let (user, host) = account.rsplit_once('@').unwrap_or((&account, "%"));
        ChannelOption::PrivilegeChecksUser(user.trim_matches('\'').to_owned(), host.trim_matches('\'').to_owned())
    });
    let key_check = text("REQUIRE_TABLE_PRIMARY_KEY_CHECK");
    let key_check = ["ON", "OFF", "GENERATE"].into_iter().find(|check| key_check.as_deref() == Some(check));
    let options = [
        text("TLS_CIPHERSUITES").map(ChannelOption::TlsCiphersuites),
        text("PUBLIC_KEY_PATH").map(ChannelOption::PublicKeyPath),
        compression.map(|algorithms| ChannelOption::Compression(algorithms, level)),
        applier,
        on("REQUIRE_ROW_FORMAT").then_some(ChannelOption::RequireRowFormat),
        key_check.map(ChannelOption::PrimaryKeyCheck),
        on("GTID_ONLY").then_some(ChannelOption::GtidOnly),
    ];
    options.into_iter().flatten().collect()
}
