//! Tests of options that MySQL accepts without following them, or that endanger commits.

use baton::{
    core::instances::{
        cause::Cause,
        protocol::{BOOTSTRAP, CONFIGURE, Phase},
    },
    on_series,
    testing::series::Series,
};

use super::{
    assert_problem, generated,
    pod::{Authority, Pod, config},
};

on_series! {
    option_without_effect_is_reported_at_the_start_and_refused_later: Mysql80 Mysql84 Mysql97;
    server_of_a_revision_with_an_unsafe_option_starts_without_it: Mysql84;
}

/// Values that are in effect, although MySQL shows them differently.
const RESPELLED: [(&str, &str); 11] = [
    ("back_log", "0"),
    ("character_set_server", "LATIN1"),
    ("collation_server", "latin1_BIN"),
    ("completion_type", "0"),
    ("innodb_flush_method", "O_DSYNC"),
    ("log_output", "table,file"),
    ("long_query_time", "0.5"),
    ("max_binlog_cache_size", "18446744073709551615"),
    ("optimizer_switch", "mrr=off"),
    ("sql_mode", "traditional"),
    ("transaction_isolation", "read-committed"),
];

async fn start(series: Series, options: &[(&str, &str)]) -> Pod {
    let pod = Pod::start(series, 1, &Authority::new(), &config(options));
    pod.reaches(Phase::Waiting).await;
    pod.request(BOOTSTRAP, &generated()).await;
    pod
}

async fn option_without_effect_is_reported_at_the_start_and_refused_later(series: Series) {
    let ignored = [("default_table_encryption", "ON"), ("log_error_verbosity", "5"), ("slow_query_log", "yes")];
    let pod = start(series, &[&RESPELLED[..], &ignored[..]].concat()).await;
    let expected = "spec.instances.config.default_table_encryption cannot be set to ON, because the server has no keyring; \
        spec.instances.config.log_error_verbosity cannot be set to 5 (MySQL would change it to 3); \
        spec.instances.config.slow_query_log cannot be set to yes (MySQL would change it to OFF)";
    assert_eq!(pod.reaches(Phase::Running).await.problem.map(|it| it.message).as_deref(), Some(expected));

    let with = |option| config(&[&RESPELLED[..], &[option][..]].concat());
    assert_problem(pod.request(CONFIGURE, &with(ignored[2])).await.problem, Cause::InvalidConfig, "slow_query_log");
    assert_eq!(pod.request(CONFIGURE, &with(("slow_query_log", "true"))).await.problem, None);
    for name in ["innodb_redo_log_encrypt", "innodb_undo_log_encrypt", "default_table_encryption"] {
        assert_problem(pod.request(CONFIGURE, &with((name, "ON"))).await.problem, Cause::InvalidConfig, name);
        assert_eq!(pod.sql(&format!("SELECT @@global.{name}")).await, "0");
        assert!(!pod.read("run/my.cnf").contains(name), "the next start would fail");
    }
}

async fn server_of_a_revision_with_an_unsafe_option_starts_without_it(series: Series) {
    let options = [("binlog_error_action", "IGNORE_ERROR"), ("loose_replica_exec_mode", "IDEMPOTENT")];
    let pod = start(series, &options).await;
    assert_eq!(pod.reaches(Phase::Running).await.config, config(&options), "or the operator would replace the pod");
    assert_eq!(pod.sql("SELECT @@binlog_error_action, @@replica_exec_mode").await, "ABORT_SERVER STRICT");
    let report = pod.request(CONFIGURE, &config(&[])).await;
    assert_eq!((report.problem, report.restart_required), (None, Vec::new()));
}
