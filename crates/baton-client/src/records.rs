//! Reads the `MysqlFailover` records of recoveries.

pub mod history;
pub mod hooks;
pub mod seen;
pub mod translate;

use baton_api::v1alpha1::MysqlFailover;
use baton_core::failover::recovery::stored_record_names;
use kube::ResourceExt;

/// Finds the record that a user has named. Each of `shop-7` and `shop-epoch-7` stands for the other, unless both exist.
pub fn find<'a>(records: impl IntoIterator<Item = &'a MysqlFailover>, name: &str) -> Option<&'a MysqlFailover> {
    let is_named = |record: &&MysqlFailover| {
        let both = stored_record_names(&record.spec.cluster_name, history::epoch(record));
        record.name_any() == name || both.contains(&record.name_any()) && both.contains(&name.to_owned())
    };
    records.into_iter().filter(is_named).min_by_key(|record| record.name_any() != name)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn found(stored: &[&str], name: &str) -> Option<String> {
        let spec = json!({ "clusterName": "shop", "cause": { "analysis": "Forced" } });
        let record = |name| json!({ "metadata": { "name": name }, "spec": spec, "status": { "epoch": 7 } });
        let records: Vec<MysqlFailover> = serde_json::from_value(stored.iter().map(record).collect()).unwrap();
        find(&records, name).map(ResourceExt::name_any)
    }

    #[test]
    fn either_name_finds_a_record_and_the_exact_one_wins() {
        for (name, other) in [("shop-7", "shop-epoch-7"), ("shop-epoch-7", "shop-7")] {
            assert_eq!(found(&[other], name).unwrap(), other);
            assert_eq!(found(&[other, name], name).unwrap(), name);
        }
    }

    #[test]
    fn record_that_a_user_named_has_no_other_name() {
        assert_eq!(found(&["drill", "shop-8"], "drill").unwrap(), "drill");
        assert_eq!(found(&["drill", "shop-8"], "shop-epoch-7"), None);
        assert_eq!(found(&["drill", "shop-8"], "shop-epoch-8"), None);
    }
}
