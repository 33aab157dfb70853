//! Parses the replication channels from the result of a probe.

use mysql_async::Row;

use super::{ProbeCache, ProbeResult};
use crate::{definition, dialect::probe::Part, rows::Named};
use baton_core::model::{
    gtid::GtidSet,
    id::ServerAddr,
    observation::{Channel, ChannelSetup, Receiver, SourceTest, ThreadError},
    version::Flavor,
};

impl ProbeResult {
    /// Returns all channels, or `None` if a row cannot be parsed.
    pub(super) fn channels(&self, cache: &mut ProbeCache) -> Option<Vec<Channel>> {
        let channel = |row| {
            let mut channel = self.channel(&Named(row), cache)?;
            if let Some(partial) = self.partially_received(&Named(row), &channel, cache) {
                channel.received = channel.received.subtract(&partial);
            }
            Some(channel)
        };
        self.rows(Part::Channels).iter().filter(|row| !definition::is_hidden(row)).map(channel).collect()
    }

    pub(super) fn source_test(&self) -> Option<SourceTest> {
        let status = self.rows(Part::Channels).iter().find(|row| definition::is_source_test(row))?;
        let row = Named(status);
        Some(SourceTest {
            source: definition::source(status),
            receiver: receiver(&row.text(&["Replica_IO_Running", "Slave_IO_Running"]).unwrap_or_default()),
            error: thread_error(&row, "Last_IO_Errno", "Last_IO_Error"),
        })
    }

    /// Returns whether a source test is possible, and would take the same network path as the server's channels.
    pub(super) fn tests_source(&self) -> bool {
        let is_set = |row: &Row, names: &[&str]| Named(row).text(names).is_some_and(|value| !value.is_empty());
        let own_path = |row: &Row| is_set(row, &["Source_Bind", "Master_Bind"]) || is_set(row, &["Network_Namespace"]);
        self.version.has_public_key_request() && !self.rows(Part::Channels).iter().any(own_path)
    }

    fn channel(&self, row: &Named<'_>, cache: &mut ProbeCache) -> Option<Channel> {
        let name = definition::name(row.0);
        let host = row.text(&["Source_Host", "Master_Host"])?;
        let port = row.number(&["Source_Port", "Master_Port"])?;
        let received = row.text(&["Retrieved_Gtid_Set", "Gtid_IO_Pos"]).unwrap_or_default();
        let auto = row.flag(&["Auto_Position"]);
        let using = row.text(&["Using_Gtid"]).is_some_and(|using| !using.eq_ignore_ascii_case("no"));
        let tls = row.flag(&["Source_SSL_Allowed", "Master_SSL_Allowed"]).unwrap_or(false);
        let verifies = row.flag(&["Source_SSL_Verify_Server_Cert", "Master_SSL_Verify_Server_Cert"]).unwrap_or(false);
        let setup = ChannelSetup {
            uses_replication_address: false,
            user: row.text(&["Source_User", "Master_User"]),
            source_server_id: row.number(&["Master_Server_Id"]).filter(|_| self.version.flavor == Flavor::MariaDb),
            verifies_host: tls && verifies,
            // A restart clears the source's ID and keeps its UUID. A change of the source clears both.
            awaits_first_connection: row.number(&["Source_Server_Id", "Master_Server_Id"]) == Some(0_u32)
                && row.text(&["Source_UUID", "Master_UUID"]).is_none_or(|uuid| !uuid.is_empty()),
            filters: definition::filters(row.0),
        };
        Some(Channel {
            source: ServerAddr::new(&host, port).ok(),
            source_uuid: row.text(&["Source_UUID", "Master_UUID"]).filter(|uuid| !uuid.is_empty()),
            receiver: receiver(&row.text(&["Replica_IO_Running", "Slave_IO_Running"]).unwrap_or_default()),
            applier_running: row.flag(&["Replica_SQL_Running", "Slave_SQL_Running"]).unwrap_or(false),
            receiver_error: thread_error(row, "Last_IO_Errno", "Last_IO_Error"),
            applier_error: thread_error(row, "Last_SQL_Errno", "Last_SQL_Error"),
            auto_position: auto.unwrap_or(false) || using,
            applied: self.applied(&received, cache),
            received: cache.sets.parse(received)?,
            heartbeats: self.heartbeats(row, &name, cache),
            heartbeat_interval_ms: heartbeat_interval(row, &name, cache),
            read_position: position(
                row,
                &["Source_Log_File", "Master_Log_File"],
                &["Read_Source_Log_Pos", "Read_Master_Log_Pos"],
            ),
            applied_position: position(
                row,
                &["Relay_Source_Log_File", "Relay_Master_Log_File"],
                &["Exec_Source_Log_Pos", "Exec_Master_Log_Pos"],
            ),
            seconds_behind: row.number(&["Seconds_Behind_Source", "Seconds_Behind_Master"]),
            delay_s: row.number(&["SQL_Delay"]).unwrap_or_default(),
            connect_retry_s: row.number(&["Connect_Retry"]).unwrap_or_default(),
            retry_count: row.number(&["Source_Retry_Count", "Master_Retry_Count"]).unwrap_or(86_400),
            tls,
            filtered: !setup.filters.is_empty(),
            setup,
            name,
        })
    }

