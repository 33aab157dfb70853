//! Compiles the regular expressions that users write for server addresses, within a memory limit.
//!
//! An address consists of a few dozen lower-case ASCII characters. A pattern is therefore reduced to that alphabet
//! before it is compiled. It matches the same addresses, but `\w` costs three ranges instead of all letters of Unicode.

use regex::{Regex, RegexBuilder};
use regex_syntax::{
    ParserBuilder,
    hir::{Class, ClassUnicode, ClassUnicodeRange, Hir, HirKind},
};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::Error};

/// Every character that [`crate::model::id::ServerAddr`] can print.
const ALPHABET: &str = "-.0123456789:[]_abcdefghijklmnopqrstuvwxyz";
/// A character class that matches nothing.
const NEVER: &str = "[a&&b]";
/// Maximum total size of the regular expressions in one spec field, in characters with counted repetitions written out:
/// `\d{3}` has size 3. The longest list that the schema allows, 64 patterns of 256 characters, has this size.
const SIZE_MAX: usize = 16_384;
/// Maximum total length of the regular expressions in one spec field that need Unicode tables, in bytes. Folding the
/// case of one class such as `\p{Any}` takes milliseconds.
const UNICODE_LEN_MAX: usize = 512;
/// Maximum size of the lazy DFA cache of one pattern, in bytes. A pattern that needs more is matched by a slower
/// engine.
const CACHE_MAX: usize = 16 * 1024;

/// The reason why a pattern is refused. The messages continue a sentence that starts with the pattern.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    /// The pattern cannot be parsed.
    #[error("is not a valid regular expression")]
    Syntax,
    /// The patterns of one spec field together exceed the size limit.
    #[error(
        "exceeds the limit of {SIZE_MAX} characters for all patterns of the field, with counted repetitions written \
         out; use * or + instead of large counts"
    )]
    TooLarge,
    /// The patterns with Unicode classes are too long together.
    #[error(
        "exceeds the limit of {UNICODE_LEN_MAX} bytes for all patterns of the field that use Unicode classes; \
         addresses are ASCII, so use classes such as [a-z] or \\w"
    )]
    TooMuchUnicode,
}

/// A compiled pattern. Two patterns are equal if they were reduced to the same expression.
#[derive(Debug, Clone)]
pub struct Pattern(Regex);

impl Pattern {
    /// Returns whether the pattern matches a part of `text`.
    pub fn is_match(&self, text: &str) -> bool {
        self.0.is_match(text)
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.0.as_str() == other.0.as_str()
    }
}

impl Eq for Pattern {}

impl Serialize for Pattern {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.0.as_str())
    }
}

impl<'de> Deserialize<'de> for Pattern {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        Compiler::default().compile(&text).map_err(|error| D::Error::custom(format_args!("{text:?} {error}")))
    }
}

/// Compiles the regular expressions of one spec field, which share the size limits.
#[derive(Debug, Default)]
pub struct Compiler {
    size: usize,
    unicode_len: usize,
}

impl Compiler {
    /// Compiles a case-insensitive pattern for a host or `host:port` as `ServerAddr` prints it.
    pub fn compile(&mut self, pattern: &str) -> Result<Pattern, PatternError> {
        let (reduced, size) = reduce(&self.parse(pattern)?);
        self.size = self.size.saturating_add(size);
        if self.size > SIZE_MAX {
            return Err(PatternError::TooLarge);
        }
        // The reduced pattern can have a group where the original has none.
        let built = RegexBuilder::new(&reduced).dfa_size_limit(CACHE_MAX).nest_limit(512).build();
        built.map(Pattern).map_err(|error| match error {
            regex::Error::CompiledTooBig(_) => PatternError::TooLarge,
            _ => PatternError::Syntax,
        })
    }

