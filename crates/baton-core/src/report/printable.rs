//! Escapes text for a terminal, so that a value cannot move the cursor, reorder text or start a line of its own.
//!
//! Backslashes are left alone, so escaping twice changes nothing. JSON and YAML output has the exact values.

use std::fmt::Write as _;

/// Whether a terminal interprets the character: control characters, line separators and bidirectional controls.
pub fn is_special(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// `text` as a single line, with escapes such as `\n` and `\u{1b}`.
pub fn line(text: &str) -> String {
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        if is_special(character) {
            escaped.extend(character.escape_default());
        } else {
            escaped.push(character);
        }
    }
    escaped
}

/// Escapes everything but line feeds. Each value in `text` must have gone through [`line()`].
pub fn lines(text: &str) -> String {
    text.split('\n').map(line).collect::<Vec<_>>().join("\n")
}

/// Whether `text` has no special characters but line feeds.
pub fn is_plain(text: &str) -> bool {
    text.chars().all(|character| character == '\n' || !is_special(character))
}

/// Escapes the special characters that JSON allows in strings. The document keeps its value.
pub fn json(document: &str) -> String {
    let mut escaped = String::with_capacity(document.len());
    for character in document.chars() {
        if character >= ' ' && is_special(character) {
            let _infallible = write!(escaped, "\\u{:04x}", u32::from(character));
        } else {
            escaped.push(character);
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn special_characters_are_escaped_and_other_text_is_kept() {
        assert_eq!(line("a\r\n\t\x1b[2J\x07\u{9b}\u{202e}\u{2028}"), r"a\r\n\t\u{1b}[2J\u{7}\u{9b}\u{202e}\u{2028}");
        let ordinary = r#"Zürich 北京 "a\b" 'c' └─"#;
        assert_eq!(line(ordinary), ordinary);
        assert_eq!(lines("a\n\x1b\n"), "a\n\\u{1b}\n");
    }

    #[test]
    fn json_is_plain_and_keeps_its_value() {
        let value = serde_json::json!({ "text": ('\0'..'\u{3000}').collect::<String>() });
        let document = json(&serde_json::to_string_pretty(&value).unwrap());
        assert!(is_plain(&document));
        assert_eq!(serde_json::from_str::<serde_json::Value>(&document).unwrap(), value);
    }
}
