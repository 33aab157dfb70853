//! Decodes the body of a response to UTF-8.

use std::borrow::Cow;

use encoding_rs::{CoderResult, Encoding, GBK, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

/// Returns the text, and a warning if its encoding had to be guessed. `None` if the text is longer than `most` bytes.
///
/// Valid UTF-8 wins over `charset`, because web servers add a default charset to responses that are in UTF-8.
pub(super) fn decode<'a>(body: &'a [u8], charset: Option<&str>, most: usize) -> Option<(Cow<'a, str>, Option<String>)> {
    let (marked, body) = match (Encoding::for_bom(body), body) {
        (Some((encoding, length)), _) => (Some(encoding), body.get(length..)?),
        // Without a byte order mark, detect UTF-16 by its zero byte: JSON starts with an ASCII character.
        (None, [0, 1..=0x7f, ..]) => (Some(UTF_16BE), body),
        (None, [1..=0x7f, 0, ..]) => (Some(UTF_16LE), body),
        (None, _) => (None, body),
    };
    let marked = marked.filter(|encoding| *encoding != UTF_8);
    if let (None, Ok(text)) = (marked, std::str::from_utf8(body)) {
        return Some((Cow::Borrowed(text), None));
    }
    let declared = charset.and_then(|label| Encoding::for_label_no_replacement(label.as_bytes()));
    if let Some(encoding) = marked.or(declared.filter(|encoding| *encoding != UTF_8)) {
        return Some((convert(encoding, body, most)?.0.into(), None));
    }
    let (text, encoding) = match convert(GBK, body, most).filter(|(_, malformed)| !malformed) {
        Some((text, _)) => (text, "GBK"),
        None => (convert(WINDOWS_1252, body, most)?.0, "Latin-1"),
    };
    let warning = format!("the response is not UTF-8 and was read as {encoding}; set its charset in Content-Type");
    Some((text.into(), Some(warning)))
}

/// Returns the text and whether the input was malformed, or `None` if the text is longer than `most` bytes.
fn convert(encoding: &'static Encoding, body: &[u8], most: usize) -> Option<(String, bool)> {
    let mut decoder = encoding.new_decoder_without_bom_handling();
    let mut text = String::with_capacity(decoder.max_utf8_buffer_length(body.len())?.min(most));
    let (result, _, malformed) = decoder.decode_to_string(body, &mut text, true);
    (result == CoderResult::InputEmpty).then_some((text, malformed))
}
