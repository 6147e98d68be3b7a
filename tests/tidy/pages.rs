//! Markdown pages: the paths that they name exist.
//!
//! A path is the target of a link, or text between backticks that starts with a folder of the
//! tree's root or of the page's own folder.

use crate::Finding;
use crate::files::Tree;

pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    let mut findings = Vec::new();
    for file in tree.files.iter().filter(|file| file.path.ends_with(".md")) {
        let Some(text) = &file.text else { continue };
        let mut is_code = false;
        for (number, line) in (1..).zip(text.lines()) {
            is_code ^= line.trim_start().starts_with("```");
            let missing = if is_code { Vec::new() } else { missing(tree, &file.path, line) };
            let finding = |path| Finding::new(&file.path, number, format!("there is no {path}"));
            findings.extend(missing.into_iter().map(finding));
        }
    }
    findings
}

/// The paths of one line that lead nowhere.
fn missing<'l>(tree: &Tree, page: &str, line: &'l str) -> Vec<&'l str> {
    let folder = page.rsplit_once('/').map_or("", |(folder, _)| folder);
    let links = line.split("](").skip(1).filter_map(|rest| rest.split(')').next());
    let is_broken = |link: &&str| {
        let (path, heading) = link.split_once('#').unwrap_or((link, ""));
        let path = if path.is_empty() { page.to_owned() } else { joined(folder, path) };
        let has_heading = |text: &str| text.lines().any(|line| anchor(line) == heading);
        !exists(tree, &path) || !heading.is_empty() && !tree.text(&path).is_some_and(has_heading)
    };
    let links = links.filter(|link| !link.contains("://")).filter(is_broken);
    let is_path = |text: &&str| text.chars().all(|c| c.is_alphanumeric() || "/._-".contains(c));
    let is_missing = |path: &&str| {
        let Some((first, _)) = path.split_once('/') else { return false };
        let is_ours = |from: &str| !first.is_empty() && exists(tree, &joined(from, first));
        let is_there = |from: &str| exists(tree, &joined(from, path));
        let is_built = path.split('/').any(|part| part == "target");
        (is_ours("") || is_ours(folder)) && !is_there("") && !is_there(folder) && !is_built
    };
    let quoted = line.split('`').skip(1).step_by(2).filter(is_path).filter(is_missing);
    links.chain(quoted).collect()
}

fn joined(folder: &str, path: &str) -> String {
    let mut parts: Vec<&str> = Vec::new();
    for part in folder.split('/').chain(path.split('/')) {
        match part {
            "" | "." => {}
            ".." if parts.last().is_some_and(|last| *last != "..") => drop(parts.pop()),
            _ => parts.push(part),
        }
    }
    parts.join("/")
}

fn exists(tree: &Tree, path: &str) -> bool {
    let is_it = |rest: &str| rest.is_empty() || rest.starts_with('/');
    tree.files.iter().any(|file| file.path.strip_prefix(path).is_some_and(is_it))
}

/// The name by which a link leads to a heading; empty for any other line.
fn anchor(line: &str) -> String {
    let title = if line.starts_with('#') { line.trim_start_matches('#').trim() } else { "" };
    let kept = title.chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
    kept.collect::<String>().to_lowercase().replace(' ', "-")
}

#[test]
fn paths_and_headings_that_do_not_exist_are_found() {
    let page = "## The `end`\n[a](../engine/lib.rs) [b](#the-end) `engine/` `read/write` `/zoo/a`\n\
                [c](gone.md)\n[d](x.md#start)\n`engine/gone.rs`\n```\n`engine/gone.rs`\n```\n";
    let tree = Tree::of(&[("docs/x.md", page), ("engine/lib.rs", "")]);
    let lines: Vec<usize> = check(&tree).iter().map(|finding| finding.line).collect();
    assert_eq!(lines, [3, 4, 5]);
}
