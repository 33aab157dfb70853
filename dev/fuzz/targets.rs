//! Fuzz targets for Baton's own parsers; `dev/fuzz.sh` runs them. A target panics if a parser panics or breaks a property.

use baton::{
    controllers::fleet::response,
    core::{fleet::Reader, model::gtid::GtidSet},
    import::{
        Options, mha,
        shell::{
            self,
            words::{self, Word},
        },
        text,
    },
    mysql::binlog,
};

/// Returns the target with this name.
pub fn find(name: &str) -> Option<fn(&[u8])> {
    match name {
        "mha" => Some(mha_file),
        "shell" => Some(shell_command),
        "gtid" => Some(gtid_set),
        "inventory" => Some(inventory),
        "binlog" => Some(binary_log),
        "proxy" => Some(baton_proxy::testing::parse),
        _ => None,
    }
}

fn mha_file(input: &[u8]) {
    let Ok(decoded) = text::decode(input) else { return };
    let options = Options { hook_image: Some("hooks:1".to_owned()), automatic: true, ..Options::default() };
    if let Err(refused) = mha::import(&decoded.text, None, "shop", &options) {
        assert!((1..=20).contains(&refused.0.len()), "{refused}");
    }
}

fn shell_command(input: &[u8]) {
    let command = String::from_utf8_lossy(input);
    drop(shell::with_variables(&command));
    assert!(words::split(&command).comment.is_none_or(|at| command[at..].starts_with('#')));
    assert_eq!(words::split(&words::quote(&command)).words, [Word::Text(command.into_owned())]);
}

fn gtid_set(input: &[u8]) {
    let text = String::from_utf8_lossy(input);
    for set in [text.parse(), GtidSet::of_binlog_state(&text)].into_iter().flatten() {
        assert_eq!(GtidSet::try_from(set.to_string()).ok().as_ref(), Some(&set));
        assert!(set.subtract(&set).is_empty() && set.union(&set) == set);
        assert_eq!(set.count() == 0, set.is_empty());
    }
}

fn inventory(input: &[u8]) {
    for pointer in ["", "/results"] {
        let mut reader = Reader::default();
        if response::read(input, None, pointer, &mut reader).is_ok() {
            drop(reader.finish());
        }
    }
}

fn binary_log(input: &[u8]) {
    let uuid = "07070707-0707-0707-0707-070707070707";
    let wanted: GtidSet = format!("{uuid}:1-9:t:1-9,5-1:1-9").parse().unwrap_or_default();
    if let Ok((selected, found)) = binlog::file::select(input, &wanted) {
        assert!(selected.len() <= input.len() && wanted.contains(&found), "{found}");
    }
}
