//! Links between the Markdown pages.

use std::process::Command;

use outboxd_test_support::repository;

/// What `grep --recursive` finds in the repository.
fn found(arguments: &[&str]) -> String {
    let mut grep = Command::new("grep");
    grep.args(["--recursive", "--extended-regexp", "--exclude-dir=target", "--exclude-dir=node_modules"]);
    let output = grep.args(arguments).current_dir(repository()).output().expect("grep runs");
    String::from_utf8(output.stdout).expect("text")
}

/// The name by which a link leads to a heading.
fn anchor(heading: &str) -> String {
    let letters = heading.chars().filter(|letter| letter.is_alphanumeric() || matches!(letter, ' ' | '-' | '_'));
    letters.collect::<String>().to_lowercase().replace(' ', "-")
}

#[test]
fn every_link_between_pages_leads_to_a_file_and_a_heading_of_it() {
    let pages = ["README.md", "ARCHITECTURE.md", "CONTRIBUTING.md", "docs", "plugins", "migrations", "tests"];
    let links =
        found(&[&["--with-filename", "--only-matching", "--include=*.md", r"\]\([^)]+\)"], &pages[..]].concat());
    let mut followed = 0;
    for (page, link) in links.lines().filter_map(|line| line.split_once(":](")) {
        let link = link.trim_end_matches(')');
        if link.contains("://") {
            continue;
        }
        let (file, heading) = link.split_once('#').unwrap_or((link, ""));
        let page = repository().join(page);
        let target = if file.is_empty() { page.clone() } else { page.with_file_name(file) };
        assert!(target.exists(), "{}: {link} leads to no file", page.display());
        if !heading.is_empty() {
            let text = std::fs::read_to_string(&target).expect("a page");
            let mut headings = text.lines().filter(|line| line.starts_with('#'));
            let is_there = headings.any(|line| anchor(line.trim_start_matches('#').trim()) == heading);
            assert!(is_there, "{}: {link} leads to no heading", page.display());
        }
        followed += 1;
    }
    assert!(followed >= 50, "only {followed} links were followed");
}
