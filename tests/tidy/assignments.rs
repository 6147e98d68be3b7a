//! One fact a line: no new statement in Rust or Python assigns several things at once.
//!
//! `let (id, threads) = (queue.id, self.threads.lock());` saves a line, and makes the reader pair
//! names with values by counting. A statement is refused if several statements would do the same.
//! So a swap stays, and so does taking apart one value, such as a function's result.
//!
//! The statements that are older than this rule are known by their hashes, in [`OLD`]. One that is
//! edited gets another hash, and must then be split. Nothing is ever added to that list.

use std::collections::BTreeMap;
use std::ops::Range;

use crate::Finding;
use crate::files::Tree;
use crate::source::{Source, has_word};

const OLD: &str = "tests/tidy/old_assignments.txt";

const MESSAGE: &str = "assigns several things at once: give each its own statement";

/// A statement that assigns several things.
struct Statement<'t> {
    path: &'t str,
    line: usize,
    hash: String,
}

pub(crate) fn check(tree: &Tree, sources: &[Source]) -> Vec<Finding> {
    let mut by_hash = BTreeMap::<String, Vec<Statement<'_>>>::new();
    for statement in statements(tree, sources) {
        by_hash.entry(statement.hash.clone()).or_default().push(statement);
    }
    let mut old = BTreeMap::<&str, usize>::new();
    for hash in tree.text(OLD).unwrap_or_default().split_whitespace() {
        *old.entry(hash).or_default() += 1;
    }
    // A copy cannot be told from its original, so all of them are shown.
    by_hash.retain(|hash, equal| equal.len() > old.get(hash.as_str()).copied().unwrap_or(0));
    by_hash.values().flatten().map(|it| Finding::new(it.path, it.line, MESSAGE)).collect()
}

fn statements<'t>(tree: &'t Tree, sources: &'t [Source]) -> Vec<Statement<'t>> {
    let mut found = Vec::new();
    let mut add = |path: &'t str, text: &str, code: &[char], places: Vec<Range<usize>>| {
        let text: Vec<char> = text.chars().collect();
        let line_ends = Vec::from_iter((0..code.len()).filter(|at| code[*at] == '\n'));
        for place in places {
            let line = 1 + line_ends.partition_point(|end| *end < place.start);
            found.push(Statement { path, line, hash: hash(&text[place]) });
        }
    };
    for source in sources {
        let code: Vec<char> = source.code.chars().collect();
        add(&source.path, &source.text, &code, in_rust(&code));
    }
    for file in tree.files.iter().filter(|file| file.path.ends_with(".py")) {
        let Some(text) = &file.text else { continue };
        let code = python_code(text);
        add(&file.path, text, &code, in_python(&code));
    }
    found
}

/// FNV-1a without white space, so that a statement can be indented or wrapped anew.
fn hash(text: &[char]) -> String {
    let kept = text.iter().filter(|c| !c.is_whitespace());
    let add = |sum: u32, c: &char| (sum ^ u32::from(*c)).wrapping_mul(0x0100_0193);
    format!("{:08x}", kept.fold(0x811c_9dc5, add))
}

fn in_rust(code: &[char]) -> Vec<Range<usize>> {
    let statement = |sign: usize| {
        let values = group(code, sign + 1)?;
        // With `else`, `&&` or a block behind it, the statement tests a pattern.
        let next = code[values.end..].iter().find(|c| !c.is_whitespace())?;
        let start = rust_start(code, sign);
        let has_let = code[start..].starts_with(&['l', 'e', 't', ' ']);
        let targets = group(code, if has_let { start + 3 } else { start })?;
        let can_split = can_split(inner(code, &targets), inner(code, &values));
        (";,}".contains(*next) && can_split).then_some(start..values.end)
    };
    (0..code.len()).filter(|at| is_assignment(code, *at)).filter_map(statement).collect()
}

/// Where the statement or the match arm's body begins that has its `=` at `sign`.
fn rust_start(code: &[char], sign: usize) -> usize {
    let mut depth = 0;
    let mut start = sign;
    while start > 0 {
        let before = code[start - 1];
        let is_end = ";}".contains(before) || code[..start].ends_with(&['=', '>']);
        depth -= depth_change(before);
        if depth < 0 || is_end && depth == -depth_change(before) {
            break;
        }
        start -= 1;
    }
    first_visible(code, start)
}

