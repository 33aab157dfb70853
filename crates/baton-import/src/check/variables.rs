//! Compares all server variables of the source with those of the target. The target inherits a difference, or a warning
//! names it, unless clients cannot notice it.

use std::collections::BTreeMap;

use baton_core::instances::settings::Config;

use super::{Checked, Details, Topic};
use crate::{catalog::portable_sql_mode, text::list};

/// Values by the name of their variable.
pub type Variables = BTreeMap<String, String>;

/// The options that the data and the accounts need. [`check`](super::check) chooses them without a target.
const REQUIRED: &str = "activate_all_roles_on_login character_set_server collation_server innodb_page_size \
    lower_case_table_names mysql_native_password partial_revokes restrict_fk_on_non_standard_key";
/// The options that change the results of statements. Every supported target accepts the source's value.
const INHERITED: &str = "auto_increment_increment auto_increment_offset automatic_sp_privileges block_encryption_mode \
    default_time_zone default_week_format div_precision_increment eq_range_index_dive_limit event_scheduler \
    explicit_defaults_for_timestamp ft_boolean_syntax ft_query_expansion_limit group_concat_max_len \
    innodb_autoinc_lock_mode innodb_default_row_format innodb_ft_enable_stopword innodb_ft_max_token_size \
    innodb_ft_min_token_size innodb_lock_wait_timeout innodb_rollback_on_timeout innodb_stats_method \
    innodb_stats_persistent_sample_pages innodb_strict_mode interactive_timeout lc_time_names lock_wait_timeout \
    max_seeks_for_key max_sort_length ngram_token_size optimizer_prune_level optimizer_search_depth optimizer_switch \
    sql_auto_is_null sql_mode transaction_isolation wait_timeout";
/// The limits that the target inherits if the source's is higher.
const RAISED: &str = "cte_max_recursion_depth max_allowed_packet max_connections max_prepared_stmt_count \
    max_sp_recursion_depth";
/// The limits on a session's memory. A higher one on the source is named, because the target may have less memory.
const MEMORY: &str =
    "join_buffer_size max_heap_table_size range_optimizer_max_mem_size sort_buffer_size tmp_table_size";

/// The variables that describe the machine, logs, replication, TLS or tuning, that follow from another variable, or that
/// MySQL has removed. `*` stands for any start or end of a name.
const IRRELEVANT: &str = "*_cache_size *_dir *_dirs *_file *_path *_threads admin_* aurora_* auto_generate_certs \
    avoid_temporal_upgrade back_log basedir bind_address binlog_* build_id bulk_insert_buffer_size caching_sha2_* \
    character_set_client character_set_connection character_set_database character_set_results character_set_system \
    clone_* cloudsql* collation_connection collation_database connect_timeout connection_memory_chunk_size core_file \
    create_admin_listener_thread datadir date_format datetime_format default_storage_engine delay* \
    disabled_storage_engines enforce_gtid_consistency expire_logs_days explain_* flush* ft_max_word_len ft_min_word_len \
    general_log group_replication_* gtid_* have_* hostname ignore_builtin_innodb init_replica init_slave \
    innodb_adaptive_* innodb_api_* innodb_autoextend_increment innodb_buffer_pool_* innodb_change_buffer* \
    innodb_checksum* innodb_concurrency_tickets innodb_ddl_* innodb_dedicated_server innodb_directories \
    innodb_doublewrite* innodb_fast_shutdown innodb_file_* innodb_flush* innodb_fsync_threshold innodb_io_* \
    innodb_large_prefix innodb_locks_unsafe_for_binlog innodb_log_* innodb_lru_scan_depth innodb_max_* \
    innodb_monitor_* innodb_numa_interleave innodb_old_blocks_* innodb_open_files innodb_page_cleaners innodb_print_* \
    innodb_purge_* innodb_random_read_ahead innodb_read_* innodb_redo_* innodb_rollback_segments \
    innodb_sort_buffer_size innodb_spin_* innodb_stats_sample_pages innodb_status_* innodb_support_xa innodb_sync_* \
    innodb_thread_* innodb_tmpdir innodb_undo_* innodb_use_* innodb_version internal_tmp_* key_* keyring_* large_* \
    license locked_in_memory log_* long_query_time lower_case_file_system master_* max_binlog_* max_connect_errors \
    max_digest_length max_error_count max_length_for_sort_data max_relay_log_size max_tmp_tables metadata_locks_* \
    multi_range_count myisam_* mysql_native_password_proxy_users mysqlx_* net_* new offline_mode old old_passwords \
    open_files_limit optimizer_trace* performance_schema* persist* port query_* rds* read_* relay_log* replica* \
    report_* require_secure_transport rpl_* secure_* server_* session_track_* sha256_password_* show_* skip_* slave_* \
    slow_* socket source_* ssl_* super_read_only sync_* table_definition_cache table_open_cache* temptable_* \
    terminology_use_previous thread_* time_format tls_* tmpdir transaction_write_set_extraction tx_* version*";

