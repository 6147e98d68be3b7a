//! Lines of text cut into statements and dot commands.
//!
//! Each character is looked at twice at most, so a dump of any size loads in linear time.

use super::autoids::MARK;
use super::dump::DECLARATION;

/// A statement, a dot command, or a comment of a dump that the shell obeys.
#[derive(Debug, PartialEq)]
pub(super) struct Piece {
    pub(super) text: String,
    /// The line at which it begins, from 1.
    pub(super) line: u64,
}

/// Gathers lines until a statement is complete.
#[derive(Default)]
pub(super) struct Splitter {
    /// The unfinished statement, from its first word on.
    pending: String,
    first_line: u64,
    lines: u64,
    inside: Inside,
    /// The pending statement is a trigger, whose last semicolon ends at this offset.
    trigger: Option<usize>,
}

#[derive(Clone, Copy, Default, PartialEq)]
enum Inside {
    #[default]
    Code,
    /// Text or a name, until this character.
    Quotes(char),
    Comment,
}

impl Splitter {
    /// Takes a line with its line end, and gives the pieces that it completes.
    pub(super) fn feed(&mut self, line: &str) -> Vec<Piece> {
        self.lines += 1;
        let is_obeyed = line.starts_with(DECLARATION) || line.starts_with(MARK);
        let is_command = line.trim_start().starts_with('.') || is_obeyed;
        if self.is_idle() && is_command {
            return vec![Piece { text: line.trim().to_owned(), line: self.lines }];
        }
        let (mut pieces, mut chars) = (Vec::new(), line.char_indices().peekable());
        // The start of the part of this line that belongs to the pending statement.
        let mut start = (!self.pending.is_empty()).then_some(0);
        while let Some((at, char)) = chars.next() {
            let mut then = |wanted| chars.next_if(|(_, next)| *next == wanted).is_some();
            match (self.inside, char) {
                (Inside::Quotes(end), _) if char == end => self.inside = Inside::Code,
                (Inside::Comment, '*') if then('/') => self.inside = Inside::Code,
                (Inside::Quotes(_) | Inside::Comment, _) => {}
                (_, '-') if then('-') => break,
                (_, '/') if then('*') => self.inside = Inside::Comment,
                (_, ';') => {
                    self.pending.push_str(start.take().map_or("", |start| &line[start..=at]));
                    if self.is_complete() {
                        pieces.extend(self.finish());
                    } else {
                        (start, self.trigger) = (Some(at + 1), Some(self.pending.len()));
                    }
                }
                _ if char.is_whitespace() || char == '\u{feff}' => {}
                _ => {
                    if start.is_none() {
                        (start, self.first_line) = (Some(at), self.lines);
                    }
                    self.inside = match char {
                        '\'' | '"' | '`' => Inside::Quotes(char),
                        '[' => Inside::Quotes(']'),
                        _ => Inside::Code,
                    };
                }
            }
        }
        self.pending.push_str(start.map_or("", |start| &line[start..]));
        pieces
    }

    /// At a semicolon. A trigger has some in its body, and ends with `; END;`.
    fn is_complete(&self) -> bool {
        match self.trigger {
            Some(at) => quorate_sql::split(&self.pending[at..])
                .any(|(_, last)| last.eq_ignore_ascii_case("END")),
            None => {
                !self.pending.starts_with(['C', 'c', 'E', 'e'])
                    || quorate_sql::is_complete(&self.pending)
            }
        }
    }

    /// Gives the unfinished statement, and forgets it.
    pub(super) fn finish(&mut self) -> Option<Piece> {
        (self.inside, self.trigger) = (Inside::Code, None);
        let text = std::mem::take(&mut self.pending);
        (!text.is_empty()).then_some(Piece { text, line: self.first_line })
    }

    /// Whether no statement or comment has begun.
    pub(super) fn is_idle(&self) -> bool {
        self.pending.is_empty() && self.inside == Inside::Code
    }

    /// The quote that the statement waits for.
    pub(super) fn open_quote(&self) -> Option<char> {
        if let Inside::Quotes(end) = self.inside { Some(end) } else { None }
    }

    pub(super) fn pending(&self) -> &str {
        &self.pending
    }
}

/// The words of a dot command. Quotes keep spaces.
pub(super) fn words(command: &str) -> Result<Vec<String>, String> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<String>, None);
    // People end dot commands with a semicolon too, but `--separator ;` means it.
    let bare = command.strip_suffix(';').filter(|bare| !bare.ends_with([' ', '=']));
    for char in bare.unwrap_or(command).chars() {
        match quote {
            Some(end) if char == end => quote = None,
            None if char == '\'' || char == '"' => {
                quote = Some(char);
                word.get_or_insert_default();
            }
            None if char.is_whitespace() => words.extend(word.take()),
            _ => word.get_or_insert_default().push(char),
        }
    }
    words.extend(word);
    quote.map_or(Ok(words), |quote| Err(format!("the quote {quote} is not closed")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_semicolon_ends_a_statement_only_outside_quotes_and_comments() {
        let script =
            "-- a; b\nselect ';\n.x'';' /* ;\n; */, [;]; select 2;;\n .mode csv\nselect\n.5";
        let mut splitter = Splitter::default();
        let mut pieces: Vec<_> =
            script.split_inclusive('\n').flat_map(|l| splitter.feed(l)).collect();
        pieces.extend(splitter.finish());
        let found: Vec<_> = pieces.iter().map(|piece| (piece.line, piece.text.as_str())).collect();
        let first = "select ';\n.x'';' /* ;\n; */, [;];";
        assert_eq!(found, [(2, first), (4, "select 2;"), (5, ".mode csv"), (6, "select\n.5")]);
    }

    #[test]
    fn words_of_a_dot_command_may_be_quoted() {
        let found = words(".import 'my file.csv' --null \"\" --separator ;").expect("closed");
        assert_eq!(found, [".import", "my file.csv", "--null", "", "--separator", ";"]);
        assert_eq!(words(".tables;"), Ok(vec![".tables".to_owned()]));
        assert!(words(".read 'a").is_err());
    }
}