fn in_python(code: &[char]) -> Vec<Range<usize>> {
    let statement = |line: Range<usize>| {
        let start = first_visible(code, line.start);
        let mut signs = outermost(&code[line.clone()], '=').into_iter().map(|at| line.start + at);
        let sign = signs.find(|at| is_assignment(code, *at))?;
        let without_parentheses = |part: Range<usize>| match group(code, part.start) {
            Some(whole) if first_visible(code, whole.end) >= part.end => inner(code, &whole),
            _ => &code[part],
        };
        let targets = without_parentheses(start..sign);
        let values = without_parentheses(sign + 1..line.end);
        let end = (sign..line.end).rfind(|at| !code[*at].is_whitespace())? + 1;
        can_split(targets, values).then_some(start..end)
    };
    split(code, '\n').into_iter().filter_map(statement).collect()
}

/// Python's text with its comments blanked, and with `_` for each character of a string.
fn python_code(text: &str) -> Vec<char> {
    let mut code: Vec<char> = text.chars().collect();
    let mut at = 0;
    while at < code.len() {
        let first = code[at];
        let closing = match first {
            '#' => vec!['\n'],
            '"' | '\'' if code[at..].starts_with(&[first; 3]) => vec![first; 3],
            '"' | '\'' => vec![first],
            _ => {
                at += 1;
                continue;
            }
        };
        let mut end = at + closing.len();
        while end < code.len() && !code[end..].starts_with(&closing) {
            end += if first != '#' && code[end] == '\\' { 2 } else { 1 };
        }
        let end = if first == '#' { end } else { end + closing.len() }.min(code.len());
        let blank = if first == '#' { ' ' } else { '_' };
        code[at..end].iter_mut().filter(|c| **c != '\n').for_each(|c| *c = blank);
        at = end;
    }
    code
}

/// True if each of several targets has its own value, and no value reads an earlier target.
fn can_split(targets: &[char], values: &[char]) -> bool {
    let items = |list: &[char]| -> Vec<String> {
        let items = split(list, ',').into_iter().map(|item| String::from_iter(&list[item]));
        let mut items: Vec<String> = items.collect();
        // A literal is blank in Rust's code, so only a list on several lines ends with a comma.
        items.pop_if(|last| last.trim().is_empty() && last.contains('\n'));
        items
    };
    let targets = items(targets);
    let values = items(values);
    let is_read_later = |(at, target): (usize, &String)| {
        let name = target.trim().trim_start_matches("mut ").trim_start_matches('*');
        values[at + 1..].iter().any(|value| reads(value, name))
    };
    targets.len() > 1
        && values.len() >= targets.len()
        && !targets.iter().enumerate().any(is_read_later)
}

/// `other.name` is a field of the same name, not the variable.
fn reads(value: &str, name: &str) -> bool {
    has_word(&value.replace(&format!(".{name}"), ""), name)
}

/// Both formatters put a space on each side of the `=` of an assignment.
fn is_assignment(code: &[char], at: usize) -> bool {
    code[at] == '='
        && code[..at].ends_with(&[' '])
        && code.get(at + 1).is_some_and(|next| next.is_whitespace())
}

/// The parentheses or brackets that open at the first visible character from `from` on.
fn group(code: &[char], from: usize) -> Option<Range<usize>> {
    let start = first_visible(code, from);
    code.get(start).filter(|first| "([".contains(**first))?;
    let mut depth = 0;
    let closes = |c: &char| {
        depth += depth_change(*c);
        depth == 0
    };
    Some(start..start + code[start..].iter().position(closes)? + 1)
}

fn inner<'c>(code: &'c [char], group: &Range<usize>) -> &'c [char] {
    &code[group.start + 1..group.end - 1]
}

