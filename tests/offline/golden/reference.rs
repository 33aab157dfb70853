//! Generates the API reference pages from the CRDs: every field with its type, limits, default and description.

use std::fmt::Write;

use baton::api::crds;
use serde_json::{Map, Value};

/// Returns the path and content of the reference page of each kind.
pub fn pages() -> Vec<(String, String)> {
    let definitions = crds::definitions().unwrap();
    definitions.iter().map(|crd| page(&serde_json::to_value(crd).unwrap())).collect()
}

fn page(crd: &Value) -> (String, String) {
    let (names, version) = (&crd["spec"]["names"], &crd["spec"]["versions"][0]);
    let schema = &version["schema"]["openAPIV3Schema"];
    let (kind, short) = (text(&names["kind"]), text(&names["shortNames"][0]));
    let mut page = format!(
        "<!-- Generated from crds/: BATON_BLESS=1 cargo test --features testing --test offline golden:: -->\n# {kind}\n\n{}\n\n\
         `apiVersion: {}/{}`; short name `{short}`. A field with **\\*** is required.\n",
        flat(text(&schema["description"])),
        text(&crd["spec"]["group"]),
        text(&version["name"]),
    );
    for part in ["spec", "status"] {
        if let Some(schema) = schema["properties"].get(part) {
            write!(page, "\n## {part}\n{}\n", flat(text(&schema["description"]))).unwrap();
            fields(schema, part, &mut page);
        }
    }
    (format!("docs/api/{}.md", text(&names["singular"])), page)
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Puts text on one line and escapes it for a Markdown table cell.
fn flat(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ").replace('|', "\\|")
}

fn properties(schema: &Value) -> Option<&Map<String, Value>> {
    schema.get("properties").and_then(Value::as_object)
}

/// Returns the object schema that a field holds, directly or as list items or map values, together with its display
/// path.
fn inner<'a>(schema: &'a Value, path: &str) -> Option<(&'a Value, String)> {
    let within = [(Some(schema), ""), (schema.get("items"), "[]"), (schema.get("additionalProperties"), ".KEY")];
    let found = within.into_iter().find(|(schema, _)| schema.is_some_and(|schema| properties(schema).is_some()));
    found.and_then(|(schema, ending)| Some((schema?, format!("{path}{ending}"))))
}

/// Appends the table of an object's fields and its validation rules, then recurses into nested objects.
fn fields(schema: &Value, path: &str, page: &mut String) {
    let Some(properties) = properties(schema) else { return };
    page.push_str("\n| field | type | default | meaning |\n| --- | --- | --- | --- |\n");
    let required = schema["required"].as_array().map(Vec::as_slice).unwrap_or_default();
    for (name, field) in properties {
        let star = if required.iter().any(|required| required == name) { " **\\***" } else { "" };
        let (default, rules) = (default(field), own_rules(field).join("; "));
        let rules = if rules.is_empty() { rules } else { format!(" *{}.*", flat(&rules)) };
        let (kind, about) = (kind(field, &format!("{path}.{name}")), flat(text(&field["description"])));
        writeln!(page, "| `{name}`{star} | {kind} | {default} | {about}{rules} |").unwrap();
    }
    for rule in rules(schema) {
        write!(page, "\n- {}", flat(&rule)).unwrap();
    }
    page.push_str(if rules(schema).is_empty() { "" } else { "\n" });
    for (name, field) in properties {
        if let Some((object, path)) = inner(field, &format!("{path}.{name}")) {
            write!(page, "\n### {path}\n").unwrap();
            fields(object, &path, page);
        }
    }
}

/// Returns the messages of a schema's CEL rules.
fn rules(schema: &Value) -> Vec<String> {
    let rules = schema["x-kubernetes-validations"].as_array().into_iter().flatten();
    rules.map(|rule| text(&rule["message"]).to_owned()).collect()
}

/// Returns the rule messages for a field's own table row. The rules of an object are listed below that object's table
/// instead.
fn own_rules(field: &Value) -> Vec<String> {
    let parts = [Some(field), field.get("items")].into_iter().flatten();
    parts.filter(|part| properties(part).is_none()).flat_map(rules).collect()
}

/// Formats the default of a field. An object's defaults appear in its own table instead.
fn default(field: &Value) -> String {
    let default = field.get("default").filter(|_| inner(field, "").is_none());
    default.map(|default| format!("`{}`", default.to_string().replace('|', "\\|"))).unwrap_or_default()
}

/// Describes the type and limits of a field.
fn kind(schema: &Value, path: &str) -> String {
    let link = |what: &str| {
        let anchor = |path: String| path.to_lowercase().chars().filter(char::is_ascii_alphanumeric).collect::<String>();
        inner(schema, path).map(|(_, path)| format!("[{what}](#{})", anchor(path)))
    };
    if let Some(words) = schema["enum"].as_array() {
        return words.iter().map(|word| format!("`{}`", text(word))).collect::<Vec<_>>().join(", ");
    }
    let (word, limits) = match text(&schema["type"]) {
        "string" if schema["format"] == "date-time" => ("time".to_owned(), None),
        "string" => ("text".to_owned(), limits(schema, "Length", " characters")),
        "boolean" => ("true or false".to_owned(), None),
        "array" => {
            let of = link("list of objects").unwrap_or_else(|| format!("list: {}", kind(&schema["items"], path)));
            (of, limits(schema, "Items", " entries"))
        }
        "object" if schema.get("additionalProperties").is_some() => {
            let of = link("objects by key");
            let of = of.unwrap_or_else(|| format!("by key: {}", kind(&schema["additionalProperties"], path)));
            (of, limits(schema, "Properties", " entries"))
        }
        "object" => (link("object").unwrap_or_else(|| "object".to_owned()), None),
        "" => ("number or text".to_owned(), None),
        number => (number.to_owned(), limits(schema, "imum", "")),
    };
    // A pattern can begin with words that no text matches, as the API server's error message.
    let describe = |pattern: &str| match pattern.split_once("^|") {
        Some((words, _)) => words.to_owned(),
        None => format!("matches `{}`", pattern.replace('|', "\\|")),
    };
    let pattern = schema["pattern"].as_str().map(describe);
    [Some(word), limits, pattern].into_iter().flatten().collect::<Vec<_>>().join(", ")
}

/// Formats a pair of limits, such as `minLength` and `maxLength`.
fn limits(schema: &Value, of: &str, unit: &str) -> Option<String> {
    let limit = |end: &str| schema.get(format!("{end}{of}")).and_then(Value::as_f64);
    match (limit("min"), limit("max")) {
        (Some(least), Some(most)) => Some(format!("{least} to {most}{unit}")),
        (Some(least), None) => Some(format!("at least {least}{unit}")),
        (None, Some(most)) => Some(format!("at most {most}{unit}")),
        (None, None) => None,
    }
}
