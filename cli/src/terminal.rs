//! The terminal: its width and colours, and text that fits into it.

use std::env;
use std::io::{self, IsTerminal as _};

use unicode_width::UnicodeWidthChar as _;

pub(crate) const BOLD: &str = "\x1b[1m";
pub(crate) const DIM: &str = "\x1b[2m";

/// The abilities of standard output.
#[derive(Clone, Copy)]
pub(crate) struct Look {
    /// In columns; None if it is no terminal.
    pub(crate) width: Option<usize>,
    pub(crate) has_colour: bool,
}

impl Look {
    /// Asked before each result, because a window can be resized.
    pub(crate) fn now() -> Look {
        let is_terminal = io::stdout().is_terminal();
        let width = || comfy_table::Table::new().width().filter(|width| *width > 0).unwrap_or(80);
        let is_plain = env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty())
            || env::var_os("TERM").is_none_or(|name| name == "dumb");
        Look { width: is_terminal.then(|| width().into()), has_colour: is_terminal && !is_plain }
    }

    pub(crate) fn paint(self, style: &str, text: &str) -> String {
        let is_styled = self.has_colour && !style.is_empty();
        if is_styled { format!("{style}{text}\x1b[0m") } else { text.to_owned() }
    }
}

/// A message whose lines break between words if it goes to a terminal.
pub(crate) fn fitted(message: &str) -> String {
    let Some(width) = Look::now().width else { return message.to_owned() };
    let shown = crate::output::shown(message);
    shown.lines().flat_map(|line| wrapped(line, width)).collect::<Vec<_>>().join("\n")
}

/// Lines of at most this width, broken behind spaces where there are any.
pub(crate) fn wrapped(mut text: &str, width: usize) -> Vec<&str> {
    let mut lines = Vec::new();
    loop {
        let fitting = front(text, width.max(2));
        if fitting.len() == text.len() {
            lines.push(text);
            return lines;
        }
        let end = fitting.rfind(' ').map_or(fitting.len(), |space| space + 1);
        let (line, rest) = text.split_at(end.max(text.chars().next().map_or(0, char::len_utf8)));
        lines.push(line);
        text = rest;
    }
}

/// The longest start of a text that has at most this width.
pub(crate) fn front(text: &str, width: usize) -> &str {
    let mut used = 0;
    let beyond = text.char_indices().find(|(_, char)| {
        // This selector makes the character before it an emoji of two columns.
        used += if *char == '\u{fe0f}' { 1 } else { char.width().unwrap_or(0) };
        used > width
    });
    &text[..beyond.map_or(text.len(), |(at, _)| at)]
}
