//! Seeded property tests of the MHA parser and the shell parsers.

use std::process::Command;

use baton::{
    api::mysql_cluster::PromotionRule,
    import::{
        Options, mha,
        shell::{
            with_variables,
            words::{Word, quote, split},
        },
        text::decode,
    },
};
use proptest::{collection::vec, prelude::*, sample::select, test_runner::RngSeed};

use crate::import::{
    samples::{from_mha, secret_key, spec},
    with_hooks,
};

const MHA_PIECES: &[&str] = &[
    "[server1]\nhostname=a\n",
    "[server default]",
    "[",
    "]",
    "\n",
    "\r",
    "=",
    " ",
    ";",
    "#",
    "'",
    "\"",
    "\\",
    "1",
    "é",
    "\u{feff}",
    "no_master",
    "port=",
    "password=",
    "\nshutdown_script=",
    "$(",
    ">",
];
const SHELL_PIECES: &[&str] =
    &["'", "\"", "\\", "$", "(", ")", "`", "#", "<", "\n", " ", "{", "}", "é", "a", "{failedHost}"];
/// Complete pieces of a word, so that every concatenation is valid.
const WORD_PIECES: &[&str] = &["a", "é", "' #'", "\"; \"", "\\ ", "\"\\\"\\a\"", "''", "b#", "'\\'", "\"'\""];
const TOKEN_PIECES: &[&str] =
    &["{failedHost}", "'x {failedHost}'", "\"{failedHost} y\"", "\"$(echo '{failedHost}')\"", "\\'", "\"'\"", " "];

fn joined(pieces: &'static [&'static str], most: usize) -> impl Strategy<Value = String> {
    vec(select(pieces), 1..most).prop_map(|pieces| pieces.concat())
}

/// Returns the arguments into which `sh` splits `words`.
fn arguments(words: &str) -> Vec<String> {
    let mut command = Command::new("sh");
    let output =
        command.args(["-c", &format!("printf '%s\\0' {words}")]).env("ORC_FAILED_HOST", "db-1").output().unwrap();
    assert!(output.status.success(), "{words}");
    String::from_utf8(output.stdout).unwrap().split_terminator('\0').map(str::to_owned).collect()
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(28), failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn any_mha_text_is_imported_or_refused_briefly(text in joined(MHA_PIECES, 40)) {
        match from_mha(&text) {
            Ok(imported) => prop_assert!(!spec(&imported).servers.is_empty()),
            Err(refused) => prop_assert!((1..=20).contains(&refused.0.len())),
        }
    }

    #[test]
    fn decoded_bytes_have_uniform_line_ends(bytes in vec(any::<u8>(), 0..40)) {
        prop_assert!(decode(&bytes).ok().is_none_or(|decoded| !decoded.text.contains(['\r', '\0'])));
    }

    #[test]
    fn layout_does_not_change_the_meaning_of_an_mha_file(
        end in select(&["\n", "\r\n", "\r", "\n\n# a=b\n", "\n;[x]\n"][..]),
        comment in select(&["", " ; a=1", "\t# 1", " ;it's"][..]),
        pad in "[ \t]{0,2}",
        upper: bool,
        never: bool,
        password in "[a-z]([a-z;#=]{0,6}[a-z])?",
    ) {
        let name = |name: &str| if upper { name.to_uppercase() } else { name.to_owned() };
        let section = |section: &str| format!("{pad}[{pad}{}{pad}]{comment}", name(section));
        let setting = |key: &str, value: &str| format!("{pad}{}{pad}={pad}{value}{pad}", name(key));
        let lines = [
            section("server default"),
            setting("password", &password),
            section("server1"),
            setting("hostname", "a") + comment,
            section("server2"),
            setting("hostname", "b") + comment,
            setting("no_master", if never { "1" } else { "0" }) + comment,
        ];
        let imported = mha::import(&lines.join(end), None, "app1", &Options { passwords: true, ..with_hooks(true) }).unwrap();
        let servers: Vec<_> = spec(&imported).servers.iter().map(|server| (server.host.as_str(), server.promotion)).collect();
        prop_assert_eq!(servers, vec![("a", None), ("b", never.then_some(PromotionRule::MustNot))]);
        prop_assert_eq!(secret_key(&imported, "password"), password.as_str());
    }

    #[test]
    fn any_command_is_parsed_and_only_tokens_change(command in joined(SHELL_PIECES, 30)) {
        let changed = with_variables(&command);
        if !command.contains("{failedHost}") {
            prop_assert_eq!(changed.as_deref(), Ok(command.as_str()));
        }
        prop_assert!(split(&command).comment.is_none_or(|at| command[at..].starts_with('#')));
    }

    #[test]
    fn quoted_text_is_one_word(text in "(?s).{0,12}") {
        prop_assert_eq!(split(&quote(&text)).words, vec![Word::Text(text)]);
    }

    #[test]
    fn words_are_split_as_sh_splits_them(words in vec(joined(WORD_PIECES, 4), 1..4)) {
        let line = words.join(" ") + " # 'x";
        prop_assert_eq!(split(&line).words, arguments(&line).into_iter().map(Word::Text).collect::<Vec<_>>());
    }

    #[test]
    fn sh_reads_a_variable_as_it_read_the_pasted_value(words in joined(TOKEN_PIECES, 6)) {
        let pasted = words.replace("{failedHost}", "db-1");
        prop_assert_eq!(arguments(&with_variables(&words).unwrap()), arguments(&pasted));
    }
}
