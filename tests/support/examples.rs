//! Reads the examples in `tests/api`: objects that validation accepts, and objects that it rejects with the message
//! given in their file's header.

use std::{fs, path::Path};

use serde_json::Value;

/// Kind of validation that rejects an example.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum By {
    /// A CEL rule rejects each object.
    Rule,
    /// The OpenAPI schema rejects each object.
    Schema,
    /// A CEL transition rule rejects the update from the first object to the second.
    Update,
}

/// One example file.
#[derive(Debug)]
pub struct Example {
    /// File name.
    pub file: String,
    /// Kind of validation that rejects the example. Unused for accepted examples.
    pub by: By,
    /// Expected part of the error message. Empty for accepted examples.
    pub message: String,
    /// The objects in the file.
    pub objects: Vec<Value>,
}

/// Returns the examples that must be accepted.
pub fn accepted() -> Vec<Example> {
    read("accepted")
}

/// Returns the examples that must be rejected.
pub fn refused() -> Vec<Example> {
    let examples = read("refused");
    assert!(examples.iter().all(|example| !example.message.is_empty()));
    examples
}

fn read(folder: &str) -> Vec<Example> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/api").join(folder);
    let mut paths: Vec<_> = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    assert!(paths.len() > 3);
    paths.iter().map(|path| example(path)).collect()
}

fn example(path: &Path) -> Example {
    let text = fs::read_to_string(path).unwrap();
    let header = |key: &str| text.lines().find_map(|line| line.strip_prefix(key)).map(str::trim).unwrap_or_default();
    let by = match header("# Refused by:") {
        "schema" => By::Schema,
        "update" => By::Update,
        _ => By::Rule,
    };
    let objects = text.split("---\n").map(|text| serde_saphyr::from_str(text).unwrap()).collect();
    let file = path.file_name().unwrap().to_string_lossy().into_owned();
    Example { file, by, message: header("# Message:").to_owned(), objects }
}