const TIME_ZONE: &str = "default_time_zone";
const UTC: [&str; 4] = ["UTC", "GMT", "+00:00", "Etc/UTC"];

fn is_in(names: &str, name: &str) -> bool {
    names.split_whitespace().any(|entry| match (entry.strip_prefix('*'), entry.strip_suffix('*')) {
        (Some(end), _) => name.ends_with(end),
        (_, Some(start)) => name.starts_with(start),
        _ => name == entry,
    })
}

/// Checks whether an import can make its target inherit the option `name`.
pub fn is_inheritable(name: &str) -> bool {
    [REQUIRED, INHERITED, RAISED].iter().any(|names| is_in(names, name))
}

/// Gives the variables the names of their options, and values that can be compared across versions.
fn normalized(variables: &Variables) -> Variables {
    let mut all = variables.clone();
    let (zone, system_zone) = (all.remove("time_zone"), all.remove("system_time_zone"));
    // An abbreviation such as CEST is no valid value of the option.
    let zone =
        zone.map(|it| if it == "SYSTEM" { ("system_time_zone", system_zone.unwrap_or(it)) } else { (TIME_ZONE, it) });
    all.extend([TIME_ZONE, "system_time_zone"].map(|name| (name.to_owned(), "UTC".to_owned())));
    all.extend(zone.filter(|(_, it)| !UTC.contains(&it.as_str())).map(|(name, it)| (name.to_owned(), it)));
    if let Some(isolation) = all.get("tx_isolation").cloned() {
        all.insert("transaction_isolation".to_owned(), isolation);
    }
    all.entry("sql_mode".to_owned()).and_modify(|mode| *mode = portable_sql_mode(mode));
    all.entry("event_scheduler".to_owned()).and_modify(|state| *state = state.replace("DISABLED", "OFF"));
    all
}

/// Returns the value that the target would need to behave like the source, or `None` if it already does.
fn difference(name: &str, source: &str, target: &str) -> Option<String> {
    if name == "optimizer_switch" {
        let is_other = |flag: &&str| {
            let start = flag.split_inclusive('=').next().unwrap_or_default();
            target.split(',').any(|own| own.starts_with(start) && own != *flag)
        };
        return Some(Vec::from_iter(source.split(',').filter(is_other)).join(",")).filter(|flags| !flags.is_empty());
    }
    let is_lower = || source.parse::<u64>().ok() <= target.parse().ok();
    let is_harmless = source == target || (is_in(RAISED, name) || is_in(MEMORY, name)) && is_lower();
    (!is_harmless).then(|| source.to_owned())
}

fn fix(name: &str) -> &'static str {
    match name {
        "system_time_zone" => {
            "set default_time_zone in spec.instances.config to the name of that zone, such as Europe/Berlin"
        }
        "innodb_ft_server_stopword_table" | "innodb_ft_user_stopword_table" => {
            "after the promotion, set it in spec.instances.config, and create the full-text indexes again"
        }
        "local_infile" => "set it in spec.instances.config if the clients use LOAD DATA LOCAL",
        _ => "set it in spec.instances.config if the clients depend on it",
    }
}

