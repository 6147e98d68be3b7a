//! Objects of a JSON file: an array of them, one on each line, or an array inside one object.
//!
//! `serde_json` cannot stream an array with the line of each item, and it rounds long numbers and
//! drops repeated keys without a word. So the values are parsed here.

use std::collections::HashSet;

use super::ROW_BYTES_MAX;
use super::datum::{Datum, cited};
use super::text::Text;

/// Deeper than structs and vectors can be, and shallow enough for the stack.
const DEPTH_MAX: usize = 100;

/// The members of an object, in the order of the file.
pub(super) type Members = Vec<(String, Datum)>;

/// Reads the objects of a file.
pub(super) struct Reader<'a> {
    pub(super) text: Text<'a>,
    place: Place,
    /// The member of the outer object that holds the rows.
    member: Option<&'a str>,
    /// Memory of the value being read.
    bytes: usize,
}

#[derive(PartialEq)]
enum Place {
    Outside,
    InArray,
    Done,
}

/// The one value that a cell holds.
pub(crate) fn parse(text: &str) -> Result<Datum, String> {
    let mut reader = Reader::new(Text::of(text), None);
    let value = reader.value(0)?;
    reader.space()?.map_or(Ok(value), |_| Err(reader.expected("the end")))
}

impl<'a> Reader<'a> {
    pub(super) fn new(text: Text<'a>, member: Option<&'a str>) -> Reader<'a> {
        Reader { text, place: Place::Outside, member, bytes: 0 }
    }

    /// The next object and the line at which it begins.
    pub(super) fn next(&mut self) -> Result<Option<(u64, Members)>, String> {
        if let (Some(member), Place::Outside) = (self.member, &self.place) {
            self.enter(member)?;
        }
        loop {
            self.bytes = 0;
            match (self.space()?, &self.place) {
                (None, Place::Outside) | (_, Place::Done) => return Ok(None),
                (Some('['), Place::Outside) => self.place = Place::InArray,
                (Some(']'), Place::InArray) if self.member.is_some() => self.place = Place::Done,
                (Some(']'), Place::InArray) => self.place = Place::Outside,
                (Some(','), Place::Outside) => {}
                (Some('{'), _) => {
                    let (line, members) = (self.text.line, self.object(0)?);
                    if self.place == Place::InArray {
                        self.comma_or(']')?;
                    }
                    return Ok(Some((line, members)));
                }
                _ => return Err(self.expected("an object for each row, such as {\"id\": 1}")),
            }
            self.text.take()?;
        }
    }

    /// Whether the last object was an item of an array.
    pub(super) fn is_in_array(&self) -> bool {
        self.place == Place::InArray
    }

    /// Goes to the array that a member of the outer object holds.
    fn enter(&mut self, member: &str) -> Result<(), String> {
        self.expect('{')?;
        while self.space()? != Some('}') {
            if self.key()? == member {
                self.place = Place::InArray;
                return self.expect('[');
            }
            self.value(1)?;
            self.comma_or('}')?;
        }
        Err(format!("the outer object has no key {}", cited(member)))
    }

    fn value(&mut self, depth: usize) -> Result<Datum, String> {
        if depth > DEPTH_MAX {
            return Err(self.text.here(&format!("values are nested more than {DEPTH_MAX} deep")));
        }
        self.count(size_of::<Datum>())?;
        match self.space()? {
            Some('{') => self.object(depth).map(Datum::Object),
            Some('"') => self.string().map(Datum::Text),
            Some('[') => {
                self.text.take()?;
                let mut items = Vec::new();
                while self.space()? != Some(']') {
                    items.push(self.value(depth + 1)?);
                    self.comma_or(']')?;
                }
                self.text.take()?;
                Ok(Datum::List(items))
            }
            _ => self.word(),
        }
    }

    fn object(&mut self, depth: usize) -> Result<Members, String> {
        self.text.take()?;
        let (mut members, mut keys) = (Members::new(), HashSet::new());
        while self.space()? != Some('}') {
            let key = self.key()?;
            if !keys.insert(key.clone()) {
                return Err(self.text.here(&format!("duplicate key {}", cited(&key))));
            }
            members.push((key, self.value(depth + 1)?));
            self.comma_or('}')?;
        }
        self.text.take()?;
        Ok(members)
    }

    fn key(&mut self) -> Result<String, String> {
        if self.space()? != Some('"') {
            return Err(self.expected("a key in double quotes"));
        }
        let key = self.string()?;
        self.expect(':')?;
        Ok(key)
    }

    fn string(&mut self) -> Result<String, String> {
        let (line, column) = (self.text.line, self.text.column);
        let at_start = |problem| format!("line {line}, character {column}: {problem}");
        self.text.take()?;
        let (mut raw, mut has_escapes) = (String::new(), false);
        loop {
            match self.text.take()? {
                None | Some('\n') => {
                    return Err(at_start("this quote is not closed on the same line"));
                }
                Some('"') => break,
                Some('\\') => {
                    has_escapes = true;
                    raw.push('\\');
                    raw.extend(self.text.take()?);
                }
                Some(char) => raw.push(char),
            }
            let run = self.text.take_run(['"', '\\']);
            raw.push_str(run);
            let bytes = 1 + run.len();
            self.count(bytes)?;
        }
        if !has_escapes {
            return Ok(raw);
        }
        serde_json::from_str(&format!("\"{raw}\""))
            .map_err(|_| at_start("this string has an invalid JSON escape sequence"))
    }

    /// A number, `true`, `false` or `null`; also `NaN` and `Infinity`, which Python writes.
    fn word(&mut self) -> Result<Datum, String> {
        let (line, column) = (self.text.line, self.text.column);
        let mut word = String::new();
        while let Some(char) = self.text.peek()?
            && (char.is_ascii_alphanumeric() || "+-.".contains(char))
        {
            self.count(1)?;
            word.extend(self.text.take()?);
        }
        match word.as_str() {
            "" => Err(self.expected("a value")),
            "null" => Ok(Datum::Null),
            "true" | "false" => Ok(Datum::Boolean(word == "true")),
            _ if word.parse::<f64>().is_ok() => Ok(Datum::Number(word)),
            _ => {
                Err(format!("line {line}, character {column}: {} is not valid JSON", cited(&word)))
            }
        }
    }

    /// Passes over white space and comments, and gives the character behind them.
    fn space(&mut self) -> Result<Option<char>, String> {
        loop {
            match self.text.peek()? {
                Some(char) if char.is_whitespace() || char == '\u{feff}' => _ = self.text.take()?,
                Some('/') => {
                    self.text.take()?;
                    if !self.text.skip('/')? {
                        return Err(self.expected("a second / for a comment"));
                    }
                    self.text.take_line(0)?;
                }
                other => return Ok(other),
            }
        }
    }

    fn comma_or(&mut self, end: char) -> Result<(), String> {
        if self.space()? == Some(end) || self.text.skip(',')? {
            return Ok(());
        }
        Err(self.expected(&format!("',' or '{end}'")))
    }

    fn expect(&mut self, char: char) -> Result<(), String> {
        self.space()?;
        if self.text.skip(char)? { Ok(()) } else { Err(self.expected(&format!("'{char}'"))) }
    }

    fn expected(&mut self, wanted: &str) -> String {
        match self.text.peek() {
            Ok(Some(char)) => self.text.here(&format!("expected {wanted}, found {char:?}")),
            Ok(None) => self.text.here(&format!("expected {wanted}, found the end of the text")),
            Err(error) => error,
        }
    }

    fn count(&mut self, bytes: usize) -> Result<(), String> {
        self.bytes += bytes;
        if self.bytes > ROW_BYTES_MAX {
            return Err(self.text.here(
                "the object exceeds the maximum record size. If one of its keys contains the rows, \
                 pass --rows KEY",
            ));
        }
        Ok(())
    }
}