    /// Returns the applied position of a MariaDB replica, or `None` on MySQL.
    ///
    /// It uses `gtid_slave_pos`, because the binary log may end with transactions that were written on the replica
    /// itself. The server's own GTIDs in the received position count as applied: the receiver of a former primary can
    /// start after them without ever having received them.
    fn applied(&self, received: &str, cache: &mut ProbeCache) -> Option<GtidSet> {
        let settings = self.rows(Part::Settings).first().map(Named);
        let settings = settings.filter(|_| self.version.flavor == Flavor::MariaDb)?;
        let (id, applied) = (settings.text(&["server_id"])?, settings.text(&["gtid_slave_pos"]).unwrap_or_default());
        let own = received.split(',').map(str::trim).filter(|gtid| gtid.split('-').nth(1) == Some(id.as_str()));
        let own = own.collect::<Vec<_>>().join(",");
        Some(cache.sets.parse(applied)?.union(&cache.sets.parse(own)?))
    }

    /// Returns the GTID of a partially received transaction, which MySQL before 5.7.6 already lists in
    /// `Retrieved_Gtid_Set`.
    ///
    /// It is the only unapplied GTID while the receiver is stopped and the single-threaded applier reports that it has
    /// read the whole relay log. The comparison uses a `gtid_executed` that was read after the channel status.
    fn partially_received(&self, row: &Named<'_>, channel: &Channel, cache: &mut ProbeCache) -> Option<GtidSet> {
        let now = self.rows(Part::Executed).first().map(Named)?;
        let executed = cache.sets.parse(now.text(&["gtid_executed"])?)?;
        let single_threaded = now.number::<u32>(&["workers"]) == Some(0);
        let read_all = row.text(&["Slave_SQL_Running_State"])?.starts_with("Slave has read all relay log");
        let idle = single_threaded && read_all && channel.applier_running && channel.receiver == Receiver::Stopped;
        let unapplied = channel.received.subtract(&executed);
        (idle && unapplied.count() == 1).then_some(unapplied)
    }

    fn heartbeats(&self, row: &Named<'_>, channel: &str, cache: &ProbeCache) -> u64 {
        let of_channel = |row: &&Row| Named(row).text(&["CHANNEL_NAME"]).unwrap_or_default() == channel;
        let table = self.rows(Part::Heartbeats).iter().find(of_channel);
        let table = table.and_then(|row| Named(row).number(&["COUNT_RECEIVED_HEARTBEATS"]));
        let own = || row.number(&["Slave_received_heartbeats"]);
        let status = || cache.status.iter().find(|(name, _)| name == "slave_received_heartbeats")?.1.parse().ok();
        table.or_else(own).or_else(status).unwrap_or_default()
    }
}

fn heartbeat_interval(row: &Named<'_>, channel: &str, cache: &ProbeCache) -> Option<u64> {
    let table = cache.intervals.iter().find(|(name, _)| name == channel).map(|(_, ms)| *ms);
    let own = || row.number::<f64>(&["Slave_heartbeat_period"]).map(seconds_to_ms);
    let status = || {
        let (_, text) = cache.status.iter().find(|(name, _)| name == "slave_heartbeat_period")?;
        text.parse().ok().map(seconds_to_ms)
    };
    table.or_else(own).or_else(status)
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "bounded before the cast")]
pub(super) fn seconds_to_ms(seconds: f64) -> u64 {
    (seconds.clamp(0.0, 4_294_967.0) * 1000.0).round() as u64
}

fn receiver(text: &str) -> Receiver {
    match text.to_ascii_lowercase().as_str() {
        "yes" => Receiver::Running,
        "connecting" | "preparing" => Receiver::Connecting,
        _ => Receiver::Stopped,
    }
}

fn thread_error(row: &Named<'_>, code: &str, message: &str) -> Option<ThreadError> {
    let code = row.number(&[code]).filter(|code| *code != 0)?;
    let message = row.text(&[message]).unwrap_or_default().chars().take(300).collect();
    Some(ThreadError { code, message })
}

fn position(row: &Named<'_>, file: &[&str], position: &[&str]) -> (String, u64) {
    (row.text(file).unwrap_or_default(), row.number(position).unwrap_or_default())
}
