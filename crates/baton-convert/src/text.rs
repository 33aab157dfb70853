//! Decoding of an imported file: size limit, character encoding and line endings.

use encoding_rs::UTF_8;

use super::{
    Refused,
    encoding::{guess, unicode_form},
};

/// Maximum file size, in bytes. Real files have about 10 KiB.
pub const FILE_LEN_MAX: usize = 1 << 20;
/// Maximum number of line numbers in a warning.
const LINES_SHOWN: usize = 10;

/// A decoded file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Decoded {
    /// The text, with `\n` line ends and without a byte order mark.
    pub text: String,
    /// Warning that lists the lines whose encoding was guessed. `None` if no line other than a comment needed a guess.
    pub warning: Option<String>,
}

/// Decodes UTF-8 or UTF-16. Lines that are not UTF-8 are read as GBK or Latin-1, whichever fits.
///
/// # Errors
/// [`Refused`] if the file is too large or is not text.
pub fn decode(bytes: &[u8]) -> Result<Decoded, Refused> {
    check_size(bytes.len())?;
    let (encoding, bytes) = unicode_form(bytes);
    let decoded = if encoding == UTF_8 {
        by_line(bytes)
    } else {
        let text = encoding.decode_without_bom_handling_and_without_replacement(bytes);
        let text = text.ok_or_else(|| "the file is not valid UTF-16: save it as UTF-8".to_owned())?;
        by_line(text.as_bytes())
    };
    if decoded.text.contains('\0') {
        return Err("the file has NUL bytes and is not a text file: save it as UTF-8".to_owned().into());
    }
    Ok(decoded)
}

/// Checks the size of already decoded text, converts its line endings to `\n` and removes a byte order mark.
pub(super) fn normalized(text: &str) -> Result<String, Refused> {
    check_size(text.len())?;
    Ok(by_line(text.trim_start_matches('\u{feff}').as_bytes()).text)
}

fn check_size(len: usize) -> Result<(), Refused> {
    if len > FILE_LEN_MAX {
        return Err(format!("the file is larger than the limit of {} MiB", FILE_LEN_MAX >> 20).into());
    }
    Ok(())
}

/// Splits at LF, CR, CRLF and CRCRLF, as MHA does.
fn lines(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    bytes.split(|byte| *byte == b'\n').flat_map(|line| {
        let line = line.strip_suffix(b"\r\r").or_else(|| line.strip_suffix(b"\r")).unwrap_or(line);
        line.split(|byte| *byte == b'\r')
    })
}

/// Decodes each line by itself, because files that were edited on several machines mix encodings.
fn by_line(bytes: &[u8]) -> Decoded {
    let legacy: Vec<_> = lines(bytes).filter(|line| str::from_utf8(line).is_err()).collect();
    let (encoding, name) = guess(&legacy.join(&b'\n'), usize::MAX);
    let (mut text, mut guessed) = (String::with_capacity(bytes.len()), Vec::new());
    for (index, line) in lines(bytes).enumerate() {
        if index > 0 {
            text.push('\n');
        }
        if let Ok(line) = str::from_utf8(line) {
            text.push_str(line);
            continue;
        }
        text.push_str(&encoding.decode_without_bom_handling(line).0);
        if !matches!(line.trim_ascii_start(), [b'#' | b';', ..] | [b'/', b'/', ..]) {
            guessed.push(index + 1);
        }
    }
    let warning = (!guessed.is_empty()).then(|| {
        let shown: Vec<_> = guessed.iter().take(LINES_SHOWN).map(usize::to_string).collect();
        let more = if guessed.len() > LINES_SHOWN { " and more" } else { "" };
        format!(
            "text that is not UTF-8 was read as {name} (line {}{more}); check the commands, queries and passwords on \
             those lines",
            shown.join(", ")
        )
    });
    Decoded { text, warning }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latin_1_that_is_also_valid_gbk_is_read_as_latin_1() {
        let decoded = decode(b"user=dba\npassword=M\xfcller\n").unwrap();
        assert_eq!(decoded.text, "user=dba\npassword=Müller\n");
        assert!(decoded.warning.unwrap().contains("Latin-1 (line 2)"));
    }
}
