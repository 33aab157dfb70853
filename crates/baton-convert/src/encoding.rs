//! Turns bytes into text, for imported files and for the responses of fleet inventories.

use std::borrow::Cow;

use encoding_rs::{CoderResult, Encoding, GBK, UTF_8, UTF_16BE, UTF_16LE, WINDOWS_1252};

/// Decoded text.
#[derive(Debug)]
pub struct Text<'a> {
    /// The text, without a byte order mark.
    pub text: Cow<'a, str>,
    /// Name of the encoding if it was guessed. The caller must warn the user, because a guess can be wrong.
    pub guessed: Option<&'static str>,
}

/// Decodes UTF-8, UTF-16, the declared `charset`, GBK or Latin-1. Returns `None` if converted text would be longer than
/// `len_max` bytes.
///
/// Valid UTF-8 wins over `charset`, because web servers add a default charset to responses that are in UTF-8.
pub fn decode<'a>(bytes: &'a [u8], charset: Option<&str>, len_max: usize) -> Option<Text<'a>> {
    let (form, bytes) = unicode_form(bytes);
    let declared = charset.and_then(|label| Encoding::for_label_no_replacement(label.as_bytes()));
    let (encoding, guessed) = if form != UTF_8 {
        (form, None)
    } else if let Ok(text) = str::from_utf8(bytes) {
        return Some(Text { text: text.into(), guessed: None });
    } else if let Some(declared) = declared.filter(|encoding| *encoding != UTF_8) {
        (declared, None)
    } else {
        let (encoding, name) = guess(bytes, len_max);
        (encoding, Some(name))
    };
    Some(Text { text: convert(encoding, bytes, len_max)?.0.into(), guessed })
}

/// Returns UTF-16 if the bytes start like it, and UTF-8 otherwise. Also returns the bytes after a byte order mark.
pub(crate) fn unicode_form(bytes: &[u8]) -> (&'static Encoding, &[u8]) {
    // No library detects UTF-16 without a byte order mark. JSON and INI start with ASCII, which has a zero byte there.
    let (encoding, mark) = Encoding::for_bom(bytes).unwrap_or(match bytes {
        [0, 1..=u8::MAX, ..] => (UTF_16BE, 0),
        [1..=u8::MAX, 0, ..] => (UTF_16LE, 0),
        _ => (UTF_8, 0),
    });
    (encoding, bytes.get(mark..).unwrap_or_default())
}

/// Chooses between GBK and Latin-1 for bytes that are not UTF-8. Returns the encoding and its name.
pub(crate) fn guess(bytes: &[u8], len_max: usize) -> (&'static Encoding, &'static str) {
    // In GBK most bytes that are not ASCII come in pairs, and in Latin-1 most stand alone. A statistical detector such as
    // chardetng needs more text, and takes short words like `主库` for Latin-1.
    let runs = || bytes.split(u8::is_ascii).map(<[u8]>::len);
    let is_paired = runs().filter(|len| *len > 1).sum::<usize>() > 2 * runs().filter(|len| *len == 1).count();
    if is_paired && convert(GBK, bytes, len_max).is_some_and(|(_, malformed)| !malformed) {
        (GBK, "GBK")
    } else {
        (WINDOWS_1252, "Latin-1")
    }
}

/// Returns the text and whether the input was malformed, or `None` if the text is longer than `len_max` bytes.
fn convert(encoding: &'static Encoding, bytes: &[u8], len_max: usize) -> Option<(String, bool)> {
    let mut decoder = encoding.new_decoder_without_bom_handling();
    let mut text = String::with_capacity(decoder.max_utf8_buffer_length(bytes.len())?.min(len_max));
    let (result, _, malformed) = decoder.decode_to_string(bytes, &mut text, true);
    (result == CoderResult::InputEmpty).then_some((text, malformed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn short_words_in_gbk_and_latin_1_are_told_apart() {
        for (encoding, words) in [(GBK, "密码 主库 从库 北 机房A"), (WINDOWS_1252, "Müller Zürich café São pässwörd")]
        {
            for line in words.split(' ').map(|word| format!("password={word}")) {
                assert_eq!(decode(&encoding.encode(&line).0, None, 100).unwrap().text, line);
            }
        }
    }
}