/// The parts between the separators that stand in no brackets.
fn split(code: &[char], separator: char) -> Vec<Range<usize>> {
    let ends = outermost(code, separator);
    let starts = std::iter::once(0).chain(ends.iter().map(|end| end + 1));
    starts.zip(ends.iter().copied().chain([code.len()])).map(|(start, end)| start..end).collect()
}

fn outermost(code: &[char], wanted: char) -> Vec<usize> {
    let mut depth = 0;
    let is_wanted = |at: &usize| {
        depth += depth_change(code[*at]);
        depth == 0 && code[*at] == wanted
    };
    (0..code.len()).filter(is_wanted).collect()
}

fn depth_change(c: char) -> i32 {
    match c {
        '(' | '[' | '{' => 1,
        ')' | ']' | '}' => -1,
        _ => 0,
    }
}

fn first_visible(code: &[char], from: usize) -> usize {
    from + code[from..].iter().take_while(|c| c.is_whitespace()).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(path: &str, text: &str, old: &str) -> Vec<usize> {
        let tree = Tree::of(&[(path, text), (OLD, old)]);
        let source = path.ends_with(".rs").then(|| Source::new(path, text, false));
        check(&tree, source.as_slice()).iter().map(|finding| finding.line).collect()
    }

    fn in_function(statement: &str) -> Vec<usize> {
        lines("a.rs", &format!("fn f() {{\n    if x {{}}\n    {statement}\n}}\n"), "")
    }

    #[test]
    fn rust_statements_that_could_be_several_are_refused() {
        for statement in [
            "let (id, mut threads) = (queue.id, self.threads.lock());",
            "let (a, b) =\n (\"x\", \"y\",\n);",
            "let (a, b): (u8, u8) = (1, 2);",
            "let (id, next) = (1, queue.id);",
            "let (Point { x, y }, b) = (point, |c, d| c + d);",
            "let [a, b] = [f(1, 2), 3];",
            "(self.a, self.b) = (0, None);",
            "match x { None => (a, b) = (1, 2), }",
        ] {
            assert_eq!(in_function(statement), [3], "{statement}");
        }
    }

    #[test]
    fn swaps_patterns_and_single_values_are_allowed_in_rust() {
        for statement in [
            "(a, b) = (b, a + b);",
            "let (low, high) = (low.min(high), high.max(low));",
            "let (sender, receiver) = channel();",
            "let (a, b) = (x, y).into();",
            "let [a, b] = [x, y].map(f);",
            "let pair = (1, 2);",
            "let (Some(a), Some(b)) = (x, y) else { return };",
            "if let (Some(a), 1) = (x, y) {}",
            "assert!((a, b) == (1, 2));",
            "f(\"let (a, b) = (1, 2);\"); // (a, b) = (1, 2);",
        ] {
            assert_eq!(in_function(statement), [], "{statement}");
        }
    }

    #[test]
    fn python_has_the_same_rule() {
        let lines = |statement| lines("a.py", &format!("def f():  # it's\n    {statement}\n"), "");
        for statement in ["a, b = 1, 'x'", "self.a, b = (\n 1,\n 2,\n)", "a, b = (1, 2), [3]"] {
            assert_eq!(lines(statement), [2], "{statement}");
        }
        for statement in [
            "a, b = b, a",
            "a, b = f(1, 2)",
            "a, b = (f(x) for x in (1, 2))",
            "a: tuple[int, int] = 1, 2",
            "f(\n a, b=1, c=2\n)",
            "f('''\na, b = 1, 2\n''')  # a, b = 1, 2",
        ] {
            assert_eq!(lines(statement), [], "{statement}");
        }
    }

    #[test]
    fn an_old_statement_may_move_but_not_change_or_multiply() {
        let old = hash(&Vec::from_iter("let (a, b) = (1, 2)".chars()));
        assert_eq!(lines("b.rs", "fn f() {\n\n  let (a, b) =\n (1, 2);\n}", &old), []);
        assert_eq!(lines("b.rs", "fn f() {\nlet (a, b) = (1, 3);\n}", &old), [2]);
        assert_eq!(lines("b.rs", "{\nlet (a, b) = (1, 2);\nlet (a, b) = (1, 2);}", &old), [2, 3]);
    }
}
