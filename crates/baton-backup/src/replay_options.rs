//! The server options that affect how a transaction is applied, but that its binary log events do not carry. The
//! archiver records the primary's values with each segment, and the server that replays the segment starts with them.

use baton_core::instances::settings::Config;
use baton_mysql::{
    binlog::follow::Source,
    dialect::instance::archive::{LIBRARIES, variables},
    error::SessionError,
    unlogged::Rows,
};

/// The options, with MySQL's defaults.
const RECORDED: [(&str, &str); 15] = [
    ("automatic_sp_privileges", "ON"),
    ("block_encryption_mode", "aes-128-ecb"),
    ("default_storage_engine", "InnoDB"),
    ("disabled_storage_engines", ""),
    ("div_precision_increment", "4"),
    ("group_concat_max_len", "1024"),
    ("innodb_autoinc_lock_mode", "2"),
    ("innodb_default_row_format", "dynamic"),
    ("innodb_file_per_table", "ON"),
    ("innodb_ft_enable_stopword", "ON"),
    ("innodb_ft_max_token_size", "84"),
    ("innodb_ft_min_token_size", "3"),
    ("innodb_ft_server_stopword_table", ""),
    ("ngram_token_size", "2"),
    ("partial_revokes", "OFF"),
];
const PLUGINS: &str = "plugin_load_add";

/// Reads the options of a server that differ from the defaults.
pub(crate) async fn read(session: &mut Source) -> Result<Config, SessionError> {
    let rows = session.rows(&variables(&RECORDED.map(|(name, _)| name))).await?;
    let values = rows.into_iter().filter_map(|row| <[String; 2]>::try_from(row).ok());
    let changed = values.filter(|[name, value]| !RECORDED.contains(&(name, value)));
    let libraries = Some(session.rows(LIBRARIES).await?.concat().join(";")).filter(|it| !it.is_empty());
    Ok(changed.map(<(_, _)>::from).chain(libraries.map(|it| (PLUGINS.to_owned(), it))).collect())
}

/// Returns `own` with the `recorded` values in place of its own. A manifest is not authenticated, so any option in it
/// that the archiver does not record is ignored.
pub fn apply(own: &Config, recorded: Option<&Config>) -> Config {
    let Some(recorded) = recorded else { return own.clone() };
    let is_recorded = |name: &str| RECORDED.iter().any(|(known, _)| *known == name);
    let is_plain = |value: &str| value.len() < 1024 && !value.chars().any(char::is_control);
    let mut options = own.clone();
    options.retain(|name, _| !is_recorded(name.trim_start_matches("loose_").trim_start_matches("skip_")));
    options.extend(recorded.clone().into_iter().filter(|(name, value)| is_recorded(name) && is_plain(value)));
    if let Some(libraries) = recorded.get(PLUGINS).filter(|it| is_plain(it) && !it.contains('/')) {
        let all = own.get(PLUGINS).map_or_else(|| libraries.clone(), |own| format!("{own};{libraries}"));
        options.insert(PLUGINS.to_owned(), all);
    }
    options
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn manifest_sets_only_the_recorded_options() {
        let config = |all: &[(&str, &str)]| Config::from_iter(all.iter().map(|(a, b)| ((*a).into(), (*b).into())));
        let own = config(&[("loose_ngram_token_size", "3"), ("port", "1")]);
        let recorded =
            config(&[("partial_revokes", "ON"), ("init_file", "/x"), ("innodb_file_per_table", "ON\nport=2")]);
        assert_eq!(apply(&own, Some(&recorded)), config(&[("partial_revokes", "ON"), ("port", "1")]));
        assert_eq!(apply(&own, None), own);
    }
}
