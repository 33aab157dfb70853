//! Maintains ProxySQL hostgroups through the admin interface, by changing rows of `mysql_servers` and loading them to
//! runtime. Experimental: it is tested only against a mock, not against a real ProxySQL.

use std::{collections::BTreeSet, time::Duration};

use baton_mysql::driver::over_tcp;
use mysql_async::{Conn, OptsBuilder, Row, from_row_opt, prelude::Queryable};
use secrecy::{ExposeSecret, SecretString};
use thiserror::Error;
use tokio::time::timeout;

use crate::core::{
    diagnose::discovery::SERVERS_MAX,
    model::id::{AddrError, ServerAddr},
};

/// Statements that persist and then activate the changed rows. Saving comes first, because a later attempt checks only
/// the runtime table and would not repeat a failed save.
const LOAD: [&str; 2] = ["SAVE MYSQL SERVERS TO DISK", "LOAD MYSQL SERVERS TO RUNTIME"];
/// Columns of `mysql_servers` that Baton sets. All other columns are settings, which Baton copies.
const MANAGED_COLUMNS: [&str; 4] = ["hostgroup_id", "hostname", "port", "status"];
/// Maximum number of removed servers' rows kept per hostgroup. Without a limit, changing pod addresses would fill the table.
const OFFLINE_ROWS_MAX: u32 = 64;
/// End of the comment of a reader that Baton has set to `OFFLINE_SOFT`. Without it, that status is an administrator's.
const MARK: &str = " (removed by Baton)";

/// Error from reading or updating ProxySQL hostgroups.
#[derive(Debug, Error)]
pub(crate) enum ProxySqlError {
    /// The address of the admin interface is not a valid `host:port`.
    #[error("invalid address of the ProxySQL admin interface: {0}")]
    Address(#[from] AddrError),
    /// ProxySQL is unreachable or rejected a statement.
    #[error("request to ProxySQL at {0} failed: {1}")]
    Failed(String, mysql_async::Error),
    /// ProxySQL did not respond in time.
    #[error("ProxySQL at {0} did not respond in time")]
    Late(String),
    /// ProxySQL accepted the statements, but the hostgroup has other members at runtime.
    #[error(
        "ProxySQL at {0} accepted the change to hostgroup {1} but did not apply it; check whether \
         ProxySQL's monitor moves servers (mysql_replication_hostgroups)"
    )]
    Ignored(String, u32),
}

/// Address and credentials of a ProxySQL admin interface.
#[derive(Debug, Clone)]
pub(crate) struct AdminInterface {
    /// Address as `host:port`.
    pub address: String,
    /// Admin user, one of those in `admin-admin_credentials`.
    pub user: String,
    /// Password of the admin user.
    pub password: SecretString,
}

/// Desired members of a hostgroup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Members {
    /// The primary, as the only member of the writer hostgroup.
    Primary(ServerAddr),
    /// The servers that may serve reads.
    Readers(BTreeSet<ServerAddr>),
}

/// Desired state of one hostgroup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Group {
    /// Hostgroup ID.
    pub id: u32,
    /// Desired members.
    pub members: Members,
}

