//! Constants that mean the same to all compilers of C99 and C++17.

use quorate_schema::{ClassDef, IndexDef};
use xxhash_rust::xxh3::xxh3_64;

/// The first line of each file. Later releases recognise their files by it.
pub(crate) const BANNER: &str =
    "// Written by `quorate schema compile`. Change the schema, not this file.\n";

/// The longest string literal that C99 promises.
const STRING_BYTES_MAX: usize = 4095;

/// A string literal, for a name. Longer text needs [`array()`].
pub(crate) fn string(text: impl AsRef<[u8]>) -> String {
    format!("\"{}\"", text.as_ref().iter().map(escaped).collect::<String>())
}

/// The initializer of a `char` array that has these bytes and a closing zero.
pub(crate) fn array(text: impl AsRef<[u8]>) -> String {
    let bytes = text.as_ref();
    if bytes.is_empty() {
        return string("");
    }
    if bytes.len() <= STRING_BYTES_MAX {
        let lines = bytes.split_inclusive(|byte| *byte == b'\n');
        return lines.map(string).collect::<Vec<_>>().join("\n    ");
    }
    let mut out = "{\n".to_owned();
    for line in bytes.chunks(20) {
        let line: String = line.iter().map(|byte| format!("'{}',", escaped(byte))).collect();
        put!(out, "    {line}");
    }
    out + "    0}"
}

/// The initializer of a `quorate_index`.
pub(crate) fn index(class: &ClassDef, index: &IndexDef) -> String {
    let names = format!("{}, {}", string(&class.name), string(&index.name));
    format!("{{{names}, UINT64_C({:#018x})}}", xxh3_64(names.as_bytes()) | 1)
}

/// Octal escapes end after three digits, and question marks could form trigraphs.
fn escaped(byte: &u8) -> String {
    match byte {
        b'\n' => "\\n".to_owned(),
        b'"' | b'\'' | b'\\' | b'?' => format!("\\{}", char::from(*byte)),
        b' '..=b'~' => char::from(*byte).to_string(),
        _ => format!("\\{byte:03o}"),
    }
}
