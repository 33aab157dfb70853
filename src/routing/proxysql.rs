//! The hostgroups of a ProxySQL, changed by its admin interface: rows of `mysql_servers`, which count once they are loaded
//! to runtime. Experimental: it has not run with a real ProxySQL yet.

use std::{collections::BTreeSet, time::Duration};

use mysql_async::{Conn, OptsBuilder, Row, from_row_opt, prelude::Queryable};
use secrecy::{ExposeSecret, SecretString};
use thiserror::Error;
use tokio::time::timeout;

use crate::core::{
    discovery::SERVERS_MAX,
    id::{AddrError, ServerAddr},
};

/// What makes changed rows count, after a restart and now: what counts now is not looked at again.
const LOAD: [&str; 2] = ["SAVE MYSQL SERVERS TO DISK", "LOAD MYSQL SERVERS TO RUNTIME"];
/// Columns of `mysql_servers` that Baton sets. All other columns are settings, which Baton copies.
const MANAGED_COLUMNS: [&str; 4] = ["hostgroup_id", "hostname", "port", "status"];
/// Maximum number of `OFFLINE_HARD` rows kept per hostgroup. Without a limit, changing pod addresses would fill the table.
const OFFLINE_ROWS_MAX: u32 = 64;

/// Why a ProxySQL does not lead where it should.
#[derive(Debug, Error)]
pub enum ProxySqlError {
    /// Its admin interface is given as something else than host:port.
    #[error("the admin interface of proxysql: {0}")]
    Address(#[from] AddrError),
    /// It cannot be asked, or refuses.
    #[error("proxysql {0}: {1}")]
    Failed(String, mysql_async::Error),
    /// It did not answer in time.
    #[error("proxysql {0} did not answer in time")]
    Late(String),
    /// It said yes, and leads elsewhere.
    #[error("proxysql {0} accepted the change of hostgroup {1} and did not make it: its own monitor may move servers")]
    Ignored(String, u32),
}

/// A ProxySQL's admin interface.
#[derive(Debug, Clone)]
pub struct Place {
    /// As host:port.
    pub address: String,
    /// One of `admin-admin_credentials`.
    pub user: String,
    /// Its password.
    pub password: SecretString,
}

/// Who is to be in a hostgroup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Members {
    /// One server alone.
    Primary(ServerAddr),
    /// These.
    Readers(BTreeSet<ServerAddr>),
}

/// A hostgroup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Group {
    /// Its number.
    pub id: u32,
    /// Who is to be in it.
    pub members: Members,
}

impl Place {
    /// Makes each hostgroup have its members and nobody else. Nothing is written when they do already. Returns whether
    /// something was.
    ///
    /// # Errors
    /// [`ProxySqlError`]; the members may be there nevertheless when the answer was lost.
    pub async fn lead_to(&self, groups: &[Group], limit: Duration) -> Result<bool, ProxySqlError> {
        let failed = |error| ProxySqlError::Failed(self.address.clone(), error);
        let work = async {
            let mut conn = self.connect().await?;
            let mut wrong = Vec::new();
            for group in groups {
                if !group.is_led(&mut conn).await.map_err(failed)? {
                    wrong.push(group);
                }
            }
            if !wrong.is_empty() {
                let settings = setting_columns(&mut conn).await.map_err(failed)?;
                let managed = groups.iter().map(|group| group.id.to_string()).collect::<Vec<_>>().join(", ");
                let changes = wrong.iter().flat_map(|group| group.changes(&settings, &managed));
                let cleanup = groups.iter().flat_map(|group| group.cleanup(&managed));
                for statement in changes.chain(cleanup).chain(LOAD.map(str::to_owned)).collect::<Vec<_>>() {
                    conn.query_drop(statement).await.map_err(failed)?;
                }
            }
            for group in &wrong {
                if !group.is_led(&mut conn).await.map_err(failed)? {
                    return Err(ProxySqlError::Ignored(self.address.clone(), group.id));
                }
            }
            conn.disconnect().await.map_err(failed)?;
            Ok(!wrong.is_empty())
        };
        timeout(limit, work).await.unwrap_or_else(|_| Err(ProxySqlError::Late(self.address.clone())))
    }

    /// Reads the servers that are currently in a hostgroup.
    pub(crate) async fn current(&self, hostgroup: u32, limit: Duration) -> Result<Vec<ServerAddr>, ProxySqlError> {
        let failed = |error| ProxySqlError::Failed(self.address.clone(), error);
        let work = async {
            let mut conn = self.connect().await?;
            let collect = |mut servers: Vec<ServerAddr>, row: Row| {
                let row = from_row_opt::<(String, u16, String)>(row).ok().filter(|_| servers.len() < SERVERS_MAX);
                servers.extend(row.and_then(|(host, port, _)| ServerAddr::new(&host, port).ok()));
                servers
            };
            let servers = conn.query_fold(runtime_query(hostgroup), Vec::new(), collect).await.map_err(failed)?;
            conn.disconnect().await.map_err(failed)?;
            Ok(servers)
        };
        timeout(limit, work).await.unwrap_or_else(|_| Err(ProxySqlError::Late(self.address.clone())))
    }

