//! Checks the source of an import against this instance's server, options and volume.

use baton_backup::standby::Import;
use baton_import::{Checked, Details, Finding, Source, Topic, Variables};
use baton_mysql::{
    dialect::instance::{server::knows_time_zone, variables},
    local::{OLDEST, Sql},
};

use super::{super::report, selection};
use crate::{manager::Manager, scratch::Scratch};

pub(super) const TIME_ZONE: &str = "default_time_zone";
/// MySQL's default, which the scratch server raises.
const PACKET: (&str, &str) = ("max_allowed_packet", "67108864");

/// Fails if there is an obstacle. The warnings are reported even then.
pub(super) async fn run(
    manager: &Manager,
    scratch: &Scratch,
    source: &Source,
    import: &Import,
) -> Result<(Checked, Details), String> {
    manager.progress.step("checking the source");
    let version = manager.update(|state| state.report.version.as_ref()?.parse().ok()).unwrap_or(OLDEST);
    let (mut checked, details) =
        baton_import::inspect(source, version, &selection(import)).await.map_err(|error| error.message)?;
    let config = manager.effective_config();
    checked.compare_variables(&details, &defaults(scratch).await?, &config);
    if let Err(error) = checked.require_no_obstacle() {
        report(manager, |it| it.findings = Some(findings(&checked)));
        return Err(error.message);
    }
    let differs = |(name, value): &(&String, &String)| {
        *name == "lower_case_table_names" && config.get(*name).is_some_and(|own| own != *value)
    };
    if let Some((name, value)) = checked.settings.iter().find(differs) {
        return Err(format!("the source has {name}={value}; remove that option from spec.instances.config"));
    }
    let total = manager.settings.volume().space().map_err(|error| error.to_string())?.total;
    match checked.estimated_bytes < total {
        true => Ok((checked, details)),
        false => Err("the source's tables are larger than the volume; increase spec.instances.storage.size".to_owned()),
    }
}

/// Returns the variables that a server of this image has by default.
async fn defaults(scratch: &Scratch) -> Result<Variables, String> {
    let rows = async { scratch.connect().await?.rows(variables::ALL).await }.await.map_err(|error| error.message)?;
    let all = rows.into_iter().filter_map(|row| <[String; 2]>::try_from(row).ok()).map(Into::into);
    Ok(all.chain([(PACKET.0.to_owned(), PACKET.1.to_owned())]).collect())
}

/// Turns an inherited time zone into a warning if the server does not know it, because it would not start.
pub(super) async fn time_zone(sql: &mut Sql, checked: &mut Checked) -> Result<(), String> {
    let Some(zone) = checked.settings.get(TIME_ZONE) else { return Ok(()) };
    if sql.rows(&knows_time_zone(zone)).await.map_err(|error| error.message)?.concat() != ["1"] {
        let problem = format!("the source has the time zone {zone}, which this image does not know");
        let fix =
            format!("set {TIME_ZONE} in spec.instances.config to an offset, or use an image with time zone files");
        checked.warnings.push(Finding { topic: Topic::Setting, problem, fix });
        checked.settings.remove(TIME_ZONE);
    }
    Ok(())
}

/// Describes the inherited options and the warnings.
pub(super) fn findings(checked: &Checked) -> Vec<String> {
    let options = Vec::from_iter(checked.settings.iter().map(|(name, value)| format!("{name}='{value}'"))).join(", ");
    let inherited = (!options.is_empty()).then(|| format!("the cluster inherits {options}"));
    inherited.into_iter().chain(checked.warnings.iter().map(ToString::to_string)).collect()
}
