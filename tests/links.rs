//! Follows every relative link and anchor of the Markdown pages, and every page that another file cites.

use super::root;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

const FOLDERS: [&str; 8] = [".ci", ".github", "crates", "deploy", "docs", "examples", "proto", "tests"];

/// Returns the files in the root of the repository and below `FOLDERS`.
fn files() -> Vec<PathBuf> {
    let entries = |folder: &Path| std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let mut found: Vec<_> = entries(&root()).filter(|path| path.is_file()).collect();
    let mut folders = FOLDERS.map(|name| root().join(name)).to_vec();
    while let Some(folder) = folders.pop() {
        let (inner, files): (Vec<_>, Vec<_>) = entries(&folder).partition(|path| path.is_dir());
        folders.extend(inner.into_iter().filter(|path| !path.ends_with("target")));
        found.extend(files);
    }
    found
}

fn is_page(path: &Path) -> bool {
    path.extension().is_some_and(|kind| kind == "md")
}

/// Returns the lines outside of code blocks.
fn prose(page: &str) -> impl Iterator<Item = &str> {
    let mut is_code = false;
    page.lines().filter(move |line| {
        let is_fence = line.trim_start().starts_with("```");
        is_code ^= is_fence;
        !is_code && !is_fence
    })
}

/// Returns the anchors of the headings, as GitHub forms them.
fn anchors(page: &str) -> BTreeSet<String> {
    let mut anchors = BTreeSet::new();
    for title in prose(page).filter_map(|line| line.strip_prefix('#')?.trim_start_matches('#').strip_prefix(' ')) {
        let kept = title.to_lowercase().replace(|c: char| !c.is_alphanumeric() && !"-_ ".contains(c), "");
        let plain = kept.replace(' ', "-");
        let numbered = (1..).map(|number| format!("{plain}-{number}"));
        let free = std::iter::once(plain.clone()).chain(numbered).find(|anchor| !anchors.contains(anchor));
        anchors.extend(free);
    }
    anchors
}

/// Returns whether a file exists and has a heading with this anchor. An empty anchor needs no heading.
fn exists(file: &Path, anchor: &str) -> bool {
    if anchor.is_empty() {
        return file.exists();
    }
    std::fs::read_to_string(file).is_ok_and(|page| anchors(&page).contains(anchor))
}

/// Returns the targets of a page's relative links and images that do not exist.
fn broken(path: &Path) -> Vec<String> {
    let page = std::fs::read_to_string(path).unwrap();
    let text = prose(&page).collect::<Vec<_>>().join("\n");
    let without_code: String = text.split('`').step_by(2).collect();
    let targets = without_code.split("](").skip(1).filter_map(|rest| rest.split([')', ' ']).next());
    let is_valid = |target: &str| {
        let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
        let file = if file.is_empty() { path.to_owned() } else { path.with_file_name("").join(file) };
        exists(&file, anchor)
    };
    targets.filter(|target| !target.contains(':') && !is_valid(target)).map(str::to_owned).collect()
}

/// Returns the pages that a text cites by their path in the repository, each with its anchor or an empty one.
///
/// URLs are skipped, because they name the pages of other projects.
fn citations(text: &str) -> impl Iterator<Item = (&str, &str)> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && !"-_./#:".contains(c));
    words.filter(|word| !word.contains("://")).filter_map(|word| {
        let start = ["docs/", "examples/", "CHANGELOG.md"].iter().filter_map(|prefix| word.find(prefix)).min()?;
        let citation = word[start..].split(':').next()?.trim_end_matches('.');
        let (page, anchor) = citation.split_once('#').unwrap_or((citation, ""));
        is_page(Path::new(page)).then_some((page, anchor))
    })
}

#[test]
fn every_link_between_pages_leads_to_its_file_and_heading() {
    let pages: Vec<_> = files().into_iter().filter(|path| is_page(path)).collect();
    assert!(pages.len() > 50, "the pages were not found");
    let found: Vec<_> = pages.iter().map(|path| (path, broken(path))).filter(|(_, links)| !links.is_empty()).collect();
    assert!(found.is_empty(), "{found:#?}");
}

#[test]
fn a_missing_file_or_heading_is_found_and_code_is_ignored() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("a.md");
    let page = "# A `node`'s log\n## Twice\n## Twice\n```\n# code\n[x](in-block)\n```\n`[x](inline)` [a](#a-nodes-log)\n\
                [b](a.md#twice-1) [c](https://example.net) [`d`](b.md) [e](#code) ![f](a.md#twice-2)\n";
    std::fs::write(&path, page).unwrap();
    assert_eq!(broken(&path), ["b.md", "#code", "a.md#twice-2"]);
}

#[test]
fn every_page_and_heading_that_a_comment_a_message_or_an_alert_cites_exists() {
    let mut count = 0;
    let mut missing = Vec::new();
    for path in files().iter().filter(|path| !is_page(path)) {
        let content = std::fs::read(path).unwrap();
        for (page, anchor) in citations(&String::from_utf8_lossy(&content)) {
            count += 1;
            if !exists(&root().join(page), anchor) {
                missing.push(format!("{} cites {page}#{anchor}", path.display()));
            }
        }
    }

    assert!(count > 100, "only {count} citations were found");
    assert!(missing.is_empty(), "{missing:#?}");
}

#[test]
fn citations_are_found_in_sentences_and_paths_but_not_in_urls_or_patterns() {
    let text = "See docs/health.md#clock. `examples/s3.md`: (CHANGELOG.md) ../docs/dev.md: docs/health.md#{name} \
                https://example.net/docs/other.md docs/*.md docs/images";
    let expected = [
        ("docs/health.md", "clock"),
        ("examples/s3.md", ""),
        ("CHANGELOG.md", ""),
        ("docs/dev.md", ""),
        ("docs/health.md", ""),
    ];
    assert_eq!(citations(text).collect::<Vec<_>>(), expected);
}

#[test]
fn the_page_of_findings_names_every_alert_and_no_other() {
    let rules = std::fs::read_to_string(root().join("deploy/prometheus/meridian.rules.yml")).unwrap();
    let alerts: BTreeSet<_> = rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")).collect();
    assert!(alerts.len() > 20, "the alerts were not found");

    let page = std::fs::read_to_string(root().join("docs/health.md")).unwrap();
    let named: BTreeSet<_> = page.split('`').filter(|text| is_alert_name(text)).collect();

    let differences: Vec<_> = alerts.symmetric_difference(&named).collect();
    assert!(differences.is_empty(), "only the rules or only docs/health.md name {differences:?}");
}

fn is_alert_name(text: &str) -> bool {
    text.strip_prefix("Meridian").is_some_and(|rest| !rest.is_empty() && rest.chars().all(char::is_alphanumeric))
}
