//! Fills in a fleet's template for one cluster. A value from the inventory only ever becomes one string, number or
//! boolean, and never a part of the structure, or of the syntax of a query or a pattern.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value, json};

use crate::{
    controllers::model::off::{SWITCHES, off_value},
    core::{
        failover::hook::variables::{USER_PREFIX, variable_name},
        fleet::Listed,
    },
    v1alpha1::mysql_cluster::MYSQL_PORT,
};

/// The fields whose text becomes a number.
const NUMBERS: [&str; 7] = ["port", "priority", "acks", "zones", "minReadable", "writerHostgroup", "readerHostgroup"];

/// Returns the variables for columns that the template names anywhere.
pub(super) fn variables(template: &Map<String, Value>) -> BTreeSet<String> {
    let text = json!(template).to_string();
    let names = text.split(USER_PREFIX).skip(1);
    names
        .filter_map(|rest| rest.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').next())
        .map(variable_name)
        .collect()
}

/// Returns the template for the `MysqlCluster` `object`. Hooks stay as they are, because they escape each variable
/// themselves when they run.
pub(super) fn render(
    mut template: Map<String, Value>,
    object: &str,
    listed: &Listed,
) -> Result<Map<String, Value>, String> {
    let domain = listed.domain.as_deref().unwrap_or_default();
    let own = [("BATON_CLUSTER", object), ("BATON_CLUSTER_NAME", &listed.name), ("BATON_DOMAIN", domain)];
    let columns = listed.variables.iter().map(|(column, value)| (variable_name(column), value.as_str()));
    let values = own.map(|(name, value)| (name.to_owned(), value)).into_iter().chain(columns).collect();
    if let Some(port) = common_port(&template, listed) {
        template.entry("port").or_insert(json!(port));
    }
    for (field, value) in template.iter_mut().filter(|(field, _)| *field != "hooks") {
        fill(field, value, &values)?;
    }
    if !listed.variables.is_empty()
        && let Value::Object(variables) = template.entry("variables").or_insert(json!({}))
    {
        let taken: BTreeSet<_> = variables.keys().map(|key| variable_name(key)).collect();
        let free = listed.variables.iter().filter(|(column, _)| !taken.contains(&variable_name(column)));
        variables.extend(free.map(|(column, value)| (column.clone(), json!(value))));
    }
    if !listed.other_domains.is_empty()
        && let Value::Array(domains) = template.entry("otherDomains").or_insert(json!([]))
    {
        domains.extend(listed.other_domains.iter().map(|domain| json!(domain)));
    }
    Ok(template)
}

/// The values that a template has for the fields that can turn Baton off.
pub(super) struct Switches(Vec<(&'static str, Value)>);

impl Switches {
    pub(super) fn of(template: Map<String, Value>) -> Self {
        let template = Value::Object(template);
        let value = |switch| template.pointer(switch).filter(|it| it.is_string() || it.is_boolean()).cloned();
        Self(SWITCHES.into_iter().filter_map(|switch| Some((switch, value(switch)?))).collect())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the switches that are off for a cluster, in the template itself or with any of the columns' `values`.
    pub(super) fn off(&self, values: Option<&BTreeSet<(String, String)>>) -> BTreeSet<&'static str> {
        let is_off = |(switch, given): &&(&str, Value)| {
            let (path, off) = (switch.trim_start_matches('/').replace('/', "."), off_value(switch));
            *given == off
                || values.into_iter().flatten().any(|(column, value)| {
                    let mut filled = given.clone();
                    fill(&path, &mut filled, &[(variable_name(column), value.as_str())].into()).is_ok() && filled == off
                })
        };
        self.0.iter().filter(is_off).map(|(switch, _)| *switch).collect()
    }
}

/// Returns the port of all listed servers, on which further replicas are then sought. It is also the port of the
/// Services, so a template that could have had a Service without it keeps the default.
fn common_port(template: &Map<String, Value>, listed: &Listed) -> Option<u16> {
    let service = |field| template.get("routing")?.get(field)?.as_str();
    let is_fixed = ["primaryService", "replicaService"].into_iter().filter_map(service).any(|it| !it.contains("$("));
    let port = listed.servers.first()?.addr.port();
    (!is_fixed && port != MYSQL_PORT && listed.servers.iter().all(|seed| seed.addr.port() == port)).then_some(port)
}

fn fill(path: &str, value: &mut Value, values: &BTreeMap<String, &str>) -> Result<(), String> {
    match value {
        Value::Object(fields) => fields.iter_mut().try_for_each(|(key, it)| fill(&format!("{path}.{key}"), it, values)),
        Value::Array(items) => items.iter_mut().try_for_each(|item| fill(path, item, values)),
        Value::String(text) if text.contains("$(BATON_") => {
            *value = typed(path, &expand(path, text, values)?);
            Ok(())
        }
        _ => Ok(()),
    }
}

/// Replaces each `$(BATON_...)` in the text of the field `path`.
fn expand(path: &str, text: &str, values: &BTreeMap<String, &str>) -> Result<String, String> {
    let mut parts = text.split("$(BATON_");
    let mut filled = parts.next().unwrap_or_default().to_owned();
    for (name, rest) in parts.map(|part| part.split_once(')').unwrap_or((part, ""))) {
        let name = format!("BATON_{name}");
        let value = values.get(&name).ok_or("no column supplies it").and_then(|value| escape(path, &filled, value));
        filled.extend([&value.map_err(|why| format!("template.{path} uses {name}, but {why}"))?, rest]);
    }
    Ok(filled)
}

/// Escapes `value` for its place in the field `path`, after the text `before`.
fn escape(path: &str, before: &str, value: &str) -> Result<String, &'static str> {
    match path {
        // If the value was meant as a pattern, escaping it would silently let a rule such as MustNot match no server.
        "discovery.ignore" | "promotion.rules.match.hostPattern" | "promotion.rules.match.host"
            if value.contains(|c| r"\^$*+?|()[]{}".contains(c)) =>
        {
            Err("its value has pattern syntax; write the pattern in the template, and only a name in the inventory")
        }
        "discovery.ignore" | "promotion.rules.match.hostPattern" => Ok(regex::escape(value)),
        _ if path.starts_with("queries.") || path == "promotion.lagQuery" => escape_sql(before, value),
        _ => Ok(value.to_owned()),
    }
}

/// Escapes `value` for a session with `NO_BACKSLASH_ESCAPES`, which all of Baton's sessions have.
fn escape_sql(before: &str, value: &str) -> Result<String, &'static str> {
    let is_word = value.chars().all(|c| c.is_ascii_alphanumeric() || c == '_');
    let is_number = value.chars().all(|c| c.is_ascii_digit() || c == '.');
    match unclosed(before) {
        Some(quote @ ("'" | "\"" | "`")) => Ok(value.replace(quote, &quote.repeat(2))),
        _ if is_word || is_number => Ok(value.to_owned()),
        _ => Err("its value is not one word or number; put the variable in quotes"),
    }
}

/// Returns the opening mark of the string, identifier or comment in which `sql` ends.
fn unclosed(mut sql: &str) -> Option<&'static str> {
    const MARKS: [(&str, &str); 6] = [("'", "'"), ("\"", "\""), ("`", "`"), ("/*", "*/"), ("--", "\n"), ("#", "\n")];
    loop {
        let (_, open, close) =
            MARKS.into_iter().filter_map(|(open, close)| Some((sql.find(open)?, open, close))).min()?;
        let Some((_, rest)) = sql.split_once(open)?.1.split_once(close) else { return Some(open) };
        sql = rest;
    }
}