impl AdminInterface {
    /// Makes each hostgroup contain exactly its desired members. Writes nothing if all hostgroups are already correct.
    /// Returns whether anything was written.
    ///
    /// # Errors
    /// [`ProxySqlError`]. If the response was lost, the hostgroups may have been updated anyway.
    pub(crate) async fn point_to(&self, groups: &[Group], limit: Duration) -> Result<bool, ProxySqlError> {
        let failed = |error| ProxySqlError::Failed(self.address.clone(), error);
        let work = async {
            let mut conn = self.connect().await?;
            let mut outdated = Vec::new();
            for group in groups {
                if !group.is_current(&mut conn).await.map_err(failed)? {
                    outdated.push(group);
                }
            }
            if !outdated.is_empty() {
                let settings = setting_columns(&mut conn).await.map_err(failed)?;
                let managed = groups.iter().map(|group| group.id.to_string()).collect::<Vec<_>>().join(", ");
                let changes = outdated.iter().flat_map(|group| group.changes(&settings, &managed));
                let cleanup = groups.iter().flat_map(|group| group.cleanup(&managed));
                for statement in changes.chain(cleanup).chain(LOAD.map(str::to_owned)).collect::<Vec<_>>() {
                    conn.query_drop(statement).await.map_err(failed)?;
                }
            }
            for group in &outdated {
                if !group.is_current(&mut conn).await.map_err(failed)? {
                    return Err(ProxySqlError::Ignored(self.address.clone(), group.id));
                }
            }
            conn.disconnect().await.map_err(failed)?;
            Ok(!outdated.is_empty())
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
        // Setting the packet size and `wait_timeout` stops the driver from querying system variables that the admin
        // interface does not have.
        let credentials = (self.user.as_str(), self.password.expose_secret());
        let options = over_tcp(OptsBuilder::default().wait_timeout(Some(60)), &at, credentials, 1 << 20);
        Conn::new(options).await.map_err(|error| ProxySqlError::Failed(self.address.clone(), error))
    }
}

/// Returns the query for the host name, port and status of each server in a hostgroup.
fn runtime_query(hostgroup: u32) -> String {
    // A removed server stays listed as `OFFLINE_HARD` until its connections have closed, so exclude it. Include
    // `SHUNNED` servers, because ProxySQL itself shuns an unresponsive server and later restores it.
    format!(
        "SELECT hostname, port, status FROM runtime_mysql_servers \
         WHERE hostgroup_id = {hostgroup} AND NOT {}",
        removed()
    )
}

/// Returns the SQL condition for the row of a server that is no longer in its hostgroup.
fn removed() -> String {
    format!("(status = 'OFFLINE_HARD' OR status = 'OFFLINE_SOFT' AND comment LIKE '%{MARK}')")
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
    /// Checks whether the hostgroup contains exactly its desired members at runtime.
    async fn is_current(&self, conn: &mut Conn) -> Result<bool, mysql_async::Error> {
        // Rows are compared as they arrive, so a result of any size costs no memory.
        let mut missing = self.members.all();
        let is_member = |only_members: bool, row: Row| {
            let Ok((host, port, status)) = from_row_opt::<(String, u16, String)>(row) else { return false };
            let is_listed = ServerAddr::new(&host, port).is_ok_and(|server| missing.remove(&server));
            only_members && (is_listed || status == "OFFLINE_SOFT" && matches!(self.members, Members::Readers(_)))
        };
        let only_members = conn.query_fold(runtime_query(self.id), true, is_member).await?;
        Ok(only_members && missing.is_empty())
    }

    /// Returns the statements that make the members, and no other server, `ONLINE` in this hostgroup. `settings` comes
    /// from [`setting_columns`], and `managed` lists the hostgroups of this cluster.
    ///
    /// Another client can load the table to runtime at any moment. Rows are therefore inserted offline and switched by
    /// one `UPDATE`, so the hostgroup never has two primaries. A removed server keeps its row, and so its settings. A former
    /// primary becomes `OFFLINE_HARD`, which ends its sessions. A reader becomes `OFFLINE_SOFT`, so that its queries finish.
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
        let member = format!("hostname || ':' || port IN ({})", online.join(", "));
        let by_admin = format!("status = 'OFFLINE_SOFT' AND NOT {}", removed());
        let (offline, mark, kept) = match self.members {
            Members::Primary(_) => ("OFFLINE_HARD", "", format!("{by_admin} AND {member}")),
            Members::Readers(_) => {
                ("OFFLINE_SOFT", MARK, format!("{by_admin} OR status = 'OFFLINE_HARD' AND NOT {member}"))
            }
        };
        let switch = format!(
            "UPDATE mysql_servers SET status = CASE WHEN {member} THEN 'ONLINE' ELSE '{offline}' END, \
             comment = replace(comment, '{MARK}', '') || CASE WHEN {member} THEN '' ELSE '{mark}' END \
             WHERE hostgroup_id = {id} AND NOT ({kept})"
        );
        members.iter().flat_map(insert).chain([switch]).collect()
    }

    /// Returns the statements that delete the `OFFLINE_HARD` rows of servers that are active in another of the `managed`
    /// hostgroups, and the oldest offline rows beyond [`OFFLINE_ROWS_MAX`].
    fn cleanup(&self, managed: &str) -> [String; 2] {
        let offline = format!("FROM mysql_servers WHERE hostgroup_id = {} AND {}", self.id, removed());
        let address = "lower(hostname) || ':' || port";
        let active = format!("FROM mysql_servers WHERE hostgroup_id IN ({managed}) AND NOT {}", removed());
        [
            format!("DELETE {offline} AND status = 'OFFLINE_HARD' AND {address} IN (SELECT {address} {active})"),
            format!(
                "DELETE {offline} AND rowid NOT IN (SELECT rowid {offline} ORDER BY rowid DESC LIMIT {OFFLINE_ROWS_MAX})"
            ),
        ]
    }
}

impl Members {
    /// Returns the addresses of all members.
    pub(crate) fn all(&self) -> BTreeSet<ServerAddr> {
        match self {
            Self::Primary(addr) => BTreeSet::from([addr.clone()]),
            Self::Readers(all) => all.clone(),
        }
    }
}

#[cfg(test)]
mod tests;
