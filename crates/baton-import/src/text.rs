//! Searches and edits the statements that `SHOW CREATE` and `SHOW GRANTS` return.

use std::ops::Range;

use baton_script::find_unquoted;

/// Splits `text` around the first unquoted `separator`.
pub(crate) fn split_unquoted<'a>(text: &'a str, separator: &str) -> Option<(&'a str, &'a str)> {
    let at = find_unquoted(text.as_bytes(), separator)?;
    Some((text.get(..at)?, text.get(at + separator.len()..)?))
}

/// Splits a list at its unquoted commas.
pub(crate) fn split_list(mut text: &str) -> Vec<&str> {
    let mut items = Vec::new();
    while let Some((item, rest)) = split_unquoted(text, ",") {
        items.push(item.trim());
        text = rest;
    }
    items.push(text.trim());
    items
}

/// Removes the backticks around an identifier.
pub(crate) fn unquote(name: &str) -> String {
    let inner = name.strip_prefix('`').and_then(|rest| rest.strip_suffix('`'));
    inner.map_or_else(|| name.to_owned(), |inner| inner.replace("``", "`"))
}

/// Returns `text` with `range` replaced.
pub(crate) fn replace(text: &[u8], range: Range<usize>, with: &str) -> Vec<u8> {
    [&text[..range.start], with.as_bytes(), &text[range.end..]].concat()
}

/// Joins the first ten names, and gives the number of the others.
pub(crate) fn list<T: ToString>(names: impl IntoIterator<Item = T>) -> String {
    let mut names = names.into_iter();
    let shown = Vec::from_iter(names.by_ref().take(10).map(|name| name.to_string())).join(", ");
    match names.count() {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keywords_inside_quotes_are_not_found() {
        assert_eq!(split_unquoted(r"`a ON \` 'b\' ON ''' ON c", " ON "), Some((r"`a ON \` 'b\' ON '''", "c")));
        assert_eq!(split_list("`a,``b`@`%`,`c`@`%`"), ["`a,``b`@`%`", "`c`@`%`"]);
        assert_eq!(unquote("`a``b`"), "a`b");
    }

    #[test]
    fn long_list_gives_the_number_of_omitted_names() {
        assert_eq!(list(1..=12), "1, 2, 3, 4, 5, 6, 7, 8, 9, 10 and 2 more");
    }
}