    async fn connect(&self) -> Result<Conn, ProxySqlError> {
        let at: ServerAddr = self.address.parse()?;
        // With these the driver does not ask for variables, which only a server has.
        let options = OptsBuilder::default().max_allowed_packet(Some(1 << 20)).wait_timeout(Some(60));
        let options = options.ip_or_hostname(at.host()).tcp_port(at.port()).prefer_socket(false);
        let options = options.user(Some(&self.user)).pass(Some(self.password.expose_secret()));
        Conn::new(options).await.map_err(|error| ProxySqlError::Failed(self.address.clone(), error))
    }
}

/// Returns the query for the host name, port and status of each server in a hostgroup.
fn runtime_query(hostgroup: u32) -> String {
    // One that was taken out is OFFLINE_HARD until its connections have ended. ProxySQL itself shuns one that does not
    // answer, and takes it back.
    format!(
        "SELECT hostname, port, status FROM runtime_mysql_servers \
         WHERE hostgroup_id = {hostgroup} AND status <> 'OFFLINE_HARD'"
    )
}

/// Returns the setting columns of `mysql_servers`, each quoted and preceded by a comma. They differ between ProxySQL
/// versions. The result is empty for an empty table, which has no settings to copy.
async fn setting_columns(conn: &mut Conn) -> Result<String, mysql_async::Error> {
    let row: Option<Row> = conn.query_first("SELECT * FROM mysql_servers LIMIT 1").await?;
    let names = row.iter().flat_map(Row::columns_ref).map(|column| column.name_str());
    let settings = names.filter(|name| !MANAGED_COLUMNS.contains(&name.as_ref()));
    Ok(settings.map(|name| format!(", \"{}\"", name.replace('"', "\"\""))).collect())
}

impl Group {
    /// Whether clients of this hostgroup are led to its members and nobody else.
    async fn is_led(&self, conn: &mut Conn) -> Result<bool, mysql_async::Error> {
        // Rows are compared as they arrive, so a result of any size costs no memory.
        let mut missing = self.members.all();
        let is_member = |only_members: bool, row: Row| {
            let usable = from_row_opt::<(String, u16, String)>(row).ok().filter(|row| row.2 != "OFFLINE_SOFT");
            let server = usable.and_then(|(host, port, _)| ServerAddr::new(&host, port).ok());
            only_members && server.is_some_and(|server| missing.remove(&server))
        };
        let only_members = conn.query_fold(runtime_query(self.id), true, is_member).await?;
        Ok(only_members && missing.is_empty())
    }

    /// Returns the statements that make the members, and no other server, `ONLINE` in this hostgroup. `settings` comes
    /// from [`setting_columns`], and `managed` lists the hostgroups of this cluster.
    ///
    /// Another client can load the table to runtime at any moment. Rows are therefore inserted offline and switched by
    /// one `UPDATE`, so the hostgroup never has two primaries. A removed server keeps its row as `OFFLINE_HARD`, which
    /// ProxySQL treats as deleted. That row preserves the settings of a failed primary or a lagging replica.
    fn changes(&self, settings: &str, managed: &str) -> Vec<String> {
        let (id, members) = (self.id, self.members.all());
        let insert = |addr: &ServerAddr| {
            let (host, port) = (addr.host(), addr.port());
            let into = format!("INSERT OR IGNORE INTO mysql_servers ({}", MANAGED_COLUMNS.join(", "));
            let values = format!("{id}, '{host}', {port}, 'OFFLINE_HARD'");
            let own = format!("(lower(hostname) = '{host}' AND port = {port})");
            // Copy the server's own row. A new server copies another row of the cluster, preferably of this hostgroup.
            let copy = format!(
                "{into}{settings}) SELECT {values}{settings} FROM mysql_servers \
                 WHERE {own} OR hostgroup_id IN ({managed}) \
                 ORDER BY {own} DESC, hostgroup_id IN ({managed}) DESC, hostgroup_id = {id} DESC, \
                 status = 'ONLINE' DESC, rowid DESC LIMIT 1"
            );
            [copy, format!("{into}) VALUES ({values})")]
        };
        let online: Vec<_> = members.iter().map(|addr| format!("'{}:{}'", addr.host(), addr.port())).collect();
        let switch = format!(
            "UPDATE mysql_servers SET status = CASE WHEN hostname || ':' || port IN ({}) \
             THEN 'ONLINE' ELSE 'OFFLINE_HARD' END WHERE hostgroup_id = {id}",
            online.join(", ")
        );
        members.iter().flat_map(insert).chain([switch]).collect()
    }

    /// Returns the statements that delete the offline rows of servers that are active in another of the `managed`
    /// hostgroups, and the oldest offline rows beyond [`OFFLINE_ROWS_MAX`].
    fn cleanup(&self, managed: &str) -> [String; 2] {
        let offline = format!("FROM mysql_servers WHERE hostgroup_id = {} AND status = 'OFFLINE_HARD'", self.id);
        let address = "lower(hostname) || ':' || port";
        let active = format!("FROM mysql_servers WHERE hostgroup_id IN ({managed}) AND status <> 'OFFLINE_HARD'");
        [
            format!("DELETE {offline} AND {address} IN (SELECT {address} {active})"),
            format!(
                "DELETE {offline} AND rowid NOT IN (SELECT rowid {offline} ORDER BY rowid DESC LIMIT {OFFLINE_ROWS_MAX})"
            ),
        ]
    }
}

impl Members {
    /// All of them.
    #[must_use]
    pub fn all(&self) -> BTreeSet<ServerAddr> {
        match self {
            Self::Primary(addr) => BTreeSet::from([addr.clone()]),
            Self::Readers(all) => all.clone(),
        }
    }
}

#[cfg(test)]
mod tests;
