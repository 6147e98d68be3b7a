//! The server's side of SASL DIGEST-MD5 (RFC 2831), for authentication only, as ZooKeeper uses it.

use std::collections::BTreeMap;

use md5::{Digest, Md5};
use subtle::ConstantTimeEq;

use crate::options::SaslUsers;

/// The RFC's limit.
const RESPONSE_BYTES_MAX: usize = 4096;

pub(super) fn challenge(nonce: u128) -> String {
    format!(
        r#"realm="zk-sasl-md5",nonce="{nonce:032x}",qop="auth",charset=utf-8,algorithm=md5-sess"#
    )
}

fn hex(digest: impl Into<[u8; 16]>) -> String {
    format!("{:032x}", u128::from_be_bytes(digest.into()))
}

/// The user that a response proves, and the server's own proof for the client.
pub(super) fn verify(response: &[u8], nonce: &str, users: &SaslUsers) -> Option<(String, String)> {
    let fields = parse(response)?;
    let field = |name| fields.get(name).map(String::as_str);
    let (user, cnonce, uri) = (field("username")?, field("cnonce")?, field("digest-uri")?);
    if field("nonce")? != nonce
        || field("nc")? != "00000001"
        || field("qop").is_some_and(|qop| qop != "auth")
        || field("authzid").is_some_and(|other| other != user)
    {
        return None;
    }
    let secret = format!("{user}:{}:{}", field("realm").unwrap_or(""), users.0.get(user)?);
    let authzid = field("authzid").map(|id| format!(":{id}")).unwrap_or_default();
    let proof = |secret: &[u8], method: &str| {
        let a1 = Md5::new().chain_update(Md5::digest(secret));
        let a1 = a1.chain_update(format!(":{nonce}:{cnonce}{authzid}")).finalize();
        let (a1, a2) = (hex(a1), hex(Md5::digest(format!("{method}:{uri}"))));
        hex(Md5::digest(format!("{a1}:{nonce}:00000001:{cnonce}:auth:{a2}")))
    };
    // The RFC hashes text in Latin-1 where that is possible. Many clients always take UTF-8.
    let latin1: Option<Vec<u8>> = secret.chars().map(|c| u8::try_from(c).ok()).collect();
    let given = field("response")?.as_bytes();
    let mut spellings = std::iter::once(secret.into_bytes()).chain(latin1);
    let secret = spellings.find(|it| proof(it, "AUTHENTICATE").as_bytes().ct_eq(given).into())?;
    Some((user.to_owned(), format!("rspauth={}", proof(&secret, ""))))
}

/// Reads `name=value,name="quoted value"`. A name that comes twice is refused.
fn parse(response: &[u8]) -> Option<BTreeMap<&str, String>> {
    let mut rest =
        std::str::from_utf8(response).ok().filter(|it| it.len() <= RESPONSE_BYTES_MAX)?;
    let mut fields = BTreeMap::new();
    while let Some((name, after)) = rest.split_once('=') {
        let (mut chars, mut value, mut is_quoted) = (after.chars(), String::new(), false);
        while let Some(c) = chars.next() {
            match c {
                '"' => is_quoted = !is_quoted,
                '\\' if is_quoted => value.push(chars.next()?),
                ',' if !is_quoted => break,
                c if is_quoted || !c.is_ascii_whitespace() => value.push(c),
                _ => {}
            }
        }
        if is_quoted || fields.insert(name.trim(), value).is_some() {
            return None;
        }
        rest = chars.as_str();
    }
    Some(fields)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The values of the example in section 4 of RFC 2831.
    const NONCE: &str = "OA6MG9tEQGm2hh";
    const RESPONSE: &str = "username=\"chris\",realm=\"elwood.innosoft.com\",nc=00000001,\
        nonce=\"OA6MG9tEQGm2hh\",cnonce=\"OA6MHXh6VqTrRk\",digest-uri=\"imap/elwood.innosoft.com\",\
        qop=auth,response=d388dad90d4bbd760a152321f2143af7";

    fn verified(response: &str, nonce: &str, password: &str) -> Option<(String, String)> {
        let mut users = SaslUsers::default();
        users.insert("chris", password);
        verify(response.as_bytes(), nonce, &users)
    }

    #[test]
    fn the_example_of_the_rfc_is_accepted() {
        let proof = "rspauth=ea40f60335c427b5527b84dbabcdfffd";
        assert_eq!(verified(RESPONSE, NONCE, "secret"), Some(("chris".into(), proof.into())));
    }

    #[test]
    fn a_wrong_replayed_or_incomplete_response_is_refused() {
        assert_eq!(verified(RESPONSE, NONCE, "Secret"), None);
        assert_eq!(verified(RESPONSE, "another", "secret"), None);
        for more in [",authzid=\"super\"", ",username=\"super\""] {
            assert_eq!(verified(&format!("{RESPONSE}{more}"), NONCE, "secret"), None);
        }
        for length in 0..RESPONSE.len() {
            assert_eq!(verified(&RESPONSE[..length], NONCE, "secret"), None);
        }
    }
}
