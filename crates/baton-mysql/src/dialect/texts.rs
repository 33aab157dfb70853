//! Snapshot tests of the SQL for each relevant server version, so that a changed statement shows up in code review.

use super::{
    MARK, SemiSyncNaming, canary,
    change::{self, ChannelTls, Repoint, Threads},
    deadline_guard, prepare,
    probe::{ProbeRequest, probe_sql},
    promotion, semi_sync,
};
use baton_core::model::{
    gtid::GtidSet,
    id::{Epoch, ServerAddr},
    version::{Flavor, Version},
};

/// Renders the labeled statements for one version, with one statement per line.
fn texts(version: Version) -> String {
    let mut lines = vec![("prepare", prepare(version)), ("in time", format!("{MARK}; {}", deadline_guard(1250)))];
    let request = ProbeRequest {
        version,
        performance_schema: true,
        slow: true,
        replica_hosts: true,
        commits: true,
        holders: true,
        pause_ms: Some(500),
        denied: &[],
        semi_sync: &[],
    };
    lines.push(("look, complete", probe_sql(request).text));
    let known = probe_sql(ProbeRequest {
        semi_sync: &["rpl_semi_sync_master_enabled", "rpl_semi_sync_slave_enabled"],
        ..request
    });
    let variables = known.text.split("; ").find(|text| text.contains("@@global.rpl_semi_sync")).unwrap_or_default();
    lines.push(("semi-sync variables whose names are known", variables.to_owned()));
    let quick = ProbeRequest { slow: false, pause_ms: None, performance_schema: false, ..request };
    lines.push(("look, quick, without performance_schema", probe_sql(quick).text));
    lines.extend(replication(version));
    lines.extend(promotion(version));
    let line = |(name, text): (&str, String)| format!("{name}:\n    {}\n", text.replace("; ", ";\n    "));
    lines.into_iter().map(line).collect()
}

fn replication(version: Version) -> Vec<(&'static str, String)> {
    let set: GtidSet = match version.flavor {
        Flavor::MySql => "3e11fa47-71ca-11e1-9e33-c80aa9429562:1-5:9",
        Flavor::MariaDb => "0-1-100,7-2-30",
    }
    .parse()
    .unwrap();
    let source = ServerAddr::new("db-2.example", 3307).unwrap();
    let plain = Repoint {
        channel: String::new(),
        live: false,
        source,
        tls: ChannelTls::default(),
        heartbeat_ms: 500,
        connect_retry_s: 1,
        retry_count: 86_400,
    };
    let tls = ChannelTls {
        on: true,
        verify: true,
        files: vec![("CA", "/etc/ca's.pem".to_owned()), ("CIPHER", String::new())],
        versions: Some("TLSv1.3".to_owned()),
    };
    let named = Repoint { channel: "o'ne".to_owned(), tls, ..plain.clone() };
    vec![
        ("stop receiver", change::stop(version, Threads::Receiver, None)),
        ("stop replication", change::stop(version, Threads::Both, None)),
        ("appliers at rest and at work", change::APPLIERS.to_owned()),
        ("forget source", change::reset_replica(version, "")),
        ("forget source of a channel", change::reset_replica(version, "o'ne")),
        ("wait until applied", change::wait_applied(version, &set, 250)),
        ("repoint", change::configure(version, &plain, Some(("re'pl", "pass\\'word")), &[])),
        ("repoint a channel with TLS", change::configure(version, &named, None, &[])),
        (
            "repoint while the applier runs",
            change::configure(version, &Repoint { live: true, ..plain.clone() }, None, &[]),
        ),
        ("replication settings", change::replication_settings(version, "", 2000)),
        ("net timeout", change::net_timeout(version, 4)),
        ("more connections", change::connections(10)),
        ("delay", change::delay(version, "", 60)),
    ]
}

fn promotion(version: Version) -> Vec<(&'static str, String)> {
    let naming =
        if version.has_semi_sync_source_words() { SemiSyncNaming::SourceReplica } else { SemiSyncNaming::MasterSlave };
    let count = version.has_semi_sync_count().then_some(2);
    let old = ServerAddr::new("db-1.example", 3306).unwrap();
    vec![
        ("semi-sync source on", semi_sync::source(naming, true, count).join("; ")),
        ("semi-sync source off", semi_sync::source(naming, false, None).join("; ")),
        ("semi-sync replica on", semi_sync::replica(naming, true)),
        ("semi-sync that lasts", semi_sync::lossless(naming).join("; ")),
        ("semi-sync without replicas", semi_sync::wait_without_replicas(naming, true)),
        ("semi-sync plugins", [semi_sync::load_source(naming), semi_sync::load_replica(naming)].join("; ")),
        ("offline", promotion::offline(version, true).unwrap_or_else(|| "-".to_owned())),
        ("read only", promotion::read_only(version)),
        ("administrators only", promotion::administrators_only(version).to_owned()),
        ("claimants", format!("{}; {}", promotion::mark(Epoch(7)), promotion::epoch_sessions(version))),
        ("note the deadline", format!("{}; {}", promotion::MARK_NOW, promotion::set_deadline(1250))),
        ("unfence", promotion::unfence(version)),
        ("whether clients may write", canary::WRITABLE.to_owned()),
        ("an empty commit", semi_sync::empty_commit(version).unwrap_or("-").to_owned()),
        ("write the epoch", promotion::epoch_write(Epoch(7), "uu'id", Some(&old))),
    ]
}

macro_rules! snapshots {
    ($($name:ident: $version:expr;)*) => {$(
        #[test]
        fn $name() {
            insta::assert_snapshot!(stringify!($name), texts($version));
        }
    )*};
}

snapshots! {
    mysql_5_6_24: Version::mysql(5, 6, 24);
    mysql_5_7_44: Version::mysql(5, 7, 44);
    mysql_8_0_21: Version::mysql(8, 0, 21);
    mysql_8_0_36: Version::mysql(8, 0, 36);
    mysql_8_4_3: Version::mysql(8, 4, 3);
    mysql_9_7_4: Version::mysql(9, 7, 4);
    mariadb_10_11_6: Version::mariadb(10, 11, 6);
    mariadb_11_8_2: Version::mariadb(11, 8, 2);
}
