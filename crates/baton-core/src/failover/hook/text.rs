//! Free text in hook variables, reduced to characters that no shell reads as syntax.

/// Hook variables that hold sentences written by users or servers.
pub const SENTENCES: [&str; 4] = ["BATON_REASON", "BATON_MESSAGE", "BATON_LOG", "ORC_FAILURE_DESCRIPTION"];
/// Hook variables that hold a name chosen freely by a user or a server.
pub const FREE_NAMES: [&str; 2] = ["BATON_REQUESTED_BY", "ORC_SUCCESSOR_ALIAS"];
/// The punctuation that [`plain`] keeps in hook variables. The dash is last so that `tr` does not read it as a range.
pub const PUNCTUATION: &str = ".,:/@+_-";

/// Sanitizes the value of a hook variable. Keeps letters, digits, [`PUNCTUATION`] and the brackets of IPv6 addresses.
/// Any other character becomes a space if `sentence` is true, and otherwise `_`, so that the value stays one word.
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
