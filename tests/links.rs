//! Follows every relative link and anchor of the Markdown pages.

use super::root;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

fn pages() -> Vec<PathBuf> {
    let entries = |folder: &Path| std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let mut pages: Vec<_> = entries(&root()).collect();
    let mut folders = ["crates", "deploy", "docs", "proto", "tests"].map(|name| root().join(name)).to_vec();
    while let Some(folder) = folders.pop() {
        let (inner, files): (Vec<_>, Vec<_>) = entries(&folder).partition(|path| path.is_dir());
        folders.extend(inner.into_iter().filter(|path| !path.ends_with("target")));
        pages.extend(files);
    }
    pages.retain(|path| path.extension().is_some_and(|kind| kind == "md"));
    pages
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

/// Returns the targets of a page's relative links and images that do not exist.
fn broken(path: &Path) -> Vec<String> {
    let page = std::fs::read_to_string(path).unwrap();
    let text = prose(&page).collect::<Vec<_>>().join("\n");
    let without_code: String = text.split('`').step_by(2).collect();
    let targets = without_code.split("](").skip(1).filter_map(|rest| rest.split([')', ' ']).next());
    let exists = |target: &str| {
        let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
        let file = if file.is_empty() { path.to_owned() } else { path.with_file_name("").join(file) };
        let has_anchor = || std::fs::read_to_string(&file).is_ok_and(|page| anchors(&page).contains(anchor));
        file.exists() && (anchor.is_empty() || has_anchor())
    };
    targets.filter(|target| !target.contains(':') && !exists(target)).map(str::to_owned).collect()
}

#[test]
fn every_link_between_pages_leads_to_its_file_and_heading() {
    let pages = pages();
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
