//! The regular expressions in an orchestrator file.
//!
//! As in Go, `\w` and `\d` are ASCII, which also keeps compiled patterns small. Patterns for hosts ignore case, because
//! Baton keeps host names in lower case.

use regex::bytes::{Regex, RegexBuilder, RegexSet, RegexSetBuilder};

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

/// Converts an optionally anchored regular expression to a glob that matches the same host names. Returns `None` if `*`
/// and `?` cannot express it.
pub fn glob(pattern: &str) -> Option<String> {
    let (rest, begins) = pattern.strip_prefix('^').map_or((pattern, false), |rest| (rest, true));
    let (mut rest, ends) = rest.strip_suffix('$').map_or((rest, false), |rest| (rest, true));
    let mut glob = if begins { String::new() } else { "*".to_owned() };
    while let Some(first) = rest.chars().next() {
        let (sign, after) = match rest.strip_prefix(r"\.").or_else(|| rest.strip_prefix("[.]")) {
            Some(after) => ('.', after),
            None => (if first == '.' { '?' } else { first }, rest.get(first.len_utf8()..)?),
        };
        let any = after.strip_prefix('*').filter(|_| sign == '?');
        let repeated = any.is_none() && after.starts_with(['*', '+', '?', '{']);
        if repeated || !(sign.is_ascii_alphanumeric() || matches!(sign, '.' | '-' | '_' | '?')) {
            return None;
        }
        glob.push(if any.is_some() { '*' } else { sign });
        rest = any.unwrap_or(after);
    }
    if !ends {
        glob.push('*');
    }
    while glob.contains("**") {
        glob = glob.replace("**", "*");
    }
    Some(glob).filter(|glob| !glob.is_empty())
}

/// Checks whether a regular expression matches anywhere in `text`. An invalid expression never matches.
pub fn found(pattern: &str, text: &str) -> bool {
    compile(pattern, false).is_ok_and(|pattern| pattern.is_match(text.as_bytes()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn simple_patterns_are_globs() {
        for (pattern, wanted) in [
            ("^dev-", Some("dev-*")),
            ("backup", Some("*backup*")),
            (r"\.test\.example$", Some("*.test.example")),
            ("^db1[.].*[.]example$", Some("db1.*.example")),
            ("^db.$", Some("db?")),
            ("", Some("*")),
            ("^$", None),
            ("^(a|b)", None),
            ("a+", None),
            ("db[0-9]", None),
            ("a|b", None),
        ] {
            assert_eq!(glob(pattern).as_deref(), wanted, "{pattern}");
        }
    }

    proptest! {
        #[test]
        fn a_glob_matches_what_its_pattern_matches(
            pattern in r"\^?([ab]|\\[.]|[.]|[.][*]|\[[.]\]){0,5}\$?", host in r"[ab.]{0,6}",
        ) {
            if let Some(glob) = glob(&pattern) {
                let whole = regex::escape(&glob).replace(r"\*", ".*").replace(r"\?", ".");
                prop_assert_eq!(found(&format!("^{whole}$"), &host), found(&pattern, &host), "{} {}", pattern, glob);
            }
        }
    }
}
