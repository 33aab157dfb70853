//! The settings of an orchestrator file that a running operator applies on `reload-configuration`. These are only
//! settings that are the same for all clusters and need no review by a person.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use super::{file::File, rules, settings, spec};
use crate::{
    Options, bounded,
    manifest::SECRET,
    report::{Line, Report, ReportBuilder, ReportInput},
    settings::{Becomes, Group},
};

/// Spec fields that a reload may set. The list excludes fields that define clusters and servers, connection settings,
/// hooks and failover modes. It also excludes list fields, because they would replace a cluster's existing lists.
const FIELDS: [&str; 13] = [
    "discovery.from",
    "failover.blockPeriod",
    "promotion.lagQuery",
    "promotion.maxLag",
    "promotion.relayLog",
    "promotion.within",
    "queries.domain",
    "queries.environment",
    "queries.promotionRule",
    "queries.region",
    "queries.semiSyncPriority",
    "queries.serverAlias",
    "queries.zone",
];
/// Report text for the settings that a reload does not apply.
const NOT_RELOADED: &str = "a reload does not change this setting; edit the MysqlCluster or its Secret";

/// Returns the partial spec that a file sets, and a report with one line per setting.
///
/// # Errors
/// Returns the reason if the file is invalid, by the same rules as [`import`](super::import).
pub fn read(text: &str) -> Result<(Value, String), String> {
    let file = File::read(text).map_err(|refused| refused.to_string())?;
    let violations = rules::violations(&file);
    if !violations.is_empty() {
        return Err(violations.join("\n"));
    }
    let mut report = ReportBuilder::default();
    let common = spec::common(&file, SECRET, &Options::default(), &mut report);
    let common = serde_json::to_value(common).map_err(|error| error.to_string())?;
    file.empty().for_each(|name| report.value(name, "not set, because the setting is empty"));
    let (groups, given) = (settings::all().into_iter().map(restrict_to_reloadable).collect::<Vec<_>>(), file.given());
    let mut spec: BTreeMap<&str, Map<String, Value>> = BTreeMap::new();
    for group in groups.iter().filter(|group| group.settings.iter().any(|(name, _)| given.contains(name))) {
        let Becomes::Field(path, _) = group.becomes else { continue };
        let Some((part, field)) = path.split_once('.') else { continue };
        if let Some(value) = common.get(part).and_then(|part| part.get(field)) {
            spec.entry(part).or_default().insert(field.to_owned(), value.clone());
        }
    }
    let specs = [(String::new(), common)];
    let input = ReportInput { groups: &groups, given, unknown: &file.unknown, different: &[], specs: &specs };
    Ok((spec.into_iter().collect(), lines(&Report::new(&input, report), &file)))
}

/// Marks a group of settings as not applied if it maps to the Secret or to a field that a reload may not set.
fn restrict_to_reloadable(group: Group) -> Group {
    let becomes = match group.becomes {
        Becomes::Field(path, _) if !FIELDS.contains(&path) => Becomes::Nothing(NOT_RELOADED),
        Becomes::Secret(_) => Becomes::Nothing(NOT_RELOADED),
        becomes => becomes,
    };
    Group { becomes, ..group }
}

fn lines(report: &Report, file: &File) -> String {
    let taken = report.taken.iter().map(|line: &Line| {
        let notes = line.notes.iter().map(String::as_str);
        let parts: Vec<_> = std::iter::once(line.text.as_str()).chain(notes).collect();
        format!("applied: {}: {}", line.name, parts.join("; "))
    });
    let left = [&report.placed, &report.dropped, &report.unknown].into_iter().flatten();
    let left = left.map(|line| format!("not applied: {}: {}", line.name, line.text));
    taken.chain(left).chain(bounded(file.warnings.clone())).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_reloadable_field_maps_to_a_setting() {
        let groups = settings::all();
        let is_of = |field: &str, group: &Group| matches!(group.becomes, Becomes::Field(path, _) if path == field);
        assert!(FIELDS.iter().all(|field| groups.iter().any(|group| is_of(field, group))));
    }
}
