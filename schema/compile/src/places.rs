//! Finds declarations in a schema's text, for messages. A dictionary has no places.

use quorate_schema::is_name_char;

/// A declaration, by its names in the schema.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Place<'d> {
    Database,
    /// A class, struct or enum.
    Type(&'d str),
    /// A field, index, event or member, after the name of its type.
    Member(&'d str, &'d str),
}

impl Place<'_> {
    pub(crate) fn path(self) -> Vec<String> {
        match self {
            Place::Database => Vec::new(),
            Place::Type(name) => vec![name.to_owned()],
            Place::Member(owner, name) => vec![owner.to_owned(), name.to_owned()],
        }
    }
}

/// The names and signs of a valid schema, with their offsets.
pub(crate) struct Words<'t> {
    text: &'t str,
    pub(crate) all: Vec<(usize, &'t str)>,
}

impl<'t> Words<'t> {
    pub(crate) fn of(text: &'t str) -> Self {
        let (mut all, mut at) = (Vec::new(), 0);
        while let Some(first) = text[at..].chars().next() {
            let (rest, mut is_escaped) = (&text[at..], false);
            let closes = |next| {
                let was_escaped = is_escaped;
                is_escaped = !was_escaped && next == '\\';
                !was_escaped && next == first
            };
            let length = match first {
                '/' if rest.starts_with("/*") => rest[2..].find("*/").map(|end| end + 4),
                '/' | '#' => rest.find('\n'),
                '"' | '\'' | '`' => rest[1..].find(closes).map(|end| end + 2),
                _ if is_name_char(first) => rest.find(|next| !is_name_char(next)),
                _ => Some(first.len_utf8()),
            };
            let word = &rest[..length.unwrap_or(rest.len())];
            if !first.is_whitespace() && !matches!(first, '/' | '#') {
                all.push((at, word.trim_matches('`')));
            }
            at += word.len();
        }
        Words { text, all }
    }

    /// The line and column of a [`Place::path`]. A member that the text does not spell out, such as
    /// the index of `autoid;`, has those of its type.
    pub(crate) fn position(&self, path: &[String]) -> (usize, usize) {
        let before = &self.text[..self.offset(path).unwrap_or(0)];
        let column = before.chars().rev().take_while(|sign| *sign != '\n').count();
        (before.matches('\n').count() + 1, column + 1)
    }

    fn offset(&self, path: &[String]) -> Option<usize> {
        let start = self.all.windows(3).position(|three| match path.first() {
            None => three[0].1 == "database",
            Some(name) => {
                matches!(three[0].1, "class" | "struct" | "enum")
                    && (three[1].1 == name && three[2].1 != ";")
            }
        })?;
        let (body, mut depth) = (&self.all[start + 1..], 0);
        let member = body.windows(3).take_while(|three| three[1].1 != "}").find(|three| {
            depth += i32::from(three[0].1 == "<") - i32::from(three[0].1 == ">");
            path.get(1).is_some_and(|name| three[1].1 == name && depth == 0)
                && !matches!(three[0].1, "=" | "was")
                && matches!(three[2].1, ";" | "[" | "=" | "," | "}" | "was")
        });
        Some(member.map_or(body[0].0, |three| three[1].0))
    }
}
