//! Cleans and checks values that come from the user's own tables: results of `spec.queries` and rows of inventories.

use super::{
    id::{is_cluster_name, is_domain},
    observation::Facts,
    policy::PromotionRule,
};

/// Removes white space, the NUL padding of a `BINARY` column and a byte order mark from both ends of a value.
pub fn trim(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_whitespace() || matches!(c, '\0' | '\u{feff}'))
}

/// Parses a promotion rule as Baton or orchestrator writes it, in any letter case.
pub(crate) fn parse_rule(text: &str) -> Option<PromotionRule> {
    match trim(text).to_ascii_lowercase().replace(['_', '-', ' '], "").as_str() {
        "must" => Some(PromotionRule::Must),
        "prefer" => Some(PromotionRule::Prefer),
        "neutral" => Some(PromotionRule::Neutral),
        "prefernot" => Some(PromotionRule::PreferNot),
        "mustnot" => Some(PromotionRule::MustNot),
        _ => None,
    }
}

/// Returns why Baton cannot use the trimmed result of the query `field`, for example `queries.domain`. The message does
/// not quote the value, which could be a password.
pub fn unusable(field: &str, value: &str) -> Option<String> {
    let wanted = match field {
        Facts::CLUSTER_NAME if !is_cluster_name(value) => {
            "a cluster name of at most 63 letters, digits, '.', '_' and '-'"
        }
        Facts::DOMAIN if !is_domain(value) => "a DNS name",
        Facts::PROMOTION_RULE if parse_rule(value).is_none() => "one of must, prefer, neutral, prefer_not and must_not",
        Facts::SEMI_SYNC_PRIORITY if value.parse::<u32>().is_err() => "a whole number from 0 to 4294967295",
        _ => return None,
    };
    Some(format!("the query's result is ignored, because it is not {wanted}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn padding_is_removed_from_both_ends() {
        for text in ["shop db\t", " shop db\r\n", "shop db\0\0", "\u{feff}shop db", "shop db\u{a0}", "\u{3000}shop db"]
        {
            assert_eq!(trim(text), "shop db", "{text:?}");
        }
    }

    #[test]
    fn a_result_that_cannot_be_used_is_reported_without_its_value() {
        for (field, usable, other, wanted) in [
            (Facts::CLUSTER_NAME, "Shop_DB", "shop db", "a cluster name"),
            (Facts::DOMAIN, "Shop.db.example.", "shop.db.example:3306", "a DNS name"),
            (Facts::PROMOTION_RULE, "Must Not", "never", "must_not"),
            (Facts::SEMI_SYNC_PRIORITY, "0", "-1", "a whole number"),
        ] {
            assert_eq!(unusable(field, usable), None, "{field}");
            let why = unusable(field, other).unwrap();
            assert!(why.contains(wanted) && !why.contains(other), "{why}");
        }
        assert_eq!(unusable(Facts::ZONE, "any text"), None);
    }
}
