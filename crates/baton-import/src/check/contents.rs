//! Evaluates the tables, stored programs and accounts of the source.

use baton_core::model::version::Version;
use baton_mysql::dialect::identifier;
use baton_script::find_unquoted;

use super::{Checked, Facts, Finding, Topic};
use crate::{
    accounts::{Account, NATIVE_PASSWORD},
    catalog::{Catalog, Object, ObjectKind, Table},
    selection::Selection,
    text::list,
};

/// Returns a finding that lists `names` after the problem, unless there are none.
pub(super) fn finding<T: ToString>(
    topic: Topic,
    problem: &str,
    names: impl IntoIterator<Item = T>,
    fix: &str,
) -> Option<Finding> {
    let names = Some(list(names)).filter(|names| !names.is_empty())?;
    Some(Finding { topic, problem: format!("{problem}: {names}"), fix: fix.to_owned() })
}

pub(super) fn evaluate(
    checked: &mut Checked,
    facts: &Facts,
    catalog: &Catalog,
    target: Version,
    selection: &Selection,
) {
    checked.estimated_bytes = catalog.tables.iter().map(|table| table.data_bytes + table.index_bytes).sum();
    engines(checked, catalog);
    tables(checked, catalog);
    references(checked, facts, catalog, selection);
    extensions(checked, facts);
    if let Some(accounts) = &facts.accounts {
        definers(checked, &catalog.objects, accounts);
        authentication(checked, accounts, target);
    }
}

pub(super) fn engines(checked: &mut Checked, catalog: &Catalog) {
    let others = catalog.tables.iter().filter(|table| !table.engine.eq_ignore_ascii_case("InnoDB"));
    checked.obstacles.extend(finding(
        Topic::Engine,
        "only InnoDB tables can be copied consistently and cloned to replicas, and these use another engine",
        others.map(|table| format!("{} ({})", table.name, table.engine)),
        "run ALTER TABLE ... ENGINE = InnoDB on the source, or exclude their databases",
    ));
}

/// Checks whether a table needs a general tablespace, a directory or a keyring.
fn has_own_storage(table: &Table) -> bool {
    let mut rest = table.definition.as_slice();
    while let Some(at) = find_unquoted(rest, "TABLESPACE ") {
        rest = &rest[at + "TABLESPACE ".len()..];
        if !rest.strip_prefix(b"= ").unwrap_or(rest).starts_with(b"`innodb_") {
            return true;
        }
    }
    ["DATA DIRECTORY", "ENCRYPTION='Y'", "ENCRYPTION='y'"]
        .iter()
        .any(|it| find_unquoted(&table.definition, it).is_some())
}

fn tables(checked: &mut Checked, catalog: &Catalog) {
    let having = |test: fn(&Table) -> bool| catalog.tables.iter().filter(move |it| test(it)).map(|it| &it.name);
    checked.obstacles.extend(finding(
        Topic::Tablespace,
        "these tables need a general tablespace, a data directory or a keyring, which the target lacks",
        having(has_own_storage),
        "run ALTER TABLE ... TABLESPACE = innodb_file_per_table or ENCRYPTION = 'N' on the source, or exclude their \
         databases",
    ));
    checked.warnings.extend(finding(
        Topic::PrimaryKey,
        "these tables have no primary key, so one worker copies each, and replicating a change can scan the table",
        having(|table| table.primary_key.is_empty()),
        "add a primary key on the source if they are large",
    ));
    checked.warnings.extend(finding(
        Topic::Definition,
        "MySQL prints a four-byte character in an ENUM, a SET or a default value as a question mark, and these tables \
         have one there",
        having(|table| table.definition.contains(&b'?') && table.columns.iter().any(|column| column.may_be_garbled)),
        "if it stands for such a character, correct the column after the promotion",
    ));
}

fn references(checked: &mut Checked, facts: &Facts, catalog: &Catalog, selection: &Selection) {
    checked.obstacles.extend(finding(
        Topic::Selection,
        "these tables have a foreign key into a database that is not copied",
        &facts.outside_references,
        "copy that database too, or drop the foreign keys",
    ));
    let reads_excluded = |view: &&Object| {
        let reads = |name: &String| {
            let name = identifier(name);
            [" ", "("].iter().any(|before| find_unquoted(&view.definition, &format!("{before}{name}.")).is_some())
        };
        view.kind == ObjectKind::View && selection.excluded_databases.iter().any(reads)
    };
    checked.obstacles.extend(finding(
        Topic::Selection,
        "these views read from an excluded database",
        catalog.objects.iter().filter(reads_excluded).map(|view| &view.name),
        "copy that database too, or drop the views",
    ));
    checked.obstacles.extend(finding(
        Topic::Definition,
        "these views refer to tables, columns or functions that do not exist",
        &facts.invalid_views,
        "repair or drop them on the source",
    ));
}

fn extensions(checked: &mut Checked, facts: &Facts) {
    checked.warnings.extend(finding(
        Topic::Definition,
        "these loadable functions are not copied",
        &facts.loadable_functions,
        "if the applications call them, add their libraries to the image, and create them after the promotion",
    ));
    checked.warnings.extend(finding(
        Topic::Definition,
        "these spatial reference systems are not copied, so the import fails if a column or a value uses one",
        &facts.custom_reference_systems,
        "transform such values to a system of EPSG on the source, or exclude their databases",
    ));
}

