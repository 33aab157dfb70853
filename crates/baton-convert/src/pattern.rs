//! The regular expressions in an orchestrator file.
//!
//! As in Go, `\w` and `\d` are ASCII, which also keeps compiled patterns small. Patterns for hosts ignore case, because
//! Baton keeps host names in lower case.

use regex::bytes::{Regex, RegexBuilder, RegexSet, RegexSetBuilder};
use regex_syntax::ParserBuilder;

/// Maximum length of a pattern, in bytes.
pub(super) const PATTERN_LEN_MAX: usize = 16_384;
/// Maximum size of a compiled pattern and of a compiled list of patterns, in bytes.
const SIZE_MAX: usize = 1 << 20;
const SET_SIZE_MAX: usize = 32 << 20;

/// Compiles one pattern.
pub(super) fn compile(pattern: &str, ignore_case: bool) -> Result<Regex, regex::Error> {
    let build = |unicode| {
        RegexBuilder::new(pattern).case_insensitive(ignore_case).unicode(unicode).size_limit(SIZE_MAX).build()
    };
    build(false).or_else(|_| build(true))
}

/// Checks the syntax of a pattern.
pub(super) fn is_valid(pattern: &str) -> bool {
    [false, true]
        .into_iter()
        .any(|unicode| ParserBuilder::new().unicode(unicode).utf8(false).build().parse(pattern).is_ok())
}

/// Compiles a list of patterns so that one pass over a name tries them all.
pub(super) fn compile_all(patterns: &[&str], ignore_case: bool) -> Result<RegexSet, String> {
    let build = |unicode| {
        let mut builder = RegexSetBuilder::new(patterns);
        builder
            .case_insensitive(ignore_case)
            .unicode(unicode)
            .size_limit(SET_SIZE_MAX)
            .dfa_size_limit(SET_SIZE_MAX)
            .build()
    };
    build(false).or_else(|_| build(true)).map_err(|_| {
        format!("the regular expressions of one setting exceed the limit of {} MiB when compiled", SET_SIZE_MAX >> 20)
    })
}

/// Returns the text that the pattern's first capture group matches, unless it is empty.
pub(super) fn captured(pattern: &Regex, text: &str) -> Option<String> {
    let group = pattern.captures(text.as_bytes())?.get(1)?;
    Some(String::from_utf8_lossy(group.as_bytes()).into_owned()).filter(|value| !value.is_empty())
}

/// Checks whether a regular expression matches anywhere in `text`. An invalid expression never matches.
pub fn found(pattern: &str, text: &str) -> bool {
    compile(pattern, false).is_ok_and(|pattern| pattern.is_match(text.as_bytes()))
}
