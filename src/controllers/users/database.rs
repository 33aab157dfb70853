//! Reconciles a `MysqlDatabase`.

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;
use kube::ResourceExt;
use serde_json::{Value, json};

use super::{
    names::{check_name, is_system_schema},
    primary::Primary,
    problem::Problem,
    reconcile::{Managed, Peer},
    stored::Stored,
};
use crate::{
    mysql::dialect::users::{Statement, database},
    v1alpha1::{MysqlDatabase, MysqlDatabaseSpec, mysql_cluster::instances::WhenDeleted, mysql_user::Origin},
};

impl Managed for MysqlDatabase {
    fn cluster_name(&self) -> &str {
        &self.spec.cluster_name
    }

    /// Ignores the case, because `lower_case_table_names` can make two spellings the same database.
    fn sql_name(&self) -> String {
        name(self).to_lowercase()
    }

    fn origin(&self) -> Option<Origin> {
        self.status.as_ref()?.origin
    }

    fn conditions(&self) -> &[Condition] {
        self.status.as_ref().map_or(&[], |status| &status.conditions)
    }

    fn status_names(&self) -> Value {
        json!({ "database": name(self) })
    }

    fn drops(&self, _: Origin) -> bool {
        self.spec.when_deleted == WhenDeleted::Delete
    }

    fn check(&self) -> Result<(), Problem> {
        let name = name(self);
        if is_system_schema(&name) {
            let message = format!("database {name} belongs to MySQL or Baton; choose another name");
            return Err(Problem::stalled("ReservedName", message));
        }
        check_name("spec.name", &name)
    }

    async fn apply(stored: &mut Stored<Self>, primary: &mut Primary, _: &[Peer]) -> Result<String, Problem> {
        let name = name(&stored.object);
        let found = read(primary, &name).await?;
        let origin = stored.object.origin().unwrap_or(if found.is_some() { Origin::Adopted } else { Origin::Created });
        stored.manage(origin).await?;
        if let Some(statement) = plan(&name, &stored.object.spec, found.as_ref()) {
            primary.change(&statement).await?;
        }
        Ok(format!("database {name} exists"))
    }

    async fn remove(&self, primary: &mut Primary) -> Result<(), Problem> {
        let name = name(self);
        self.check()?;
        primary.change(&database::remove(&name)).await
    }
}

fn name(database: &MysqlDatabase) -> String {
    database.spec.name.clone().unwrap_or_else(|| database.name_any())
}

/// Returns the default character set and collation of the database, if it exists.
pub(super) async fn read(primary: &mut Primary, name: &str) -> Result<Option<[String; 2]>, Problem> {
    let rows = primary.rows::<3>(&database::state(name)).await?;
    let is_it = |found: &str| found == name || primary.lower_case_names && found.to_lowercase() == name.to_lowercase();
    Ok(rows
        .into_iter()
        .find(|[found, ..]| is_it(found))
        .map(|[_, character_set, collation]| [character_set, collation]))
}

/// Returns the statement that makes the database match the spec, or `None` if it does.
fn plan(name: &str, spec: &MysqlDatabaseSpec, found: Option<&[String; 2]>) -> Option<Statement> {
    let wanted = [spec.character_set.as_deref(), spec.collation.as_deref()];
    // Servers accept utf8 for utf8mb3, and report one or the other depending on their version.
    let canonical = |name: &str| name.to_ascii_lowercase().replace("utf8mb3", "utf8");
    let same = |(wanted, found): (&Option<&str>, &String)| wanted.is_none_or(|it| canonical(it) == canonical(found));
    let matches = found.is_some_and(|found| wanted.iter().zip(found).all(same));
    (!matches).then(|| database::define(name, found.is_some(), wanted))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_difference_causes_a_statement() {
        let spec = serde_json::from_value(json!({ "clusterName": "shop", "characterSet": "UTF8" })).unwrap();
        let planned = |found: Option<[&str; 2]>| {
            plan("a`b", &spec, found.map(|found| found.map(str::to_owned)).as_ref()).map(|statement| statement.label)
        };
        assert_eq!(planned(None).unwrap(), "CREATE DATABASE `a``b` CHARACTER SET 'UTF8'");
        assert_eq!(planned(Some(["latin1", "latin1_bin"])).unwrap(), "ALTER DATABASE `a``b` CHARACTER SET 'UTF8'");
        assert_eq!(planned(Some(["utf8mb3", "utf8mb3_bin"])), None);
    }
}