fn definers(checked: &mut Checked, objects: &[Object], accounts: &[Account]) {
    let exists = |object: &Object| accounts.iter().any(|account| account.name == object.definer);
    let describe = |object: &Object| format!("{object} ({})", object.definer);
    let omitted = |object: &&Object| exists(object) && !object.definer.is_copied() && !object.definer.is_local_root();
    checked.obstacles.extend(finding(
        Topic::Definer,
        "the definers of these objects are accounts that are not copied",
        objects.iter().filter(omitted).map(describe),
        "recreate the objects on the source with another definer",
    ));
    checked.warnings.extend(finding(
        Topic::Definer,
        "the definers of these objects do not exist on the source, and will not exist on the target",
        objects.iter().filter(|object| !exists(object) && !object.definer.is_local_root()).map(describe),
        "create the accounts, or recreate the objects with another definer",
    ));
    checked.warnings.extend(finding(
        Topic::Definer,
        "these objects will run as the target's root@localhost, and Baton's administrator cannot alter them",
        objects.iter().filter(|object| object.definer.is_local_root()),
        "recreate them on the source with another definer",
    ));
}

fn authentication(checked: &mut Checked, accounts: &[Account], target: Version) {
    let copied = || accounts.iter().filter(|account| account.name.is_copied());
    let native = || copied().filter(|it| it.plugin == NATIVE_PASSWORD && !it.locked).map(|it| &it.name);
    let fix = "run ALTER USER ... IDENTIFIED WITH caching_sha2_password BY ... for them";
    if target.series() > (8, 4) {
        let problem = format!("MySQL {target} lacks {NATIVE_PASSWORD}, which these accounts use");
        checked.obstacles.extend(finding(Topic::Authentication, &problem, native(), &format!("{fix} on the source")));
    } else if target.series() == (8, 4) && native().next().is_some() {
        checked.settings.insert(NATIVE_PASSWORD.to_owned(), "ON".to_owned());
        let problem = format!("the target must run with {NATIVE_PASSWORD} = ON for these accounts");
        checked.warnings.extend(finding(Topic::Authentication, &problem, native(), &format!("{fix} before MySQL 9")));
    }
    let foreign = copied().filter(|it| it.plugin != NATIVE_PASSWORD && !it.can_log_in_to(target));
    checked.warnings.extend(finding(
        Topic::Authentication,
        "the target lacks the authentication plugins of these accounts, so they are copied locked and with a random \
         password",
        foreign.map(|account| format!("{} ({})", account.name, account.plugin)),
        "set their passwords and unlock them after the promotion",
    ));
    checked.warnings.extend(finding(
        Topic::Authentication,
        "any pod could log in to these accounts, which have no password, so they are copied locked",
        copied()
            .filter(|account| account.is_open_to_all() && account.can_log_in_to(target))
            .map(|account| &account.name),
        "set their passwords on the source, or set them and unlock the accounts after the promotion",
    ));
    checked.warnings.extend(finding(
        Topic::Authentication,
        "the target has skip_name_resolve, so no client will match the host names of these accounts",
        copied().filter(|account| !account.locked && account.name.has_host_name()).map(|account| &account.name),
        "create accounts for the addresses of the pods, or for the host %",
    ));
    checked.warnings.extend(finding(
        Topic::Authentication,
        "the secondary passwords of these accounts are not copied",
        copied().filter(|account| account.has_secondary_password).map(|account| &account.name),
        "move their clients to the primary password",
    ));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::accounts::AccountName;

    #[test]
    fn only_general_tablespaces_directories_and_encryption_block() {
        let blocks = |options: &str| has_own_storage(&Table { definition: options.into(), ..Table::default() });
        assert!(["/*!50100 TABLESPACE `big` */", "DATA DIRECTORY='/x'", "ENCRYPTION='Y'"].into_iter().all(blocks));
        let harmless =
            ["TABLESPACE `innodb_system`", "TABLESPACE = `innodb_file_per_table`", "COMMENT='DATA DIRECTORY'"];
        assert!(!harmless.into_iter().any(blocks));
    }

    #[test]
    fn native_passwords_need_a_setting_on_84_and_block_later_versions() {
        let account = |name: &str, locked| Account {
            name: AccountName::of_definer(name),
            plugin: NATIVE_PASSWORD.to_owned(),
            locked,
            ..Account::default()
        };
        let evaluate = |accounts: &[Account], target: &str| {
            let mut checked = Checked::new(Version::mysql(8, 0, 33));
            authentication(&mut checked, accounts, target.parse().unwrap());
            (checked.obstacles.len(), checked.settings.len())
        };
        let outcomes = ["8.0.33", "8.4.2", "9.7.4"].map(|target| evaluate(&[account("app@%", false)], target));
        assert_eq!(outcomes, [(0, 0), (0, 1), (1, 0)]);
        assert_eq!(evaluate(&[account("role@%", true), account("rdsadmin@localhost", false)], "9.7.4"), (0, 0));
    }
}