/// Converts a text to the type of its field. A text that does not fit stays, and the API server reports it.
fn typed(path: &str, text: &str) -> Value {
    let switch = match text.to_ascii_lowercase().as_str() {
        "1" | "on" | "y" | "yes" | "true" => Some(true),
        "0" | "off" | "n" | "no" | "false" => Some(false),
        _ => None,
    };
    let is_free = path.starts_with("variables.") || path.contains("labels.") || path.contains("annotations.");
    let is_number = !is_free && path.rsplit('.').next().is_some_and(|field| NUMBERS.contains(&field));
    match (path, switch, text.parse::<u32>()) {
        ("failover.mode", Some(on), _) => json!(if on { "Automatic" } else { "DetectOnly" }),
        ("paused", Some(on), _) => json!(on),
        (.., Ok(number)) if is_number => json!(number),
        _ => json!(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::fleet::Reader;

    fn rendered(template: &Value, rows: &[&[(&str, &str)]]) -> Result<Value, String> {
        let template = template.as_object().unwrap().clone();
        let mut reader = Reader::keeping(variables(&template));
        for row in rows {
            let cells = [("name", "Pay_15967"), ("host", "192.0.2.1"), ("port", "15967")].iter().chain(*row);
            reader.add(&cells.map(|(column, value)| ((*column).into(), (*value).into())).collect::<Vec<_>>()).unwrap();
        }
        let inventory = reader.finish();
        let (object, listed) = inventory.clusters.first_key_value().ok_or(inventory.problems.concat())?;
        render(template, object, listed).map(Value::Object)
    }

    #[test]
    fn cluster_gets_its_own_port_domains_service_and_mode() {
        let template = json!({
            "routing": { "primaryService": "$(BATON_CLUSTER)-rw" },
            "failover": { "mode": "$(BATON_VAR_HA)", "priority": "$(BATON_VAR_RANK)" },
        });
        let rows: [&[_]; 2] = [&[("domain", "b.example"), ("HA", "0"), ("rank", "7")], &[("domain", "a.example")]];
        let expected = json!({
            "port": 15967, "otherDomains": ["b.example"], "variables": { "ha": "0", "rank": "7" },
            "routing": { "primaryService": "pay-15967-rw" }, "failover": { "mode": "DetectOnly", "priority": 7 },
        });
        assert_eq!(rendered(&template, &rows), Ok(expected));
    }

    #[test]
    fn value_stays_a_value_and_an_unused_column_is_not_copied() {
        let (line, hooks) =
            ("\", paused: true, $(BATON_CLUSTER)", json!([{ "http": { "body": "$(BATON_VAR_LINE)" } }]));
        let template = json!({ "labels": { "line": "$(BATON_VAR_LINE)" }, "hooks": hooks, "port": 1 });
        let expected = json!({ "labels": { "line": line }, "hooks": hooks, "port": 1, "variables": { "line": line } });
        assert_eq!(rendered(&template, &[&[("line", line), ("password", "hunter2")]]), Ok(expected));
    }

    #[test]
    fn missing_or_contradictory_column_is_an_error() {
        let template = json!({ "failover": { "mode": "$(BATON_VAR_HA)" } });
        let error = |rows| rendered(&template, rows).unwrap_err();
        assert_eq!(error(&[&[]]), "template.failover.mode uses BATON_VAR_HA, but no column supplies it");
        assert!(error(&[&[("ha", "1")], &[("ha", "0")]]).ends_with("ha is \"0\", but \"1\" in another row"));
    }

    #[test]
    fn value_stays_text_in_a_query() {
        let query = |sql: &str, value: &str| {
            let sql = sql.replace('?', "$(BATON_VAR_X)");
            let template = json!({ "queries": { "zone": sql }, "promotion": { "lagQuery": sql } });
            let spec = rendered(&template, &[&[("x", value)]])?;
            assert_eq!(spec["queries"]["zone"], spec["promotion"]["lagQuery"]);
            Ok::<_, String>(spec["queries"]["zone"].as_str().unwrap().to_owned())
        };
        for (sql, value, expected) in [
            ("SELECT a FROM t WHERE b = '?'", r"\' OR '1", r"SELECT a FROM t WHERE b = '\'' OR ''1'"),
            (r#"SELECT "?", 'it''s ?' FROM `?`"#, "'\"`", r#"SELECT "'""`", 'it''s ''"`' FROM `'"```"#),
            ("SELECT /* it's */ '#?' -- \"\n, '?'", "a'b", "SELECT /* it's */ '#a''b' -- \"\n, 'a''b'"),
            ("SELECT a FROM ?.t", "shop_1", "SELECT a FROM shop_1.t"),
            ("SELECT a + ?", "1.5", "SELECT a + 1.5"),
        ] {
            assert_eq!(query(sql, value).as_deref(), Ok(expected));
        }
        for sql in ["?", "SELECT a FROM t WHERE b = ?", "SELECT 1 /* '? */", "SELECT 1 # it's\n + ?"] {
            assert!(query(sql, "1 OR 1").unwrap_err().ends_with("put the variable in quotes"), "{sql}");
        }
    }

    #[test]
    fn value_stays_text_in_a_pattern() {
        let ignore = |text| json!({ "discovery": { "ignore": [text] } });
        let rule = |field: &str, text| json!({ "promotion": { "rules": [{ "match": { field: text } }] } });
        for (template, field, expected) in [
            (ignore("^$(BATON_VAR_X):"), "discovery", ignore(r"^db\.a:")),
            (rule("hostPattern", "^$(BATON_VAR_X)$"), "promotion", rule("hostPattern", r"^db\.a$")),
            (rule("host", "$(BATON_VAR_X)*"), "promotion", rule("host", "db.a*")),
        ] {
            assert_eq!(rendered(&template, &[&[("x", "db.a")]]).unwrap()[field], expected[field]);
            assert!(rendered(&template, &[&[("x", "a|.*")]]).unwrap_err().contains("its value has pattern syntax"));
        }
    }
}
