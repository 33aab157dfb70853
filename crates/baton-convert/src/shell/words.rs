//! Splits a shell command into words, far enough to find its comment, its arguments and the files that it writes.

/// One word or operator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Word {
    /// A word without its quotes. Variables are not expanded.
    Text(String),
    /// One character of an unquoted operator: `>`, `<`, `|`, `&`, `;`, a parenthesis, a backtick or a newline.
    Operator(char),
}

/// The result of splitting a command.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Split {
    /// Words and operators in order, without comments.
    pub words: Vec<Word>,
    /// Byte offset of the first comment.
    pub comment: Option<usize>,
    /// Whether the command ends inside quotes or after a backslash.
    pub unfinished: bool,
}

/// Splits `command` as a POSIX shell does.
pub fn split(command: &str) -> Split {
    let mut split = Split::default();
    let (mut word, mut quote) = (None::<String>, None);
    let mut rest = command.char_indices().peekable();
    while let Some((at, next)) = rest.next() {
        match (quote, next) {
            (Some(open), _) if open == next => quote = None,
            (None | Some('"'), '\\') => match rest.next() {
                None => split.unfinished = true,
                Some((_, '\n')) => {}
                Some((_, escaped)) => {
                    let literal = quote.is_some() && !matches!(escaped, '"' | '\\' | '$' | '`');
                    word.get_or_insert_default().extend(literal.then_some('\\').into_iter().chain([escaped]));
                }
            },
            (None, '\'' | '"') => {
                quote = Some(next);
                word.get_or_insert_default();
            }
            (None, '#') if word.is_none() => {
                split.comment.get_or_insert(at);
                while rest.next_if(|(_, next)| *next != '\n').is_some() {}
            }
            (None, ' ' | '\t') => split.words.extend(word.take().map(Word::Text)),
            (None, '>' | '<' | '|' | '&' | ';' | '(' | ')' | '`' | '\n') => {
                split.words.extend(word.take().map(Word::Text).into_iter().chain([Word::Operator(next)]));
            }
            _ => word.get_or_insert_default().push(next),
        }
    }
    split.words.extend(word.map(Word::Text));
    split.unfinished |= quote.is_some();
    split
}

/// Returns `text` as one shell word, in quotes if it needs them.
pub fn quote(text: &str) -> String {
    let plain = !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || ".,:/@+_-".contains(c));
    if plain { text.to_owned() } else { format!("'{}'", text.replace('\'', r"'\''")) }
}
