//! A certificate's subject as Java's `X500Principal.getName()` prints it (RFC 2253).
//!
//! ACLs of the scheme `x509` hold this text, so it must match to the letter, and no value may be
//! able to pass for several attributes.

use der::asn1::{Any, AnyRef};
use der::{Encode, Tag, Tagged};
use x509_cert::attr::AttributeTypeAndValue;

pub(super) fn rfc2253(name: AnyRef<'_>) -> der::Result<String> {
    let mut levels = Vec::new();
    for level in name.decode_as::<Vec<AnyRef<'_>>>()?.into_iter().rev() {
        // As a set the library would sort the attributes, and so change the text.
        let attributes: Vec<_> = AnyRef::new(Tag::Sequence, level.value())?.decode_as()?;
        levels.push(attributes.iter().map(attribute).collect::<Result<Vec<_>, _>>()?.join("+"));
    }
    Ok(levels.join(","))
}

fn attribute(AttributeTypeAndValue { oid, value }: &AttributeTypeAndValue) -> der::Result<String> {
    let id = oid.to_string();
    Ok(match (keyword(&id), text(value)) {
        (Some(keyword), Some(text)) => format!("{keyword}={}", escaped(&text)),
        (keyword, _) => {
            let digits: Vec<_> = value.to_der()?.iter().map(|byte| format!("{byte:02x}")).collect();
            format!("{}=#{}", keyword.unwrap_or(&id), digits.concat())
        }
    })
}

fn keyword(id: &str) -> Option<&'static str> {
    Some(match id {
        "2.5.4.3" => "CN",
        "2.5.4.6" => "C",
        "2.5.4.7" => "L",
        "2.5.4.8" => "ST",
        "2.5.4.9" => "STREET",
        "2.5.4.10" => "O",
        "2.5.4.11" => "OU",
        "0.9.2342.19200300.100.1.1" => "UID",
        "0.9.2342.19200300.100.1.25" => "DC",
        _ => return None,
    })
}

/// Invalid text gives `None`: replacement characters would let two subjects share a name.
fn text(value: &Any) -> Option<String> {
    match (value.tag(), value.value().as_chunks()) {
        (Tag::Utf8String | Tag::PrintableString | Tag::Ia5String | Tag::GeneralString, _) => {
            String::from_utf8(value.value().to_vec()).ok()
        }
        (Tag::TeletexString, _) => Some(value.value().iter().copied().map(char::from).collect()),
        (Tag::BmpString, (units, [])) => {
            let units = units.iter().copied().map(u16::from_be_bytes);
            char::decode_utf16(units).collect::<Result<_, _>>().ok()
        }
        _ => None,
    }
}

fn escaped(text: &str) -> String {
    const BLANKS: [char; 2] = [' ', '\r'];
    let begin = text.len() - text.trim_start_matches(BLANKS).len();
    let middle = begin..text.trim_end_matches(BLANKS).len();
    let mut out = String::new();
    for (at, char) in text.char_indices() {
        if char == '\0' {
            out.push_str("\\00");
        } else if ",=+<>#;\"\\".contains(char) || !middle.contains(&at) {
            out.extend(['\\', char]);
        } else {
            out.push(char);
        }
    }
    out
}
