//! Free text in hook variables, reduced to characters that no shell reads as syntax.

/// Variables that hold sentences written by users or servers.
pub const SENTENCES: [&str; 4] = ["BATON_REASON", "BATON_MESSAGE", "BATON_LOG", "ORC_FAILURE_DESCRIPTION"];
/// Variables that hold a name chosen freely by a user or a server.
pub const FREE_NAMES: [&str; 2] = ["BATON_REQUESTED_BY", "ORC_SUCCESSOR_ALIAS"];
/// The punctuation that plain text keeps. The dash is last so that `tr` reads no range.
pub const PUNCTUATION: &str = ".,:/@+_-";

/// Replaces everything but letters, digits, [`PUNCTUATION`] and the brackets of IPv6 addresses: with a space in a
/// sentence, and with `_` in other values, which so stay one word.
pub fn plain(value: &str, sentence: bool) -> String {
    let keeps = |c: char| c.is_alphanumeric() || PUNCTUATION.contains(c) || matches!(c, '[' | ']');
    let filler = if sentence { ' ' } else { '_' };
    value.chars().map(|c| if keeps(c) { c } else { filler }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_text_keeps_words_and_addresses() {
        assert_eq!(plain("disk full: 切换 $(id);\n'x'", true), "disk full: 切换   id    x ");
        assert_eq!(plain("ann o'neil", false), "ann_o_neil");
        assert_eq!(plain("[2001:db8::1]:3306,db-2:3306", false), "[2001:db8::1]:3306,db-2:3306");
    }
}
