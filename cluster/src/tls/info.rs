//! What a certificate says about its owner: name, nodes, role, classes, serial number and dates.
//!
//! The role is the DNS name `<role>.quorate`. Released nodes know only `operator.quorate`, and so
//! refuse the lesser roles. A reader's classes are URIs, `quorate:class:<name>`, because the name
//! of a class is not always a valid DNS name. Nothing here checks who signed the certificate.

use std::path::Path;

use quorate_consensus::NodeId;
use rustls::pki_types::CertificateDer;
use thiserror::Error;
use webpki::EndEntityCert;
use x509_cert::der::asn1::ObjectIdentifier;
use x509_cert::der::{AnyRef, Decode as _, Reader as _, SliceReader, Tag, Tagged as _};

use super::pem;
use super::who::{DOMAIN, Who, dates, node_named};
use crate::rights::{ISSUER_DIGITS, NAME_BYTES_MAX, UserRole, normal_serial};
use crate::text::printable;

/// The scheme of the URIs that limit a caller.
const SCHEME: &str = "quorate:";

/// The rest of such a URI, before the name of a class.
const CLASS: &str = "class:";

const COMMON_NAME: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.5.4.3");

/// The contents of a certificate, as a node reads them. Its signature is not checked.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct CertificateInfo {
    /// The common name, or without one the first DNS name; [`printable`].
    pub name: String,
    /// The nodes that may show it: usually one, and none for a user.
    pub nodes: Vec<NodeId>,
    /// Whether the arbiter of pairs may show it.
    pub is_arbiter: bool,
    /// The highest role that it names; `None` for a node or a CA.
    pub role: Option<UserRole>,
    /// The only classes that a reader may read; `None` for all.
    pub classes: Option<Vec<String>>,
    /// The serial number, as `openssl x509 -serial` prints it.
    pub serial: String,
    /// A fingerprint of its issuer's name. A serial number is unique only together with it.
    pub issuer: String,
    /// The start of its validity, seconds since the Unix epoch.
    pub begins_unix_s: u64,
    /// The end of its validity, seconds since the Unix epoch.
    pub ends_unix_s: u64,
}

/// A file that holds no certificate that a node could use.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{file}: {why}")]
#[non_exhaustive]
pub struct CertificateError {
    /// The file's path, unless it may be a key in place of a path.
    pub file: String,
    /// What is wrong with it.
    pub why: String,
}

impl CertificateInfo {
    /// Reads the first certificate of a file in PEM, or of the PEM text itself.
    ///
    /// # Errors
    ///
    /// [`CertificateError`] if the file cannot be read, or the limits in the certificate are ones
    /// that no node accepts.
    pub fn read(file: impl AsRef<Path>) -> Result<Self, CertificateError> {
        let file = file.as_ref();
        let read = pem::certificates(file).and_then(|chain| Self::of(&chain[0]));
        read.map_err(|why| CertificateError { file: printable(&pem::shown(file)).into(), why })
    }

    /// The URI that lists a class in a reader's certificate.
    pub fn class_uri(class: &str) -> String {
        let escaped = |byte: u8| match byte {
            b'0'..=b'9' | b'a'..=b'z' | b'A'..=b'Z' | b'_' | b'-' | b'.' => char::from(byte).into(),
            _ => format!("%{byte:02X}"),
        };
        format!("{SCHEME}{CLASS}{}", class.bytes().map(escaped).collect::<String>())
    }

    /// Fails for a limit that is not understood, so that no limit is ever ignored.
    pub(crate) fn of(certificate: &CertificateDer<'_>) -> Result<Self, String> {
        let no_good = |error| format!("the certificate is invalid: {error}");
        let end = EndEntityCert::try_from(certificate).map_err(no_good)?;
        let (begin, finish) = dates(certificate).map_err(no_good)?;
        let is_named = |role: &UserRole| {
            end.valid_dns_names().any(|name| name.strip_suffix(DOMAIN) == Some(role.name()))
        };
        let role = UserRole::ALL.into_iter().rev().find(is_named);
        let classes = end.valid_uri_names().filter_map(limit).collect::<Result<Vec<_>, _>>()?;
        if !classes.is_empty() && role != Some(UserRole::Reader) {
            return Err("the certificate lists classes, which is allowed only for the role reader"
                .to_owned());
        }
        let name =
            common_name(end.subject()).or_else(|| end.valid_dns_names().next().map(From::from));
        let mut name = printable(&name.unwrap_or_default()).into_owned();
        while name.len() > NAME_BYTES_MAX {
            name.pop();
        }
        let digits: String = end.serial().iter().map(|byte| format!("{byte:02X}")).collect();
        Ok(Self {
            name,
            nodes: end.valid_dns_names().filter_map(node_named).collect(),
            is_arbiter: Who::Arbiter.is_named_by(certificate),
            role,
            classes: Some(classes).filter(|classes| !classes.is_empty()),
            serial: normal_serial(&digits),
            issuer: fingerprint(end.issuer()),
            begins_unix_s: begin.as_secs(),
            ends_unix_s: finish.as_secs(),
        })
    }
}

