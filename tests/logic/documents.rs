//! Checks that links to documents lead somewhere, that the index is complete, that quoted
//! figures were measured, and that benchmarks name their commit.

use std::fs;
use std::path::{Path, PathBuf};

use tanist_sim::scenario::commands_of;

/// The folders with sources. Others, such as `target`, contain the output of builds and demos.
const FOLDERS: &[&str] = &[
    "benches",
    "config",
    "crates",
    "docs",
    "packaging",
    "proto",
    "simulations",
    "src",
    "tests",
];

fn root() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

fn entries(folder: &Path) -> Vec<PathBuf> {
    fs::read_dir(folder)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect()
}

fn has_extension(file: &Path, wanted: &str) -> bool {
    file.extension()
        .is_some_and(|extension| extension == wanted)
}

fn source_files() -> Vec<PathBuf> {
    let mut files = entries(root());
    let mut folders: Vec<PathBuf> = FOLDERS.iter().map(|name| root().join(name)).collect();
    while let Some(folder) = folders.pop() {
        for path in entries(&folder) {
            if !path.is_dir() {
                files.push(path);
            } else if !path.ends_with("__pycache__") {
                folders.push(path);
            }
        }
    }

    // Recorded audit logs have a hash chain, so the paths in their alerts cannot be updated.
    files.retain(|file| file.is_file() && !has_extension(file, "ndjson"));
    files
}

fn pages() -> Vec<PathBuf> {
    let mut files = source_files();
    files.retain(|file| has_extension(file, "md"));
    files
}

/// Returns the text of a page without its code blocks.
fn prose(page: &Path) -> String {
    let text = fs::read_to_string(page).unwrap();
    text.split("```").step_by(2).collect()
}

fn relative_links(page: &Path) -> Vec<String> {
    prose(page)
        .split("](")
        .skip(1)
        .filter_map(|rest| rest.split_once(')'))
        .map(|(link, _)| link.to_owned())
        .filter(|link| !link.contains("://"))
        .collect()
}

/// Returns the anchor that GitHub gives to a heading.
fn anchor_of(heading: &str) -> String {
    let title = heading.trim_start_matches('#').trim();
    let mut anchor = title.to_lowercase().replace(' ', "-");
    anchor.retain(|letter| letter.is_alphanumeric() || "-_".contains(letter));
    anchor
}

/// Returns whether the file and the heading exist that a link on this page names.
fn resolves(page: &Path, link: &str) -> bool {
    let (path, anchor) = link.split_once('#').unwrap_or((link, ""));
    let target = if path.is_empty() {
        page.to_path_buf()
    } else {
        page.parent().unwrap().join(path)
    };
    if anchor.is_empty() {
        return target.exists();
    }

    target.is_file()
        && prose(&target)
            .lines()
            .any(|line| line.starts_with('#') && anchor_of(line) == anchor)
}

#[test]
fn relative_links_and_anchors_resolve() {
    let mut broken = Vec::new();
    for page in pages() {
        for link in relative_links(&page) {
            if !resolves(&page, &link) {
                broken.push(format!("{}: {link}", page.display()));
            }
        }
    }

    assert!(broken.is_empty(), "correct these links: {broken:#?}");
}

#[test]
fn pages_that_sources_name_exist() {
    let readme = root().join("README.md");
    let mut broken = Vec::new();
    for file in source_files() {
        let bytes = fs::read(&file).unwrap();
        let text = String::from_utf8_lossy(&bytes);
        for word in
            text.split(|letter: char| !letter.is_alphanumeric() && !"/.-_#".contains(letter))
        {
            let path = word.trim_start_matches("../").trim_end_matches('.');
            if path.starts_with("docs/") && path.contains(".md") && !resolves(&readme, path) {
                broken.push(format!("{}: {path}", file.display()));
            }
        }
    }

    assert!(broken.is_empty(), "correct these paths: {broken:#?}");
}

#[test]
fn index_lists_each_page() {
    let docs = root().join("docs");
    let index = docs.join("README.md");
    let mut listed: Vec<PathBuf> = relative_links(&index)
        .iter()
        .map(|link| docs.join(link))
        .collect();
    listed.push(index);

    let mut missing = pages();
    missing.retain(|page| page.starts_with(&docs) && !listed.contains(page));
    assert!(missing.is_empty(), "add to docs/README.md: {missing:#?}");
}

/// Returns whether a text contains words such as `commit 08b20f88 (2026-12-31)`.
fn names_commit_and_date(text: &str) -> bool {
    text.split("commit ").skip(1).any(|rest| {
        rest.replace(|letter: char| letter.is_ascii_hexdigit(), "0")
            .starts_with("00000000 (0000-00-00)")
    })
}

#[test]
fn benchmark_tables_name_their_commit_and_date() {
    // A generated block ends a part, so that its commit does not count for a table next to it.
    let page = prose(&root().join("BENCHMARKS.md"));
    let undated: Vec<&str> = page
        .split("\n#")
        .filter(|section| !section.starts_with("# How to repeat"))
        .flat_map(|section| section.split("<!--"))
        .filter(|part| !names_commit_and_date(part))
        .filter_map(|part| part.lines().find(|line| line.starts_with('|')))
        .collect();

    assert!(
        undated.is_empty(),
        "these tables name no commit and date; measure them again or remove them: {undated:#?}"
    );
}

/// Returns the numbers in a text, without commas between their digits.
fn numbers_in(text: &str) -> Vec<String> {
    text.split_whitespace()
        .map(|word| word.trim_matches(['*', '%', '.', ',']).replace(',', ""))
        .filter(|word| word.starts_with(char::is_numeric))
        .collect()
}

#[test]
fn figures_that_the_readme_quotes_are_in_their_table() {
    let readme = prose(&root().join("README.md"));
    let benchmarks = prose(&root().join("BENCHMARKS.md"));
    // Only the rows with these words count.
    for (heading, row_words) in [
        ("## How long producers wait", "600 partitions in use"),
        ("## A follower that lags", ""),
    ] {
        let (_, from_heading) = benchmarks.split_once(heading).unwrap();
        let (section, _) = from_heading.split_once("\n#").unwrap();
        let measured: Vec<String> = section
            .lines()
            .filter(|line| line.starts_with('|') && line.contains(row_words))
            .flat_map(numbers_in)
            .collect();

        let anchor = anchor_of(heading);
        let quotation = readme.lines().find(|line| line.contains(&anchor));
        for number in numbers_in(quotation.unwrap()) {
            assert!(
                measured.contains(&number),
                "update the README: {number} is not in the table below {heading:?}"
            );
        }
    }
}

/// `scenarios.rs` plays the file.
#[test]
fn guide_shows_the_commands_of_its_scenario() {
    let file = "simulations/scenarios/cluster-shapes/two-topics-and-a-lagging-follower.scn";
    let played = fs::read_to_string(root().join(file)).unwrap();
    let guide = fs::read_to_string(root().join("docs/guides/dry-runs.md")).unwrap();
    let (_, from_block) = guide.split_once("```text\n").unwrap();
    let (shown, _) = from_block.split_once("```").unwrap();

    assert_eq!(commands_of(shown).unwrap(), commands_of(&played).unwrap());
}
