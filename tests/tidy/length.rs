//! The length of the manual and of the README, in words as `wc -w` counts them.
//!
//! A manual grows by a sentence for each exception, and nobody notices. With a limit, a new page
//! has to replace something that matters less.

use crate::Finding;
use crate::files::Tree;

/// The beginning of the pages' paths, and the most words of all these pages together.
const LIMITS: [(&str, usize); 2] = [("docs/", 110_000), ("README.md", 900)];

pub(crate) fn check(tree: &Tree) -> Vec<Finding> {
    let finding = |(start, most): (&str, usize)| {
        let is_counted = |path: &str| path.starts_with(start) && path.ends_with(".md");
        let pages = tree.files.iter().filter(|file| is_counted(&file.path));
        let words = pages.flat_map(|page| &page.text).flat_map(|it| it.split_whitespace()).count();
        let message = format!(
            "{words} words, at most {most}: leave out what changes nothing that a reader does"
        );
        (words > most).then(|| Finding::new(start, 0, message))
    };
    LIMITS.into_iter().filter_map(finding).collect()
}

#[test]
fn one_word_too_many_is_found() {
    let half = "word\n".repeat(55_000);
    let paths = |last: &str| {
        let pages = [("docs/a.md", &*half), ("docs/b/c.md", &*half), (last, "word")];
        Vec::from_iter(check(&Tree::of(&pages)).into_iter().map(|finding| finding.path))
    };
    assert_eq!(paths("docs/d.md"), ["docs/"]);
    assert!(paths("docs/d.svg").is_empty());
    assert_eq!(check(&Tree::of(&[("README.md", &"word ".repeat(901))])).len(), 1);
}
