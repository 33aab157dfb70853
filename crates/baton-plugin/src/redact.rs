//! Redacts secrets from a support bundle.
//!
//! The plugin never reads Secret objects. This module covers the credentials that users put in hook definitions or that
//! servers quote in error messages.

use regex::{Captures, Regex};
use serde_json::{Value, json};

/// Replacement for a redacted value.
const REDACTED: &str = "REDACTED";
/// Annotation in which `kubectl apply` stores a copy of the whole object, including any secrets in it.
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// Redacts passwords, tokens and keys in free text by pattern matching.
#[derive(Debug)]
pub(super) struct Redactor {
    rules: Vec<(Regex, &'static str)>,
    named: Regex,
}

impl Redactor {
    pub(super) fn new() -> Result<Self, regex::Error> {
        let rules = [
            (r"(?s)-----BEGIN [A-Z ]*PRIVATE KEY-----.*?(-----END [A-Z ]*PRIVATE KEY-----|\z)", REDACTED),
            // The MySQL driver and other clients quote a password with either single or double quotes.
            (
                r#"(?i)(identified\s+(?:with\s+\S+\s+)?(?:by|as)\s+(?:password\s+)?)('(?:[^'\\]|\\.|'')*'|"(?:[^"\\]|\\.)*")"#,
                "${1}REDACTED",
            ),
            (r"(://)[^/\s@]+@", "${1}REDACTED@"),
            (r"(?i)\b(bearer|basic)\s+[A-Za-z0-9+/=._~-]{6,}", "${1} REDACTED"),
            (r"\beyJ[A-Za-z0-9_-]{8,}\.[A-Za-z0-9_-]+\.[A-Za-z0-9_-]*", REDACTED),
            (r"\bAKIA[0-9A-Z]{16}\b", REDACTED),
        ];
        let rules = rules.into_iter().map(|(rule, put)| Ok((Regex::new(rule)?, put))).collect::<Result<_, _>>()?;
        let named = r#"(?ix) ( (?: (?:keepOld)? password | passwd | pwd | secret | token | api[_-]?key | access[_-]?key ) \\? ["']? \s* [:=] \s* )
            ( \\? " (?: [^"\\] | \\[^"] )* \\? " | ' (?: [^'\\] | '' | \\. )* ' | [^\s,;&"'})]+ )"#;
        Ok(Self { rules, named: Regex::new(named)? })
    }

    /// Returns `text` with all recognized secrets redacted.
    pub(super) fn text(&self, text: &str) -> String {
        let named = |found: &Captures<'_>| {
            let part = |index| found.get(index).map_or("", |part| part.as_str());
            // Keep the "(using password: YES)" of an access-denied error. Keep JSON literals too, so that the JSON
            // stays valid. The field `keepOldPassword` holds a duration.
            if matches!(part(2), "YES" | "NO" | "true" | "false" | "null" | "REDACTED")
                || part(1).starts_with("keepOld")
            {
                part(0).to_owned()
            } else {
                format!("{}{REDACTED}", part(1))
            }
        };
        let text =
            self.rules.iter().fold(text.to_owned(), |text, (rule, put)| rule.replace_all(&text, *put).into_owned());
        self.named.replace_all(&text, named).into_owned()
    }
}

/// Redacts the fields of a resource that often hold secrets: headers, bodies, statements, commands, arguments,
/// environment values and URL paths. Also removes kubectl's last-applied annotation.
pub(super) fn resource(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(resource),
        Value::Object(fields) => {
            fields.remove(LAST_APPLIED);
            for (name, value) in fields.iter_mut() {
                match (name.as_str(), value) {
                    ("headers", Value::Object(headers)) => {
                        headers.values_mut().for_each(|value| *value = json!(REDACTED))
                    }
                    ("command" | "args", Value::Array(words)) => {
                        words.iter_mut().for_each(|word| *word = json!(REDACTED))
                    }
                    ("env", Value::Array(variables)) => variables.iter_mut().for_each(variable),
                    ("body" | "statement", value) => *value = json!(REDACTED),
                    // The path of a webhook URL often serves as its credential.
                    ("url", Value::String(url)) => *url = host(url),
                    (_, value) => resource(value),
                }
            }
        }
        _ => {}
    }
}

/// Redacts everything after the host and port of a URL.
fn host(url: &str) -> String {
    let (scheme, rest) = url.split_once("://").unwrap_or_default();
    match rest.split_once(['/', '?', '#']) {
        Some((host, path)) if !path.is_empty() => format!("{scheme}://{host}/{REDACTED}"),
        _ => url.to_owned(),
    }
}

fn variable(variable: &mut Value) {
    if let Some(value) = variable.get_mut("value") {
        *value = json!(REDACTED);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passwords_tokens_and_keys_are_redacted_from_text() {
        let redactor = Redactor::new().unwrap();
        for text in [
            "CREATE USER 'a'@'%' IDENTIFIED BY 'hunter2'",
            "ALTER USER a IDENTIFIED WITH mysql_native_password AS \"hunter2\"",
            "CHANGE REPLICATION SOURCE TO SOURCE_PASSWORD = 'it''s hunter2'",
            "CHANGE MASTER TO MASTER_PASSWORD='hunter2', MASTER_PORT=3306",
            "password: hunter2",
            r#"{"password":"hunter2 and more","x":1}"#,
            r#"{"message":"body {\"token\": \"hunter2\"}"}"#,
            "https://ada:hunter2@example.org/hook?x=1",
            "https://example.org/hook?token=hunter2&x=1",
            "Authorization: Bearer hunter2hunter2",
            "curl -H 'X-Api-Key: hunter2'",
            "run --password=hunter2 --verbose",
            "eyJhbGciOiJIUzI1NiJ9.hunter2.hunter2",
            "-----BEGIN RSA PRIVATE KEY-----\nhunter2\n-----END RSA PRIVATE KEY-----",
            "-----BEGIN PRIVATE KEY-----\nhunter2 cut off",
        ] {
            let left = redactor.text(text);
            assert!(left.contains(REDACTED) && !left.contains("hunter2"), "{left}");
        }
    }

    #[test]
    fn text_without_secrets_is_unchanged() {
        let redactor = Redactor::new().unwrap();
        for text in [
            "Access denied for user 'baton'@'10.0.0.1' (using password: YES)",
            "secretName: shop-credentials",
            "0f1e2d3c-0000-0000-0000-000000000001:1-5",
            "db-1:3306 accepted writes after 1.24 s",
            "see https://example.org/a@b",
        ] {
            assert_eq!(redactor.text(text), text);
        }
    }

    #[test]
    fn hook_payloads_and_last_applied_annotation_are_redacted() {
        let mut hook = json!({
            "metadata": { "annotations": { LAST_APPLIED: "{\"spec\":\"hunter2\"}", "kept": "yes" } },
            "spec": { "hooks": [
                { "name": "a", "http": { "url": "https://x/hunter2", "headers": { "X-Key": "hunter2" },
                    "body": "hunter2" } },
                { "name": "b", "job": { "image": "i", "args": ["--key", "hunter2"], "env": [{ "name": "K", "value": "hunter2" },
                    { "name": "S", "valueFrom": { "secretKeyRef": { "name": "s", "key": "k" } } }] } },
            ] },
        });
        resource(&mut hook);
        let text = hook.to_string();
        assert!(!text.contains("hunter2") && text.contains("secretKeyRef") && text.contains("kept"), "{text}");
        assert!(text.contains("https://x/REDACTED"), "{text}");
    }
}
