//! Builds a server's `Setup`, its rarely changing configuration, from a probe and the results of the background checks.

use super::{
    CheckResults, ProbeCache, ProbeResult,
    processes::{Process, waits_for},
};
use crate::{definition::Definition, dialect::probe::Part, login::LoginTest, privileges, rows::Named};
use baton_core::model::{
    gtid::GtidSet,
    observation::{Lock, Login, SchemaGrant, Setup},
    version::{Flavor, Version},
};

/// Privilege for skipping or injecting a tagged GTID.
const GTID_TAG: &str = "TRANSACTION_GTID_TAG";

impl ProbeResult {
    /// Returns the lock that most obstructs writes on the server: a global read lock, then a table lock, then a backup
    /// lock.
    pub(super) fn lock(&self) -> Option<Lock> {
        let listed = self.rows(Part::Locks).iter().map(Named).filter_map(|row| {
            match (row.text(&["what"])?.as_str(), row.number(&["id"])) {
                ("GLOBAL", id) => Some(Lock::GlobalRead(id)),
                ("BACKUP LOCK", id) => id.map(Lock::Instance),
                (state, _) => waits_for(state),
            }
        });
        let appliers = self.rows(Part::Processes).iter().filter_map(Process::read).filter(Process::is_system);
        listed.chain(appliers.filter_map(|applier| applier.waits_for())).min_by_key(|lock| match lock {
            Lock::GlobalRead(Some(_)) => 0,
            Lock::GlobalRead(None) => 1,
            Lock::Table => 2,
            Lock::Instance(_) => 3,
        })
    }
}

pub(super) fn read(cache: &ProbeCache, version: Version, executed: &GtidSet) -> Setup {
    let checks = &cache.check_results;
    let is_zero = |name: &str| cache.status.iter().any(|(found, value)| found == name && value == "0");
    let probed = Setup {
        is_unwritten: is_zero("binlog_cache_use") && is_zero("binlog_stmt_cache_use"),
        may_persist_read_only: checks.checkup.may_persist_read_only == Some(true),
        awaits_checkup: checks.checkup.may_persist_read_only.is_none(),
        lock: cache.lock,
        binlog_readers: cache.binlog_readers.clone(),
        registered: cache.registered.clone(),
        ..Setup::default()
    };
    let Some(survey) = &checks.survey else { return Setup { pending: true, ..probed } };
    let portable = survey.channels.iter().filter(|channel| channel.auto_position && channel.password().is_some());
    let tags = (executed.has_tags() && !privileges::holds(&survey.privileges, GTID_TAG)).then_some(GTID_TAG);
    let risks = survey.channels.iter().filter(|_| version.flavor == Flavor::MySql);
    let is_blind = cache.denied.contains(&Part::Dumps) || cache.denied.contains(&Part::Heartbeats);
    let holds = |privilege| privileges::holds(&survey.privileges, privilege);
    let may_persist_only = holds("PERSIST_RO_VARIABLES_ADMIN") && holds("SYSTEM_VARIABLES_ADMIN");
    let schemas = [
        (is_blind, SchemaGrant::PerformanceSchema),
        (!survey.grants.may_cover("INSERT", "baton"), SchemaGrant::Baton),
        (version.flavor == Flavor::MySql && !survey.grants.may_cover("INSERT", "mysql"), SchemaGrant::Plugins),
        (probed.may_persist_read_only && !may_persist_only, SchemaGrant::PersistOnly),
        (survey.grants.waits_for_account_statements(version, &survey.privileges), SchemaGrant::Role),
    ];
    Setup {
        account: survey.grants.account(),
        missing_schemas: schemas.into_iter().filter_map(|(is_missing, grant)| is_missing.then_some(grant)).collect(),
        filters: survey.filters.clone(),
        hides_filters: survey.hides_filters,
        skips_errors: survey.skips_errors,
        no_tls: survey.no_tls,
        requires_tls: survey.requires_tls,
        has_long_binlog: survey.has_long_binlog,
        host_len: checks.host_len,
        certificate_name: checks.certificate_name.clone(),
        restricted_applier: survey.channels.iter().any(Definition::is_restricted),
        unstored_account: survey.channels.iter().all(Definition::lacks_stored_account) && !survey.channels.is_empty(),
        restart_risk: risks.filter_map(|channel| restart_risk(channel, checks)).next().map(str::to_owned),
        logins: checks.trials.iter().map(login).collect(),
        accounts: survey.accounts.clone(),
        administrators: survey.administrators.clone(),
        ip_addresses: survey.ip_addresses.clone(),
        portable_channels: portable.map(|channel| channel.name.clone()).collect(),
        events: survey.events.clone(),
        optional_rights: survey.missing_for_events.iter().copied().chain(tags).map(str::to_owned).collect(),
        other_owner: checks.other_owner,
        ..probed
    }
}

fn login(trial: &LoginTest) -> Login {
    Login {
        user: trial.account.user.clone(),
        from_secret: trial.from_secret,
        refusal: trial.refusal.as_ref().map(|refusal| refusal.reason.clone()),
        accepted_elsewhere: false,
        problem: trial.refusal.as_ref().and_then(|refusal| refusal.problem),
        requires_tls: trial.requires_tls,
    }
}

/// Returns why the channel's receiver might not start again after a stop, if there is a reason. MySQL forgets an
/// account that was given to `START REPLICA` when the receiver stops, and only `mysql.slave_master_info` shows whether
/// that is the case.
fn restart_risk(channel: &Definition, checks: &CheckResults) -> Option<&'static str> {
    let secret_works = checks.trials.iter().any(|trial| trial.from_secret && trial.refusal.is_none());
    match &channel.stored {
        Some(stored) if stored.user.is_empty() && !secret_works => Some(
            "the receiver thread cannot be restarted, because its account was only passed to START \
             REPLICA; set a working replication-username and replication-password in the credentials \
             Secret",
        ),
        None if !checks.secret_account => Some(
            "Baton cannot check whether the receiver thread has a stored account to restart with; set \
             replication-username in the credentials Secret, or grant Baton SELECT ON \
             mysql.slave_master_info",
        ),
        _ => None,
    }
}
