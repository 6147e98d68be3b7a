//! The characters of a file to import: its encoding, and the line and column of each character.
//!
//! A file is read several times and is never in memory as a whole. Bytes that the encoding does not
//! have are an error, never a replacement character.

use std::fs::File;
use std::io::{self, Read as _, Seek as _};
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use chardetng::{EncodingDetector, Iso2022JpDetection, Utf8Detection};
use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE};

use super::datum::cited;

const CHUNK_BYTES: usize = 64 << 10;

/// The guess of a legacy encoding rests on this many bytes from the first one that is not ASCII.
const GUESS_BYTES: usize = 256 << 10;

/// A file with a known encoding.
pub(super) struct Input {
    file: File,
    encoding: &'static Encoding,
    pub(super) size_bytes: u64,
}

impl Input {
    /// Opens a file, or standard input for `-`. A guessed encoding is added to `notes`.
    pub(super) fn open(
        path: &Path,
        encoding: Option<&'static Encoding>,
        notes: &mut Vec<String>,
    ) -> Result<Input, String> {
        let file = seekable(path).map_err(|error| error.to_string())?;
        let size_bytes = file.metadata().map_err(|error| error.to_string())?.len();
        let mut input = Input { file, encoding: encoding.unwrap_or(UTF_8), size_bytes };
        let start = input.bytes(0, 4096)?;
        if let Some(kind) = other_kind(&start) {
            return Err(format!("this is {kind}"));
        }
        match (encoding, Encoding::for_bom(&start), wide(&start)) {
            (_, Some((marked, _)), _) => input.encoding = marked,
            (Some(_), ..) => {}
            (None, None, Some(wide)) => input.encoding = wide,
            (None, None, None) => input.guess(notes)?,
        }
        Ok(input)
    }

    /// The characters from the start.
    pub(super) fn text(&self) -> Text<'_> {
        Text::new(Some((self, self.encoding.new_decoder_with_bom_removal())), String::new())
    }

    fn bytes(&self, offset: u64, count: usize) -> Result<Vec<u8>, String> {
        let mut bytes = vec![0; count.min(self.size_bytes.saturating_sub(offset) as usize)];
        self.file.read_exact_at(&mut bytes, offset).map_err(|error| error.to_string())?;
        Ok(bytes)
    }

    /// Keeps UTF-8 if the whole file is that, else takes the likeliest legacy encoding.
    fn guess(&mut self, notes: &mut Vec<String>) -> Result<(), String> {
        let (mut offset, mut wide_bytes) = (0, 0);
        let first_bad = loop {
            let chunk = self.bytes(offset, CHUNK_BYTES)?;
            let valid = Encoding::utf8_valid_up_to(&chunk);
            wide_bytes += chunk[..valid].iter().filter(|byte| !byte.is_ascii()).count();
            offset += valid as u64;
            if chunk.is_empty() {
                return Ok(());
            } else if valid == 0 {
                break offset;
            }
        };
        let sample = self.bytes(first_bad.saturating_sub(64), GUESS_BYTES)?;
        let (mut good, mut bad) = (wide_bytes, 0);
        for chunk in sample.utf8_chunks() {
            good += chunk.valid().bytes().filter(|byte| !byte.is_ascii()).count();
            bad += chunk.invalid().len();
        }
        if good > 2 * bad {
            return Ok(()); // damaged UTF-8: reading it names the place
        }
        let mut detector = EncodingDetector::new(Iso2022JpDetection::Deny);
        detector.feed(&sample, sample.len() < GUESS_BYTES);
        self.encoding = detector.guess(None, Utf8Detection::Deny);
        let (decoded, _) = self.encoding.decode_without_bom_handling(&sample);
        let mut words = decoded.split(['\n', '\r', ',', ';', '\t', '"']);
        notes.push(format!(
            "the file is not UTF-8 and was read as {} (sample: {}). If that is wrong, pass \
             --encoding NAME",
            self.encoding.name(),
            cited(words.find(|word| !word.is_ascii()).unwrap_or_default()),
        ));
        Ok(())
    }
}

/// The file itself, or a nameless copy of a pipe.
fn seekable(path: &Path) -> io::Result<File> {
    let mut from: Box<dyn io::Read> = if path == Path::new("-") {
        Box::new(io::stdin())
    } else {
        let file = File::open(path)?;
        if file.metadata()?.is_file() {
            return Ok(file);
        }
        Box::new(file)
    };
    let mut copy = tempfile::tempfile()?;
    io::copy(from.by_ref(), &mut copy)?;
    copy.rewind()?;
    Ok(copy)
}

fn other_kind(start: &[u8]) -> Option<&'static str> {
    let kinds: [(&[u8], &str); 6] = [
        (b"PK\x03\x04", "a ZIP archive or a workbook. Extract it, or save the sheet as CSV"),
        (b"\xd0\xcf\x11\xe0", "an Excel workbook. Save the sheet as CSV"),
        (
            b"\x1f\x8b",
            "compressed with gzip. Decompress it, or pipe it from zcat and pass - as the file",
        ),
        (b"PAR1\x15", "a Parquet file. Convert it to CSV or JSON"),
        (
            b"SQLite format 3\0",
            "a SQLite database. Export its tables as CSV, or use `quorate sqlite import`",
        ),
        (b"\xff\xfe\0\0", "UTF-32. Convert it to UTF-8"),
    ];
    kinds.iter().find(|(magic, _)| start.starts_with(magic)).map(|(_, kind)| *kind)
}

