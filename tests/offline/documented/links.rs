//! Checks that every link resolves and that `docs/README.md` links to every page.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Component, Path, PathBuf},
    sync::LazyLock,
};

use regex::Regex;

use super::read;

/// Directories that contain the project's own files.
const PLACES: [&str; 8] = ["docs", "charts", "crates", "crds", "dev", "manifests", "src", "tests"];

/// Returns every file in the repository root and under `PLACES`, as a path relative to the root.
fn files() -> Vec<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let mut folders: Vec<_> = PLACES.iter().map(|place| root.join(place)).collect();
    let mut found: Vec<_> = entries(root).filter(|path| path.is_file()).collect();
    while let Some(folder) = folders.pop() {
        let (inner, files): (Vec<_>, Vec<_>) = entries(&folder).partition(|path| path.is_dir());
        folders.extend(inner);
        found.extend(files);
    }
    found.into_iter().map(|path| path.strip_prefix(root).unwrap().to_owned()).collect()
}

fn entries(folder: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path())
}

fn is_page(path: &Path) -> bool {
    path.extension().is_some_and(|ending| ending == "md")
}

/// Returns every Markdown page of the repository.
pub fn pages() -> Vec<String> {
    let pages: Vec<_> = files().into_iter().filter(|path| is_page(path)).collect();
    assert!(pages.len() > 30, "{pages:?}");
    pages.iter().map(|page| page.to_string_lossy().into_owned()).collect()
}

/// Removes the fenced code blocks from a page.
fn prose(text: &str) -> String {
    text.split("\n```").step_by(2).collect::<Vec<_>>().join("\n")
}

/// Returns the anchors that GitHub and GitLab generate for a page's headings.
fn anchors(text: &str) -> BTreeSet<String> {
    let mut seen = BTreeMap::<String, u32>::new();
    let headings = prose(text);
    let headings =
        headings.lines().filter(|line| line.starts_with('#')).map(|line| line.trim_start_matches('#').trim());
    let anchor = |heading: &str| {
        let kept = heading.to_lowercase().replace(' ', "-");
        let kept: String = kept.chars().filter(|letter| letter.is_alphanumeric() || "-_".contains(*letter)).collect();
        let count = seen.entry(kept.clone()).and_modify(|count| *count += 1).or_insert(0);
        if *count == 0 { kept } else { format!("{kept}-{count}") }
    };
    headings.map(anchor).collect()
}

/// Resolves the relative link `target` in the file `from`.
fn resolve(from: &Path, target: &str) -> PathBuf {
    let mut path = from.parent().unwrap().to_owned();
    for part in Path::new(target).components() {
        match part {
            Component::ParentDir => assert!(path.pop(), "{target} in {} leaves the repository", from.display()),
            Component::Normal(name) => path.push(name),
            _ => {}
        }
    }
    path
}

/// Returns an error message if the link `target` in the file `from` is broken.
fn broken(from: &Path, target: &str) -> Option<String> {
    let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
    let path = if file.is_empty() { from.to_owned() } else { resolve(from, file) };
    let there = Path::new(env!("CARGO_MANIFEST_DIR")).join(&path);
    let fine = there.exists() && (anchor.is_empty() || anchors(&read(&path.to_string_lossy())).contains(anchor));
    (!fine).then(|| format!("{}: {target}", from.display()))
}

/// Returns the relative links of a page.
fn links(page: &str) -> Vec<String> {
    static LINK: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"\]\(([^)\s]+)\)").unwrap());
    static CODE: LazyLock<Regex> = LazyLock::new(|| Regex::new("`[^`\n]*`").unwrap());
    let prose = CODE.replace_all(&prose(page), "").into_owned();
    let targets = LINK.captures_iter(&prose).map(|found| found[1].to_owned());
    targets.filter(|target| !target.contains("://") && !target.starts_with("mailto:")).collect()
}

#[test]
fn every_link_leads_somewhere() {
    let of = |page: String| {
        let targets = links(&read(&page)).into_iter();
        targets.filter_map(|target| broken(Path::new(&page), &target)).collect::<Vec<_>>()
    };
    assert_eq!(pages().into_iter().flat_map(of).collect::<Vec<_>>(), Vec::<String>::new());
}

/// Covers the pages that source code, scripts, messages and alerts refer to.
#[test]
fn every_page_that_is_named_is_there() {
    let named = Regex::new(r"\bdocs/[a-z-]+\.md(#[\w-]+)?").unwrap();
    let root = Path::new("from the root");
    let mut count = 0;
    let mut missing = BTreeSet::new();
    for path in files() {
        let Ok(text) = fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(&path)) else { continue };
        for found in named.find_iter(&text) {
            count += 1;
            missing.extend(broken(root, found.as_str()).map(|_| format!("{}: {}", path.display(), found.as_str())));
        }
    }
    assert!(count > 50, "{count}");
    assert_eq!(missing, BTreeSet::new());
}

#[test]
fn every_page_is_found_from_the_entrance() {
    let entrance = links(&read("docs/README.md"));
    let pages = entries(&Path::new(env!("CARGO_MANIFEST_DIR")).join("docs")).filter(|path| is_page(path));
    let names = pages.map(|path| path.file_name().unwrap().to_string_lossy().into_owned());
    let lost: Vec<_> = names.filter(|name| name != "README.md" && !entrance.contains(name)).collect();
    assert_eq!(lost, Vec::<String>::new());
}
