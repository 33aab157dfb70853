//! The version changes that MySQL supports.

use super::{
    cause::{Cause, Problem},
    settings::Config,
};
use crate::model::version::Version;

/// The long-term support series. An upgrade may not skip one.
const LONG_TERM: [(u16, u16); 3] = [(8, 0), (8, 4), (9, 7)];

/// Checks whether a server of version `server` refuses data that version `data` has written.
pub(crate) fn is_downgrade(data: Version, server: Version) -> bool {
    // From 8.4 on, the releases of one series have the same data format.
    server.series() < data.series() || data.series() < (8, 4) && server.number < data.number
}

/// Checks that `image`, which has version `to`, can take over from version `from`.
///
/// # Errors
/// The change is a downgrade, or skips a long-term support series.
pub fn check(from: Version, to: Version, image: &str) -> Result<(), Problem> {
    if is_downgrade(from, to) {
        let message = format!(
            "image {image} has MySQL {to}, which cannot open the data of MySQL {from}; restore spec.instances.image"
        );
        return Err(Problem::new(Cause::DowngradeRefused, message));
    }
    match LONG_TERM.into_iter().find(|series| from.series() < *series && *series < to.series()) {
        Some((major, minor)) => Err(Problem::new(
            Cause::UpgradeRefused,
            format!(
                "MySQL {from} cannot be upgraded directly to {to} (image {image}); upgrade to {major}.{minor} first"
            ),
        )),
        None => Ok(()),
    }
}

/// Checks that the `accounts`, which use `mysql_native_password`, can still log in after an upgrade.
///
/// # Errors
/// The new version does not load the plugin with these options.
pub(crate) fn check_accounts(from: Version, to: Version, config: &Config, accounts: &[String]) -> Result<(), Problem> {
    let option = config.get("mysql_native_password").or_else(|| config.get("loose_mysql_native_password"));
    let enabled = option.is_some_and(|value| !["OFF", "0"].contains(&value.to_ascii_uppercase().as_str()));
    let loads = to.series() < (8, 4) || to.series() < (9, 0) && enabled;
    if accounts.is_empty() || loads || from.series() == to.series() {
        return Ok(());
    }
    let message = format!(
        "MySQL {to} does not load mysql_native_password, so these accounts could no longer log in: {}; change them with \
         ALTER USER ... IDENTIFIED WITH caching_sha2_password",
        accounts.join(", ")
    );
    Err(Problem::new(Cause::UpgradeRefused, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cause(from: &str, to: &str) -> Option<Cause> {
        check(from.parse().unwrap(), to.parse().unwrap(), "mysql").err().map(|problem| problem.cause)
    }

    #[test]
    fn upgrades_go_one_series_at_a_time() {
        assert_eq!([cause("8.0.33", "8.4.2"), cause("8.4.2", "9.7.4"), cause("8.0.32", "8.0.33")], [None; 3]);
        assert_eq!([cause("8.0.33", "9.7.4"), cause("8.4.2", "10.0.0")], [Some(Cause::UpgradeRefused); 2]);
    }

    #[test]
    fn only_patch_downgrades_from_8_4_on_are_allowed() {
        assert_eq!(cause("8.4.2", "8.4.0"), None);
        assert_eq!([cause("8.0.33", "8.0.32"), cause("8.4.2", "8.0.33")], [Some(Cause::DowngradeRefused); 2]);
    }

    #[test]
    fn upgrade_is_refused_if_it_would_lock_accounts_out() {
        let [old, current, next] = ["8.0.33", "8.4.2", "9.7.4"].map(|text| text.parse().unwrap());
        let (accounts, enabled) = (["app@%".to_owned()], Config::from([("mysql_native_password".into(), "ON".into())]));
        assert!(check_accounts(old, current, &Config::new(), &accounts).unwrap_err().message.contains("app@%"));
        assert!(check_accounts(old, current, &enabled, &accounts).is_ok());
        assert!(check_accounts(current, next, &enabled, &accounts).is_err());
        assert!(check_accounts(current, next, &Config::new(), &[]).is_ok());
    }
}