/// UTF-16 without a byte order mark shows by the zero bytes of its ASCII characters.
fn wide(start: &[u8]) -> Option<&'static Encoding> {
    let zeros = |first| start.iter().skip(first).step_by(2).filter(|byte| **byte == 0).count();
    match (zeros(0), zeros(1)) {
        (even, odd) if odd > start.len() / 8 && odd > 4 * even => Some(UTF_16LE),
        (even, odd) if even > start.len() / 8 && even > 4 * odd => Some(UTF_16BE),
        _ => None,
    }
}

/// A stream of characters that knows its place.
pub(super) struct Text<'a> {
    /// None when `buffer` has all the rest.
    source: Option<(&'a Input, Decoder)>,
    buffer: String,
    at: usize,
    /// The encoding that lacks the bytes behind the buffer.
    malformed: Option<&'static Encoding>,
    after_return: bool,
    /// Bytes of the file that were decoded.
    pub(super) offset: u64,
    /// The position of the next character, from 1.
    pub(super) line: u64,
    pub(super) column: u64,
}

impl<'a> Text<'a> {
    pub(super) fn of(text: &str) -> Text<'static> {
        Text::new(None, text.to_owned())
    }

    fn new(source: Option<(&'a Input, Decoder)>, buffer: String) -> Text<'a> {
        let (malformed, after_return) = (None, false);
        Text { source, buffer, at: 0, malformed, after_return, offset: 0, line: 1, column: 1 }
    }

    pub(super) fn peek(&mut self) -> Result<Option<char>, String> {
        loop {
            match self.buffer.as_bytes().get(self.at).copied() {
                Some(byte) if byte < 0x80 => return Ok(Some(byte as char)),
                Some(_) => return Ok(self.buffer[self.at..].chars().next()),
                None if self.fill()? => {}
                None => return Ok(None),
            }
        }
    }

    pub(super) fn take(&mut self) -> Result<Option<char>, String> {
        let Some(char) = self.peek()? else { return Ok(None) };
        self.at += char.len_utf8();
        match char {
            '\n' if self.after_return => {}
            '\n' | '\r' => (self.line, self.column) = (self.line + 1, 1),
            _ => self.column += 1,
        }
        self.after_return = char == '\r';
        Ok(Some(char))
    }

    /// Takes characters up to a line end, one of the `stops`, or the end of the buffer.
    pub(super) fn take_run(&mut self, stops: [char; 2]) -> &str {
        // The first byte of a character is found only where a character begins.
        let [a, b] = stops.map(|stop| stop.encode_utf8(&mut [0; 4]).as_bytes()[0]);
        let rest = &self.buffer[self.at..];
        let is_stop = |byte| byte == a || byte == b || byte == b'\n' || byte == b'\r';
        let run = &rest[..rest.bytes().position(is_stop).unwrap_or(rest.len())];
        self.at += run.len();
        self.column += run.chars().count() as u64;
        self.after_return &= run.is_empty();
        run
    }

    /// Takes the next character if it is this one.
    pub(super) fn skip(&mut self, char: char) -> Result<bool, String> {
        Ok(self.peek()? == Some(char) && self.take()?.is_some())
    }

    /// The rest of the line, without its end; at most `limit` bytes of it are kept.
    pub(super) fn take_line(&mut self, limit: usize) -> Result<String, String> {
        let mut line = String::new();
        while let Some(char) = self.take()? {
            if char == '\n' || char == '\r' {
                _ = char == '\r' && self.skip('\n')?;
                break;
            } else if line.len() < limit {
                line.push(char);
            } else {
                self.take_run(['\n'; 2]);
            }
        }
        Ok(line)
    }

    /// A message about the next character.
    pub(super) fn here(&self, problem: &str) -> String {
        format!("line {}, character {}: {problem}", self.line, self.column)
    }

    fn fill(&mut self) -> Result<bool, String> {
        if let Some(encoding) = self.malformed {
            let name = encoding.name();
            return Err(self.here(&format!(
                "these bytes are not valid {name}. Fix them, or pass the file's encoding with \
                 --encoding"
            )));
        }
        let Some((input, decoder)) = &mut self.source else { return Ok(false) };
        let bytes = input.bytes(self.offset, CHUNK_BYTES)?;
        self.buffer.clear();
        self.buffer.reserve(3 * CHUNK_BYTES + 16);
        self.at = 0;
        let is_last = bytes.is_empty();
        let (result, read) =
            decoder.decode_to_string_without_replacement(&bytes, &mut self.buffer, is_last);
        self.offset += read as u64;
        if matches!(result, DecoderResult::Malformed(..)) {
            self.malformed = Some(input.encoding);
        } else if is_last {
            self.source = None;
        }
        Ok(true)
    }
}
