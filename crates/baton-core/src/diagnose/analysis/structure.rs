//! Diagnoses structural weaknesses: settings and topologies that work now but would hinder a failover.

use std::collections::BTreeSet;

use super::{Analysis, Context, code::Code, evidence::Evidence};
use crate::model::{
    id::ServerAddr,
    observation::{BinlogFormat, GtidMode, Observation, Settings},
};

/// Returns the weaknesses in the binary log and GTID settings of one server.
pub(super) fn of_server(addr: &ServerAddr, seen: &Observation) -> Vec<Analysis> {
    let settings = &seen.settings;
    let diagnose = |code, description: &str| Analysis::new(code, addr, vec![Evidence::new(addr, seen.at, description)]);
    let binlog = match settings {
        Settings { log_bin: false, .. } => Some("has binary logging disabled (log_bin=OFF)"),
        Settings { log_replica_updates: false, .. } if !seen.channels.is_empty() => {
            Some("does not write replicated transactions to its binary log (log_replica_updates=OFF)")
        }
        _ => None,
    };
    let binlog = binlog.map(|description| diagnose(Code::NoBinaryLog, description));
    let gtid = (settings.gtid_mode != GtidMode::On)
        .then(|| diagnose(Code::GtidOff, &format!("has gtid_mode={}", settings.gtid_mode.name())));
    let statement = (settings.log_bin && settings.binlog_format == BinlogFormat::Statement)
        .then(|| diagnose(Code::StatementBinlog, "has binlog_format=STATEMENT"));
    [binlog, gtid, statement].into_iter().flatten().collect()
}

/// Returns the weaknesses found by comparing a source with its replicas.
pub(super) fn of_source(cx: &Context<'_>, addr: &ServerAddr, seen: &Observation) -> Vec<Analysis> {
    let replicas: Vec<(&ServerAddr, &Observation)> =
        cx.topology.replicas(addr).filter_map(|replica| Some((replica, cx.snapshot.last(replica)?))).collect();
    let mut found = Vec::new();
    let mode = seen.settings.gtid_mode;
    let differing: Vec<_> = replicas.iter().filter(|(_, replica)| replica.settings.gtid_mode != mode).collect();
    if !differing.is_empty() {
        let describe = |(addr, seen): &&(&ServerAddr, &Observation)| {
            Evidence::new(addr, seen.at, format!("has gtid_mode={}", seen.settings.gtid_mode.name()))
        };
        found.push(Analysis::new(Code::DifferentGtidModes, addr, differing.iter().map(describe).collect()));
    }
    if cx.topology.primary.as_ref() != Some(addr) {
        return found;
    }
    if !replicas.is_empty() && !cx.snapshot.has_account(addr, cx.policy.replication_account) {
        let description = "has no replication account to use as a replica: the Secret has no replication-username, \
            and Baton cannot read an account from any replica";
        found.push(Analysis::new(Code::NoReplicationAccount, addr, vec![Evidence::new(addr, seen.at, description)]));
    }
    if replicas.len() > 1 {
        found.extend(of_primary(cx, addr, &replicas));
    }
    found
}

fn of_primary(cx: &Context<'_>, addr: &ServerAddr, replicas: &[(&ServerAddr, &Observation)]) -> Vec<Analysis> {
    let logs = |seen: &Observation| seen.settings.log_bin && seen.settings.log_replica_updates;
    let logging: Vec<_> = replicas.iter().copied().filter(|(_, seen)| logs(seen)).collect();
    let evidence = |about: &[(&ServerAddr, &Observation)], describe: &dyn Fn(&Observation) -> String| {
        about.iter().map(|(addr, seen)| Evidence::new(addr, seen.at, describe(seen))).collect::<Vec<_>>()
    };
    let mut found = Vec::new();
    if logging.is_empty() {
        let describe = |_: &Observation| "has log_bin or log_replica_updates disabled".to_owned();
        found.push(Analysis::new(Code::NoLoggingReplicas, addr, evidence(replicas, &describe)));
    }
    let by_gtid = |seen: &Observation| cx.channels_to(seen, addr).all(|channel| channel.auto_position);
    let by_position: Vec<_> = replicas.iter().copied().filter(|(_, seen)| !by_gtid(seen)).collect();
    if !by_position.is_empty() {
        let describe =
            |_: &Observation| "replicates by binary log file and position, not by GTID auto-positioning".to_owned();
        found.push(Analysis::new(Code::NoFailoverSupport, addr, evidence(&by_position, &describe)));
    }
    let series: BTreeSet<_> = logging.iter().map(|(_, seen)| seen.identity.version.series()).collect();
    if series.len() > 1 {
        let describe = |seen: &Observation| format!("runs version {}", seen.identity.version);
        found.push(Analysis::new(Code::MultipleMajorVersionsLoggingReplicas, addr, evidence(&logging, &describe)));
    }
    let describe = |seen: &Observation| format!("uses the {:?} binary log format", seen.settings.binlog_format);
    let formats: BTreeSet<_> = logging.iter().map(|(_, seen)| seen.settings.binlog_format).collect();
    let mixed = mixtures(&formats);
    found.extend(mixed.map(|code| Analysis::new(code, addr, evidence(&logging, &describe))));
    found
}

fn mixtures(formats: &BTreeSet<BinlogFormat>) -> impl Iterator<Item = Code> {
    use BinlogFormat::{Mixed, Row, Statement};
    let rows = [
        (Statement, Mixed, Code::StatementAndMixedLoggingReplicas),
        (Statement, Row, Code::StatementAndRowLoggingReplicas),
        (Mixed, Row, Code::MixedAndRowLoggingReplicas),
    ];
    rows.into_iter().filter(|(a, b, _)| formats.contains(a) && formats.contains(b)).map(|(_, _, code)| code)
}

/// Returns one diagnosis for each replication ring.
pub(super) fn rings(cx: &Context<'_>) -> Vec<Analysis> {
    let ring = |servers: &Vec<ServerAddr>| {
        let first = servers.first()?;
        let description = |addr: &ServerAddr| {
            let at = cx.snapshot.last(addr).map_or(cx.snapshot.at, |seen| seen.at);
            Evidence::new(addr, at, format!("replicates in a ring of {} servers", servers.len()))
        };
        Some(Analysis::new(Code::CycleDetected, first, servers.iter().map(description).collect()))
    };
    cx.topology.rings.iter().filter_map(ring).collect()
}