/// The issuers of all certificates of a chain.
pub(crate) fn issuers(chain: &[CertificateDer<'_>]) -> Vec<String> {
    let parsed = chain.iter().filter_map(|one| EndEntityCert::try_from(one).ok());
    parsed.map(|one| fingerprint(one.issuer())).collect()
}

/// The start of the SHA-256 of a distinguished name. Revocations store it, so it never changes.
pub(super) fn fingerprint(name: &[u8]) -> String {
    let digest = ring::digest::digest(&ring::digest::SHA256, name);
    digest.as_ref()[..ISSUER_DIGITS / 2].iter().map(|byte| format!("{byte:02X}")).collect()
}

/// The class that a URI lists; `None` if the URI is of another scheme.
fn limit(uri: &str) -> Option<Result<String, String>> {
    let (scheme, rest) = uri.split_at_checked(SCHEME.len())?;
    let class = rest.strip_prefix(CLASS).and_then(unescaped);
    let class = class.filter(|class| !class.is_empty() && printable(class) == **class);
    let unknown = || format!("the certificate has the URI {uri:?}, not {SCHEME}{CLASS}NAME");
    scheme.eq_ignore_ascii_case(SCHEME).then(|| class.ok_or_else(unknown))
}

/// Undoes the percent-encoding of a URI.
fn unescaped(text: &str) -> Option<String> {
    let mut parts = text.split('%');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (digits, rest) = part.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        bytes.extend(rest.bytes());
    }
    String::from_utf8(bytes).ok()
}

/// The last common name of a subject, which is the most specific one.
fn common_name(subject: &[u8]) -> Option<String> {
    let mut found = None;
    for attribute in values(subject).flat_map(|set| values(set.value())) {
        let mut parts = values(attribute.value());
        if parts.next()?.value() != COMMON_NAME.as_bytes() {
            continue;
        }
        let text = parts.next()?;
        found = Some(if text.tag() == Tag::BmpString {
            let units = text.value().as_chunks().0.iter().copied().map(u16::from_be_bytes);
            String::from_utf16_lossy(&units.collect::<Vec<_>>())
        } else {
            String::from_utf8_lossy(text.value()).into_owned()
        });
    }
    found.filter(|name| !name.is_empty())
}

/// The DER values that follow each other in `bytes`, up to the first that is malformed.
fn values(bytes: &[u8]) -> impl Iterator<Item = AnyRef<'_>> {
    let mut reader = SliceReader::new(bytes).ok();
    std::iter::from_fn(move || {
        AnyRef::decode(reader.as_mut().filter(|reader| !reader.is_finished())?).ok()
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use rcgen::{CertificateParams, DnType, KeyPair, SanType};

    use super::*;

    fn read(name: &str, hosts: &[&str], uris: &[&str]) -> Result<CertificateInfo, String> {
        let hosts: Vec<String> = hosts.iter().map(|host| (*host).to_owned()).collect();
        let mut params = CertificateParams::new(hosts).unwrap();
        params.distinguished_name.push(DnType::OrganizationName, "a company");
        params.distinguished_name.push(DnType::CommonName, name);
        params.serial_number = Some(vec![0x80, 0x01].into());
        let uris = uris.iter().map(|uri| SanType::URI((*uri).try_into().unwrap()));
        params.subject_alt_names.extend(uris);
        CertificateInfo::of(params.self_signed(&KeyPair::generate().unwrap()).unwrap().der())
    }

    #[test]
    fn only_a_whole_dns_name_gives_a_role() {
        let role = |name, hosts: &[&str]| read(name, hosts, &[]).unwrap().role;
        assert_eq!(role("ann", &["example.org", "writer.quorate"]), Some(UserRole::Writer));
        assert_eq!(role("ann", &["operator.quorate", "reader.quorate"]), Some(UserRole::Operator));
        for host in ["*.quorate", "ann.operator.quorate", "operator.quorate.org", "node-0.quorate"]
        {
            assert_eq!(role("operator.quorate", &[host]), None, "{host}");
        }
    }

    #[test]
    fn names_are_printable_and_classes_come_back_as_they_were_written() {
        let classes = ["Orders", "order lines, 100%", "caf\u{e9}"];
        let uris = classes.map(CertificateInfo::class_uri);
        let uris = [&*uris[0], &uris[1], &uris[2], "spiffe://example.org/ann"];
        let info = read("ann\n\u{1b}[2J", &["reader.quorate"], &uris).unwrap();
        assert_eq!((&*info.name, &*info.serial), ("ann\\n\\u{1b}[2J", "8001"));
        assert_eq!(info.classes.unwrap(), classes);
        assert_eq!(read(&"\u{e9}".repeat(999), &[], &[]).unwrap().name.len(), NAME_BYTES_MAX);
    }

    #[test]
    fn a_limit_that_is_not_understood_is_refused() {
        for uri in ["quorate:table:A", "QUORATE:class:", "quorate:class:%4", "quorate:class:%0A"] {
            assert!(read("ann", &["reader.quorate"], &[uri]).is_err(), "{uri}");
        }
        for host in ["writer.quorate", "operator.quorate", "node-0.quorate"] {
            assert!(read("ann", &[host], &["quorate:class:A"]).is_err(), "{host}");
        }
    }
}