impl Checked {
    /// Adds to [`Self::settings`] and [`Self::warnings`]. `target` has the variables of a server with the target's version
    /// and default options. The options in `chosen` are the user's decision, and are left out.
    pub fn compare_variables(&mut self, details: &Details, target: &Variables, chosen: &Config) {
        let is_chosen = |name: &str| {
            let option = if name == "system_time_zone" { TIME_ZONE } else { name };
            chosen.contains_key(option) || chosen.contains_key(&format!("loose_{option}"))
        };
        let (source, target, mut missing) = (normalized(&details.variables), normalized(target), Vec::new());
        for (name, value) in &source {
            if is_in(REQUIRED, name) || is_in(IRRELEVANT, name) || is_chosen(name) {
                continue;
            }
            let Some(own) = target.get(name) else {
                missing.push(name);
                continue;
            };
            match difference(name, value, own) {
                None => {}
                Some(value) if is_inheritable(name) => drop(self.settings.insert(name.clone(), value)),
                Some(value) => {
                    let value: String = value.chars().take(200).collect();
                    self.warn(
                        Topic::Setting,
                        format!("{name} is '{value}' on the source, and '{own}' here"),
                        fix(name),
                    );
                }
            }
        }
        if !missing.is_empty() {
            let problem = format!("the target lacks these variables of the source: {}", list(missing));
            self.warn(Topic::Setting, problem, "check whether the clients depend on their plugins or features");
        }
    }
}

#[cfg(test)]
mod tests {
    use baton_core::model::version::Version;

    use super::*;

    fn variables(text: &str) -> Variables {
        text.split_whitespace().filter_map(|it| it.split_once('=')).map(|(a, b)| (a.to_owned(), b.to_owned())).collect()
    }

    fn compared(source: &str, target: &str, chosen: &str) -> (Config, String) {
        let mut checked = Checked::new(Version::mysql(5, 7, 44));
        let details = Details { variables: variables(source), ..Details::default() };
        checked.compare_variables(&details, &variables(target), &variables(chosen));
        (checked.settings, Vec::from_iter(checked.warnings.iter().map(ToString::to_string)).join("\n"))
    }

    #[test]
    fn difference_is_inherited_named_or_irrelevant() {
        let source = "event_scheduler=DISABLED tx_isolation=READ-COMMITTED max_connections=1000 max_allowed_packet=4 \
            sql_mode=ANSI_QUOTES,NO_AUTO_CREATE_USER optimizer_switch=mrr=off,old=on,semijoin=on port=1 \
            never_heard_of=1 audit_log_policy=ALL wait_timeout=60";
        let target = "event_scheduler=ON transaction_isolation=REPEATABLE-READ max_connections=151 max_allowed_packet=64 \
            sql_mode=STRICT_TRANS_TABLES optimizer_switch=mrr=on,semijoin=on,new=on port=2 never_heard_of=2 wait_timeout=9";
        let (inherited, warnings) = compared(source, target, "loose_wait_timeout=1");
        let expected = "event_scheduler=OFF transaction_isolation=READ-COMMITTED max_connections=1000 sql_mode=ANSI_QUOTES \
            optimizer_switch=mrr=off";
        assert_eq!(inherited, variables(expected));
        assert_eq!(warnings.lines().count(), 2, "{warnings}");
        assert!(
            warnings.contains("never_heard_of is '1'") && warnings.contains("source: audit_log_policy;"),
            "{warnings}"
        );
    }

    #[test]
    fn time_zone_is_inherited_unless_it_is_that_of_the_system() {
        let with = |source, chosen| compared(source, "time_zone=SYSTEM system_time_zone=UTC", chosen);
        assert_eq!(with("time_zone=UTC system_time_zone=CET", ""), <_>::default());
        assert_eq!(
            with("time_zone=+05:30 system_time_zone=CET", ""),
            (variables("default_time_zone=+05:30"), String::new())
        );
        assert!(with("time_zone=SYSTEM system_time_zone=CET", "").1.contains("'CET' on the source"));
        assert_eq!(with("time_zone=SYSTEM system_time_zone=CET", "default_time_zone=Europe/Berlin"), <_>::default());
    }

    #[test]
    fn no_inherited_option_counts_as_irrelevant() {
        assert_eq!([INHERITED, RAISED, MEMORY].join(" ").split_whitespace().find(|name| is_in(IRRELEVANT, name)), None);
    }
}