    fn parse(&mut self, pattern: &str) -> Result<Hir, PatternError> {
        let parse = |unicode| {
            ParserBuilder::new().case_insensitive(true).unicode(unicode).utf8(false).build().parse(pattern).ok()
        };
        if !has_unicode_flag(pattern)
            && let Some(parsed) = parse(false)
        {
            return Ok(parsed);
        }
        self.unicode_len = self.unicode_len.saturating_add(pattern.len());
        if self.unicode_len > UNICODE_LEN_MAX {
            return Err(PatternError::TooMuchUnicode);
        }
        parse(true).ok_or(PatternError::Syntax)
    }
}

/// Whether the pattern may contain a group such as `(?u)` or `(?iu:`, which turns Unicode classes on.
fn has_unicode_flag(pattern: &str) -> bool {
    pattern.split('?').skip(1).any(|rest| {
        let flags = rest.split_once([':', ')']).map_or("", |(flags, _)| flags);
        let enabled = flags.split_once('-').map_or(flags, |(enabled, _)| enabled);
        enabled.contains('u') && enabled.chars().all(|flag| "imsRUux".contains(flag))
    })
}

/// Returns an equivalent pattern over [`ALPHABET`] without capture groups, and its size. The parser limits the depth.
fn reduce(hir: &Hir) -> (String, usize) {
    let all = |parts: &[Hir]| {
        let (texts, sizes): (Vec<_>, Vec<_>) = parts.iter().map(reduce).unzip();
        (texts, sizes.into_iter().fold(0, usize::saturating_add))
    };
    match hir.kind() {
        HirKind::Empty | HirKind::Look(_) => (hir.to_string(), 1),
        HirKind::Literal(literal) => {
            let possible = literal.0.iter().all(|byte| ALPHABET.as_bytes().contains(byte));
            let text = if possible { regex::escape(&String::from_utf8_lossy(&literal.0)) } else { NEVER.to_owned() };
            (text, literal.0.len())
        }
        HirKind::Class(class) => {
            let kept = ALPHABET.chars().filter(|c| contains(class, *c)).map(|c| ClassUnicodeRange::new(c, c));
            (Hir::class(Class::Unicode(ClassUnicode::new(kept))).to_string(), 1)
        }
        HirKind::Repetition(repetition) => {
            let (text, size) = reduce(&repetition.sub);
            let copies = usize::try_from(repetition.max.unwrap_or(repetition.min).max(1)).unwrap_or(usize::MAX);
            let max = repetition.max.map(|max| max.to_string()).unwrap_or_default();
            (format!("(?:{text}){{{},{max}}}", repetition.min), size.saturating_mul(copies))
        }
        HirKind::Capture(capture) => reduce(&capture.sub),
        HirKind::Concat(parts) => {
            let (texts, size) = all(parts);
            (texts.concat(), size)
        }
        HirKind::Alternation(parts) => {
            let (texts, size) = all(parts);
            (format!("(?:{})", texts.join("|")), size)
        }
    }
}

