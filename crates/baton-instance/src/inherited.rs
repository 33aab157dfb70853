//! Passes the options that the data has inherited on to every copy of it, such as a backup or a standby. The server
//! publishes them in an attribute of the manager's account, which each start sets without a transaction.

use baton_core::instances::settings::Config;
use baton_mysql::dialect::instance::accounts::publish_inherited;
use data_encoding::BASE64;

use super::options;

/// Returns the statement that publishes the inherited options, except those that the user's `config` overrides.
pub(super) fn publish(inherited: &Config, config: &Config) -> String {
    let mut own = inherited.clone();
    own.retain(|name, _| config.keys().all(|chosen| options::strict(chosen) != name));
    publish_inherited(&BASE64.encode(&serde_json::to_vec(&own).unwrap_or_default()))
}

/// Parses a donor's attribute. A donor may belong to another owner, so only the options that an import inherits count.
pub(super) fn parse(attribute: &str) -> Result<Config, String> {
    if attribute.is_empty() {
        return Ok(Config::new());
    }
    let json = BASE64.decode(attribute.as_bytes()).unwrap_or_default();
    let mut all: Config =
        serde_json::from_slice(&json).map_err(|_| "its inherited options are unreadable; restart it")?;
    all.retain(|name, _| baton_import::is_inheritable(name));
    options::validate(&all).map_err(|problem| problem.message)
}

#[cfg(test)]
mod tests {
    use super::{super::options::tests::config, *};

    #[test]
    fn copy_gets_only_the_inheritable_options_that_are_in_effect() {
        let inherited = config(&[("sql_mode", ""), ("event_scheduler", "OFF"), ("plugin_load_add", "x.so")]);
        let statement = publish(&inherited, &config(&[("loose_event_scheduler", "ON")]));
        assert_eq!(parse(statement.rsplit('"').nth(1).unwrap()), Ok(config(&[("sql_mode", "")])));
        assert_eq!(parse(""), Ok(Config::new()));
        assert!(parse("?").is_err());
    }
}
