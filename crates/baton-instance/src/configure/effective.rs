//! Compares the user's options with the values that the server has. MySQL accepts some values, and then uses another.

use baton_core::instances::settings::Config;
use baton_mysql::{
    dialect::instance::variables::{ALL, HAS_KEYRING, size},
    local::{Sql, SqlError},
};

use super::super::options::strict;

/// Options that can be `ON` only with a keyring. Without one, the next `CREATE TABLE` or the next start fails.
const NEED_KEYRING: [&str; 4] =
    ["binlog_encryption", "default_table_encryption", "innodb_redo_log_encrypt", "innodb_undo_log_encrypt"];
/// Options for which 0 lets MySQL choose. For any option, so does -1.
const AUTOMATIC: [&str; 3] = ["back_log", "innodb_open_files", "open_files_limit"];
/// Options whose value is a lower bound, because MySQL rounds it up by any amount.
const AT_LEAST: [&str; 2] = ["innodb_buffer_pool_size", "open_files_limit"];
/// Smallest and largest unit to which MySQL rounds a size, in bytes.
const UNITS: (i128, i128) = (128, 1 << 20);

/// Returns the options that are not in effect, each with the reason.
pub(super) async fn differences(sql: &mut Sql, options: &Config) -> Result<Config, SqlError> {
    let rows = sql.rows(ALL).await?.into_iter().filter_map(|row| <[String; 2]>::try_from(row).ok());
    let variables: Config = rows.map(<(String, String)>::from).collect();
    let has_keyring = sql.rows(HAS_KEYRING).await?.concat() == ["1"];
    let differs = |(name, value): (&String, &String)| {
        Some((name.clone(), difference(strict(name), value, &variables, has_keyring)?))
    };
    Ok(options.iter().filter_map(differs).collect())
}

/// Returns why an option is not in effect. An option without a variable, such as `plugin_load_add`, cannot be compared.
fn difference(name: &str, value: &str, variables: &Config, has_keyring: bool) -> Option<String> {
    let (prefix, rest) = name.split_once('_').filter(|_| !variables.contains_key(name)).unwrap_or_default();
    let (variable, wanted) = match (prefix, switch(value)) {
        ("skip" | "disable", Some(on)) => (rest, if on { "OFF" } else { "ON" }),
        ("enable", _) => (rest, value),
        _ => (name, value),
    };
    // Baton and MySQL stop the scheduler of a read-only server at times.
    let actual = variables.get(variable).filter(|_| variable != "event_scheduler")?;
    if NEED_KEYRING.contains(&variable) && switch(wanted) == Some(true) && !has_keyring {
        return Some(format!("cannot be set to {value}, because the server has no keyring"));
    }
    (!agrees(variable, wanted, actual)).then(|| format!("cannot be set to {value} (MySQL would change it to {actual})"))
}

/// Checks whether a variable shows the value `wanted`, in MySQL's spelling.
fn agrees(name: &str, wanted: &str, actual: &str) -> bool {
    let (wanted, actual) = (wanted.to_ascii_uppercase(), actual.to_ascii_uppercase());
    let number = wanted.parse::<i128>().ok().or_else(|| size(&wanted).map(i128::from));
    if ["ON", "OFF"].contains(&actual.as_str()) {
        switch(&wanted) == switch(&actual)
    } else if let Some((wanted, actual)) = number.zip(actual.parse::<i128>().ok()) {
        is_rounded(wanted, actual)
            || wanted == -1
            || wanted == 0 && AUTOMATIC.contains(&name)
            || wanted < actual && AT_LEAST.contains(&name)
    } else if let Some((wanted, actual)) = wanted.parse::<f64>().ok().zip(actual.parse::<f64>().ok()) {
        (wanted - actual).abs() < 1e-6
    } else {
        // A number stands for a value of an enumeration. `innodb_monitor_enable` and its like are commands.
        number.is_some() || name.starts_with("innodb_monitor_") || has_keywords(&actual, &wanted)
    }
}

fn switch(value: &str) -> Option<bool> {
    match value.to_ascii_uppercase().as_str() {
        "ON" | "TRUE" | "1" => Some(true),
        "OFF" | "FALSE" | "0" => Some(false),
        _ => None,
    }
}

/// Checks whether `actual` is `wanted`, or the next multiple of a unit.
fn is_rounded(wanted: i128, actual: i128) -> bool {
    let unit = actual.isolate_lowest_one().min(UNITS.1);
    wanted == actual || unit >= UNITS.0 && wanted > actual - unit && wanted < actual + unit
}

/// Checks whether the list `actual` has each keyword of `wanted`, which may be abbreviated. Other text passes, such as
/// a path or a statement: MySQL keeps it, or refuses to start.
fn has_keywords(actual: &str, wanted: &str) -> bool {
    let is_list =
        |text: &str| !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "_-=,".contains(c));
    let has = |keyword: &str| keyword.ends_with("DEFAULT") || actual.split(',').any(|it| it.starts_with(keyword));
    !is_list(actual) || !is_list(wanted) || wanted.replace("UTF8_", "UTF8MB3_").split(',').all(has)
}

#[cfg(test)]
mod tests {
    use super::{super::super::options::tests::config, *};

    #[test]
    fn another_spelling_or_a_rounded_size_agrees_and_another_value_does_not() {
        for (name, wanted, actual, expected) in [
            ("slow_query_log", "true", "ON", true),
            ("slow_query_log", "yes", "OFF", false),
            ("max_allowed_packet", "1000000", "999424", true),
            ("max_allowed_packet", "2G", "1073741824", false),
            ("max_binlog_cache_size", "18446744073709551615", "18446744073709547520", true),
            ("innodb_buffer_pool_size", "200M", "268435456", true),
            ("innodb_buffer_pool_instances", "8", "1", false),
            ("back_log", "0", "151", true),
            ("max_connections", "0", "1", false),
            ("long_query_time", "0.5", "0.500000", true),
            ("completion_type", "1", "CHAIN", true),
            ("collation_server", "utf8_bin", "utf8mb3_bin", true),
            ("log_output", "table,file", "FILE,TABLE", true),
            ("optimizer_switch", "default,mrr=off", "index_merge=on,mrr=on", false),
            ("secure_file_priv", "/var/lib/mysql/in", "/var/lib/mysql/in/", true),
        ] {
            assert_eq!(agrees(name, wanted, actual), expected, "{name}={wanted}");
        }
    }

    #[test]
    fn prefixes_and_the_keyring_count() {
        let variables = config(&[("local_infile", "ON"), ("default_table_encryption", "ON")]);
        let differs = |name, value, has_keyring| difference(name, value, &variables, has_keyring).is_some();
        assert!(differs("skip_local_infile", "ON", false) && !differs("enable_local_infile", "1", false));
        assert!(differs("default_table_encryption", "ON", false) && !differs("default_table_encryption", "ON", true));
        assert!(!differs("plugin_load_add", "x.so", false));
    }
}
