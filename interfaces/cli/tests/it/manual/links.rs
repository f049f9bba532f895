//! Checks that every relative link in the Markdown files leads to an existing file and heading.

use std::fs;
use std::path::{Path, PathBuf};

use regex::Regex;

use super::repository;

fn markdown_files(directory: &Path) -> Vec<PathBuf> {
    let mut files = Vec::new();
    for entry in fs::read_dir(directory).unwrap().map(Result::unwrap) {
        let name = entry.file_name().to_string_lossy().into_owned();
        if entry.file_type().unwrap().is_dir() {
            if !name.starts_with('.') && name != "target" {
                files.extend(markdown_files(&entry.path()));
            }
        } else if name.ends_with(".md") {
            files.push(entry.path());
        }
    }
    files
}

/// Returns the text of a page without its code blocks.
fn prose(page: &Path) -> String {
    let text = fs::read_to_string(page).unwrap();
    text.split("```").step_by(2).collect()
}

/// Returns the anchor that GitHub generates for a heading.
fn anchor(heading: &str) -> String {
    let title = heading.trim_start_matches('#').trim().to_lowercase();
    let is_kept = |c: &char| c.is_alphanumeric() || " -_".contains(*c);
    title
        .chars()
        .filter(is_kept)
        .collect::<String>()
        .replace(' ', "-")
}

fn broken_links(page: &Path) -> Vec<String> {
    let text = Regex::new("`[^`]*`")
        .unwrap()
        .replace_all(&prose(page), "code")
        .into_owned();
    let link = Regex::new(r"\]\(([^)\s]+)\)").unwrap();
    let targets = link.captures_iter(&text).map(|link| link[1].to_owned());
    targets
        .filter(|target| !target.contains("://") && !resolves(page, target))
        .collect()
}

fn resolves(page: &Path, target: &str) -> bool {
    let (path, fragment) = target.split_once('#').unwrap_or((target, ""));
    let file = match path {
        "" => page.to_owned(),
        path => page.with_file_name(path),
    };
    let is_heading = |line: &str| line.starts_with('#') && anchor(line) == fragment;
    file.exists() && (fragment.is_empty() || prose(&file).lines().any(is_heading))
}

#[test]
fn all_links_resolve() {
    let pages = markdown_files(&repository());
    assert!(pages.len() > 20, "{pages:?}");
    let results = pages.iter().map(|page| (page, broken_links(page)));
    let broken: Vec<_> = results.filter(|(_, links)| !links.is_empty()).collect();
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
fn missing_files_and_headings_are_reported() {
    let directory = tempfile::tempdir().unwrap();
    let page = directory.path().join("a.md");
    let text = "# Use `up`\n[a](#use-up) [b](a.md#down) [c](b.md) [d](a.md) `[e](f)`\n";
    fs::write(&page, text).unwrap();
    assert_eq!(broken_links(&page), ["a.md#down", "b.md"]);
}
