//! Substitutes `$(NAME)` hook variables in strings from the hook's configuration.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

/// The characters that are escaped in a URL component: all but the unreserved ones of RFC 3986.
const ESCAPED_IN_URL: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Context into which a value is inserted. It determines how the value is escaped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Escaping {
    /// Plain text. The value is not escaped.
    Text,
    /// A JSON string.
    Json,
    /// A URL component. The value is percent-encoded.
    Url,
    /// Text, an attribute or a CDATA section in XML or HTML.
    Xml,
}

/// Replaces each `$(NAME)` in `text` with the escaped result of `value`.
///
/// # Errors
/// A message with the name of an unknown variable.
pub(crate) fn fill(text: &str, inside: Escaping, value: impl Fn(&str) -> Option<String>) -> Result<String, String> {
    let mut filled = String::with_capacity(text.len());
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("$(") {
        filled.push_str(before);
        let Some((name, next)) = after.split_once(')') else {
            rest = rest.get(before.len()..).unwrap_or_default();
            break;
        };
        let value = value(name).ok_or_else(|| format!("unknown hook variable {name}; see docs/hook-variables.md"))?;
        filled.push_str(&escape(&value, inside, &filled));
        rest = next;
    }
    filled.push_str(rest);
    Ok(filled)
}

/// Escapes `value` for its place after the text `before`.
fn escape(value: &str, inside: Escaping, before: &str) -> String {
    match inside {
        Escaping::Text => value.to_owned(),
        Escaping::Json => {
            let quoted = serde_json::Value::from(value).to_string();
            quoted.trim_start_matches('"').get(..quoted.len().saturating_sub(2)).unwrap_or_default().to_owned()
        }
        Escaping::Url => utf8_percent_encode(value, ESCAPED_IN_URL).to_string(),
        Escaping::Xml => xml(value, before.rfind("<![CDATA[") > before.rfind("]]>")),
    }
}

fn xml(value: &str, in_cdata: bool) -> String {
    let escape = |c: char| match c {
        // XML has no way to write these characters.
        '\0'..='\x08' | '\x0b' | '\x0c' | '\x0e'..='\x1f' | '\u{fffe}' | '\u{ffff}' => '\u{fffd}'.to_string(),
        // A new section starts, so that no `]]` can precede it.
        '>' if in_cdata => "]]><![CDATA[>".to_owned(),
        _ if in_cdata => c.to_string(),
        '<' => "&lt;".to_owned(),
        '>' => "&gt;".to_owned(),
        '&' => "&amp;".to_owned(),
        '"' => "&quot;".to_owned(),
        '\'' => "&#39;".to_owned(),
        _ => c.to_string(),
    };
    value.chars().map(escape).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filled(text: &str, inside: Escaping) -> Result<String, String> {
        let value = |name: &str| match name {
            "REASON" => Some("say \"hi\" & $(PASSWORD)\n".to_owned()),
            "QUOTE" => Some("\"".to_owned()),
            _ => None,
        };
        fill(text, inside, value)
    }

    #[test]
    fn values_are_escaped_for_their_context() {
        assert_eq!(filled("a $(REASON)b", Escaping::Text).unwrap(), "a say \"hi\" & $(PASSWORD)\nb");
        let json = filled(r#"{"why": "$(REASON)", "q": "$(QUOTE)"}"#, Escaping::Json).unwrap();
        let read: serde_json::Value = serde_json::from_str(&json).unwrap();
        assert_eq!(read["why"], "say \"hi\" & $(PASSWORD)\n");
        assert_eq!(read["q"], "\"");
        assert_eq!(filled("/?q=$(REASON)", Escaping::Url).unwrap(), "/?q=say%20%22hi%22%20%26%20%24%28PASSWORD%29%0A");
    }

    #[test]
    fn non_variables_are_kept_and_unknown_variables_are_errors() {
        assert_eq!(filled("costs 5$ $(REASON", Escaping::Text).unwrap(), "costs 5$ $(REASON");
        assert_eq!(
            filled("$(UNKNOWN)", Escaping::Text).unwrap_err(),
            "unknown hook variable UNKNOWN; see docs/hook-variables.md"
        );
    }
}