fn contains(class: &Class, c: char) -> bool {
    match class {
        Class::Unicode(class) => class.iter().any(|range| (range.start()..=range.end()).contains(&c)),
        Class::Bytes(class) => {
            class.iter().any(|range| (char::from(range.start())..=char::from(range.end())).contains(&c))
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::model::id::ServerAddr;

    const ADDRESSES: [&str; 8] = [
        "db-1.prod.example.com:3306",
        "DB_22.Backup.example.com:3307",
        "10.9.0.1:3306",
        "[2001:db8::1]:3306",
        "aaaaaaaaaaaaaaaaaaaa0:1",
        "a:1",
        "ab.k:22",
        "us:1",
    ];

    /// Asserts that the reduced pattern, also after it was recorded and read again, matches what the original matches.
    fn assert_equivalent(pattern: &str) {
        let original = RegexBuilder::new(pattern).case_insensitive(true).size_limit(1 << 26).build().unwrap();
        let reduced = Compiler::default().compile(pattern).unwrap();
        let restored = Compiler::default().compile(reduced.0.as_str()).unwrap();
        for address in ADDRESSES.map(|text| text.parse::<ServerAddr>().unwrap().to_string()) {
            let expected = original.is_match(&address);
            assert_eq!(reduced.is_match(&address), expected, "{pattern} as {reduced:?} on {address}");
            assert_eq!(restored.is_match(&address), expected, "{pattern} as {restored:?} on {address}");
        }
    }

    #[test]
    fn common_patterns_match_the_same_addresses_after_reduction() {
        for pattern in [
            "",
            r"^10\.9\.",
            r"^10.9.\d{1,3}.\d{1,3}:3306$",
            r"BACKUP|analytics",
            r"(?-i)Backup",
            r"^db[-_]\d+\.(prod|stage)\.[\w.-]+:\d+$",
            r"^(?P<host>[^:]+):3307$",
            r"^[a-z0-9-]{1,63}(\.[a-z0-9-]{1,63}){0,10}:",
            r"^.{0,255}$",
            r"^\[[[:xdigit:]:]+\]",
            r"\bprod\b|\Bk",
            r"\w{20}0",
            r"^[^\W\d]\S*?1$",
            r"^\p{L}+:",
            r"(?u)^\w:",
            r"münchen|[äa]b",
            r"(?x) ^ db - 1  # the first",
            r"^(a+)?:",
            r"a?us",
        ] {
            assert_equivalent(pattern);
        }
    }

    #[test]
    fn patterns_are_compared_by_their_expression() {
        let compile = |pattern| Compiler::default().compile(pattern).unwrap();
        assert_eq!(compile("^DB-1"), compile("^db-1"));
        assert_ne!(compile("^db-1"), compile("^db-2"));
    }

    #[test]
    fn the_longest_lists_that_the_schema_allows_are_accepted() {
        for pattern in ["a".repeat(256), r"\w{20}0".to_owned(), r"\w".repeat(128)] {
            let mut compiler = Compiler::default();
            assert!((0..64).all(|_| compiler.compile(&pattern).is_ok()), "{pattern}");
        }
    }

    #[test]
    fn patterns_past_a_limit_are_refused_with_the_limit() {
        let refusal = |pattern: &str| {
            let mut compiler = Compiler::default();
            (0..64).find_map(|_| compiler.compile(pattern).err()).unwrap()
        };
        for pattern in [r"\w{257}", r"((a{1000}){1000}){1000}", r"(a{4294967295}){4294967295}b", r"(a|b{99999})*"] {
            assert_eq!(refusal(pattern), PatternError::TooLarge, "{pattern}");
        }
        assert_eq!(refusal(r"\p{Greek}{20}0"), PatternError::TooMuchUnicode);
        assert_eq!(refusal(r"(?u)\d{20}0"), PatternError::TooMuchUnicode);
        assert_eq!(refusal("("), PatternError::Syntax);
        assert!(PatternError::TooLarge.to_string().contains("limit of 16384 characters"));
    }

    fn patterns() -> impl Strategy<Value = String> {
        let atoms = vec!["a", "B", "1", ":", ".", r"\.", r"\d", r"\D", "[^a]", "[A-C-]", "^", "$", r"\b", "(?-i:A)"];
        prop::sample::select(atoms).prop_map(str::to_owned).prop_recursive(3, 12, 3, |inner| {
            let counts = prop::sample::select(vec!["?", "*", "+", "+?", "{2}", "{0,2}", "{0}"]);
            prop_oneof![
                prop::collection::vec(inner.clone(), 2..4).prop_map(|parts| parts.concat()),
                prop::collection::vec(inner.clone(), 2..4).prop_map(|parts| format!("({})", parts.join("|"))),
                (inner, counts).prop_map(|(part, count)| format!("({part}){count}")),
            ]
        })
    }

    proptest! {
        #[test]
        fn reduction_keeps_the_meaning_of_any_pattern(pattern in patterns()) {
            assert_equivalent(&pattern);
        }
    }
}
