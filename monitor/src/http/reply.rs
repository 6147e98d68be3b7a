//! Replies, and the headers that keep a browser from acting on their content.

use std::fmt::Write as _;

pub const OK: &str = "200 OK";

pub struct Reply {
    pub status: &'static str,
    pub content_type: &'static str,
    /// The directives of the content security policy behind `default-src 'none'`, each after `; `.
    pub policy: String,
    pub body: String,
}

impl Reply {
    pub fn json(status: &'static str, json: &str) -> Self {
        Self {
            status,
            content_type: "application/json",
            policy: String::new(),
            body: inert(json) + "\n",
        }
    }

    pub(super) fn bytes(&self, has_body: bool) -> Vec<u8> {
        let Self { status, content_type, policy, body } = self;
        let text = format!(
            "HTTP/1.1 {status}\r\nContent-Type: {content_type}\r\nContent-Length: {}\r\n\
             Allow: GET, HEAD\r\nCache-Control: no-store\r\nConnection: close\r\n\
             Content-Security-Policy: default-src 'none'{policy}\r\n\
             X-Content-Type-Options: nosniff\r\n\r\n{}",
            body.len(),
            if has_body { body } else { "" },
        );
        text.into_bytes()
    }
}

/// The same JSON without characters that a page or a terminal could act on.
fn inert(json: &str) -> String {
    let mut out = String::with_capacity(json.len());
    for unit in json.encode_utf16() {
        match u8::try_from(unit) {
            Ok(byte @ ..0x7f) if !b"<>&".contains(&byte) => out.push(byte.into()),
            _ => write!(out, "\\u{unit:04x}").expect("writes to a string"),
        }
    }
    out
}
