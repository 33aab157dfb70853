//! Checks the dependencies between the groups of the core.
#![allow(clippy::unwrap_used)]

use std::{fs, path::Path};

use regex::Regex;

/// The modules that `model` may use. Only its unit tests use `testing`.
const BELOW: [&str; 4] = ["model", "rules", "testing", "wording"];

fn check(path: &Path, above: &Regex) {
    if path.is_dir() {
        fs::read_dir(path).unwrap().for_each(|entry| check(&entry.unwrap().path(), above));
    } else {
        let text = fs::read_to_string(path).unwrap();
        assert_eq!(above.find(&text).map(|found| found.as_str()), None, "{}", path.display());
    }
}

#[test]
fn model_names_no_other_group() {
    let src = Path::new(env!("CARGO_MANIFEST_DIR")).join("src");
    let root = fs::read_to_string(src.join("lib.rs")).unwrap();
    let modules = root.lines().filter_map(|line| line.split_once("mod ")?.1.strip_suffix(';'));
    let above = Vec::from_iter(modules.filter(|name| !BELOW.contains(name)));
    assert!(above.contains(&"failover"), "{above:?}");
    // A path starts at `crate::`, or is an item of a nested `use`.
    let above = Regex::new(&format!(r"(crate::|[{{,]\s*)({})::", above.join("|"))).unwrap();
    check(&src.join("model.rs"), &above);
    check(&src.join("model"), &above);
}
