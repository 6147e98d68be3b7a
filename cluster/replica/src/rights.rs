//! Who calls a node, and what that caller may do: roles, callers, refusals and revocations.
//!
//! These are plain values. Certificates and secrets give a caller its role, the transport admits
//! and expels callers, and the code that carries out a request checks it with [`Caller::require`].

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use quorate_schema::Dictionary;
use thiserror::Error;

use crate::logging::info;
use crate::text::printable;

/// The log target of the events that commands show by default.
pub const AUDIT: &str = "quorate::audit";

/// The class that holds a cluster's revocations. The first revocation creates it.
pub const REVOKED_CLASS: &str = "quorate_revoked";

/// What an application that is not a node may do. Each role includes those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum UserRole {
    /// Reads the status.
    Monitor,
    /// Also reads records as a guest, and makes backups. A certificate may limit it to some
    /// classes.
    Reader,
    /// Also commits, and calls procedures.
    Writer,
    /// Also changes the schema and the members, revokes certificates, and recovers the cluster.
    Operator,
}

impl UserRole {
    /// All roles, the least first.
    pub const ALL: [Self; 4] = [Self::Monitor, Self::Reader, Self::Writer, Self::Operator];

    /// The role's name in certificates, settings and commands, such as `reader`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Monitor => "monitor",
            Self::Reader => "reader",
            Self::Writer => "writer",
            Self::Operator => "operator",
        }
    }
}

impl fmt::Display for UserRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl FromStr for UserRole {
    type Err = UnknownRole;

    fn from_str(name: &str) -> Result<Self, UnknownRole> {
        Self::ALL.into_iter().find(|role| role.name() == name).ok_or(UnknownRole)
    }
}

/// A text that names no [`UserRole`]. It is not quoted, as it may be a secret in the wrong place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error("no such role; the roles are monitor, reader, writer and operator")]
#[non_exhaustive]
pub struct UnknownRole;

/// A request that the caller's role does not allow.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Error)]
#[error("{}. Use a certificate or a secret of that role", self.cause_text())]
#[non_exhaustive]
pub struct Denied {
    /// The caller's role.
    pub has: UserRole,
    /// The least role that may make the request.
    pub needs: UserRole,
}

impl Denied {
    pub(crate) fn cause_text(self) -> String {
        format!("the caller has the role {}, but this needs the role {}", self.has, self.needs)
    }
}

/// An application that is connected to a node and is not a node itself. All texts are
/// [`printable`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Caller {
    /// The common name in its certificate. Without a certificate, the secret that it proved, such
    /// as `the reader's secret`, or `anonymous`.
    pub name: String,
    /// Its address, or at a unix socket its user.
    pub address: String,
    /// Its role: the lesser one if it showed both a certificate and a secret.
    pub role: UserRole,
    /// The only classes that it may read; `None` for all.
    pub classes: Option<Vec<String>>,
    /// The serial number of its certificate, in hexadecimal digits.
    pub serial: Option<String>,
    /// The issuers of the certificates that it has shown.
    pub issuers: Vec<String>,
}

impl Caller {
    /// A caller without a certificate.
    pub fn new(name: &str, address: &str, role: UserRole) -> Self {
        let [name, address] = [name, address].map(|text| printable(text).into_owned());
        Self { name, address, role, classes: None, serial: None, issuers: Vec::new() }
    }

    /// Checks that the caller has this role or a higher one.
    pub fn require(&self, needs: UserRole) -> Result<(), Denied> {
        if self.role >= needs { Ok(()) } else { Err(Denied { has: self.role, needs }) }
    }

    /// Logs something that this caller has done or tried.
    pub fn audit(&self, what: &str) {
        let Self { name, address: from, role, serial, .. } = self;
        info!(target: AUDIT, caller = %name, from, %role, serial, "{what}");
    }

    /// Whether a revocation, in its stored spelling, concerns this caller's certificate.
    pub fn is_meant_by(&self, revoked: &Revoked) -> bool {
        self.revocations().any(|own| own == *revoked)
    }

    /// The revocations that would concern this caller; none if it has no certificate.
    pub fn revocations(&self) -> impl Iterator<Item = Revoked> {
        self.serial.iter().flat_map(|serial| {
            Revoked::concerning(serial, &self.issuers).chain([Revoked::User(self.name.clone())])
        })
    }

    /// Whether the caller may read the class that has this name now.
    pub fn may_read(&self, class: &str) -> bool {
        let is_listed = |classes: &Vec<String>| classes.iter().any(|listed| listed == class);
        self.role >= UserRole::Reader && self.classes.as_ref().is_none_or(is_listed)
    }
}

impl fmt::Display for Caller {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.name)
    }
}

/// From when and until when a certificate is accepted, seconds since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Validity {
    /// The start of the node's certificate.
    pub certificate_begins_unix_s: u64,
    /// The end of the node's certificate.
    pub certificate_ends_unix_s: u64,
    /// Of the CA that issued it, or of an intermediate CA if that ends first.
    pub ca_begins_unix_s: u64,
    /// The end of the CA's certificate.
    pub ca_ends_unix_s: u64,
}

impl Validity {
    /// From the start and the end of each.
    pub fn new(certificate: (u64, u64), ca: (u64, u64)) -> Self {
        Self {
            certificate_begins_unix_s: certificate.0,
            certificate_ends_unix_s: certificate.1,
            ca_begins_unix_s: ca.0,
            ca_ends_unix_s: ca.1,
        }
    }

    /// The earlier of the two ends.
    pub fn ends_unix_s(self) -> u64 {
        self.certificate_ends_unix_s.min(self.ca_ends_unix_s)
    }
}

/// The longest name of a user, bytes: 64 characters, which is the limit of a common name.
pub const NAME_BYTES_MAX: usize = 256;

/// The longest serial number, hexadecimal digits. The standard allows 40, and some CAs take more.
const SERIAL_DIGITS_MAX: usize = 128;

/// The length of the fingerprint of an issuer's name, hexadecimal digits.
pub const ISSUER_DIGITS: usize = 32;

/// The certificates that a revocation concerns.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum Revoked {
    /// The certificate with this serial number, a user's or a node's. The digits are hexadecimal,
    /// as `quorate cert show` and `openssl x509 -serial` print them; colons may separate them.
    /// It concerns the CAs that the asked node trusts now, and no later one.
    Serial(String),
    /// All users' certificates with this common name, also those that are issued later.
    User(String),
    /// One CA's certificate with this serial number.
    Issued {
        /// As `CertificateInfo::issuer` has it.
        issuer: String,
        /// As for [`Revoked::Serial`].
        serial: String,
    },
}

impl Revoked {
    /// The stored revocations that concern a certificate whose chain has these issuers. A stored
    /// `Serial` concerns all issuers.
    #[doc(hidden)]
    pub fn concerning(serial: &str, issuers: &[String]) -> impl Iterator<Item = Self> {
        let issued =
            |issuer: &String| Self::Issued { issuer: issuer.clone(), serial: serial.into() };
        issuers.iter().map(issued).chain([Self::Serial(serial.to_owned())])
    }

    /// The serial number, or the user's name.
    #[doc(hidden)]
    pub fn subject(&self) -> &String {
        let (Self::Serial(text) | Self::User(text) | Self::Issued { serial: text, .. }) = self;
        text
    }

    /// The same without an issuer.
    #[doc(hidden)]
    pub fn of_any_issuer(&self) -> Self {
        match self {
            Self::Issued { serial, .. } => Self::Serial(serial.clone()),
            other => other.clone(),
        }
    }

    /// Whether reinstating this takes back a stored revocation.
    #[doc(hidden)]
    pub fn takes_back(&self, stored: &Self) -> bool {
        self == stored || self.of_any_issuer() == *stored || *self == stored.of_any_issuer()
    }

    /// The one spelling that is stored and compared. The error says why there is none.
    #[doc(hidden)]
    pub fn normal(&self) -> Result<Self, String> {
        match self {
            Self::Serial(serial) => checked_serial(serial).map(Self::Serial),
            Self::Issued { issuer, serial } => {
                // A name in its place would revoke nothing, and say that it did.
                if issuer.len() != ISSUER_DIGITS || !is_hex(issuer) {
                    return Err(format!(
                        "an issuer must have {ISSUER_DIGITS} hexadecimal digits. Use the value of \
                         CertificateInfo::issuer"
                    ));
                }
                let issuer = issuer.to_ascii_uppercase();
                Ok(Self::Issued { issuer, serial: checked_serial(serial)? })
            }
            Self::User(name) => {
                let name = printable(name);
                if !(1..=NAME_BYTES_MAX).contains(&name.len()) {
                    return Err(format!("a user name must have 1 to {NAME_BYTES_MAX} bytes"));
                }
                if name.strip_prefix("node-").is_some_and(|id| id.parse::<u32>().is_ok()) {
                    return Err(format!(
                        "{name} is a node, not a user. Pass the serial number of its certificate"
                    ));
                }
                Ok(Self::User(name.into_owned()))
            }
        }
    }
}

impl fmt::Display for Revoked {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Serial(serial) | Self::Issued { serial, .. } => {
                write!(f, "serial {}", printable(serial))
            }
            Self::User(name) => write!(f, "user {}", printable(name)),
        }
    }
}

/// Hexadecimal digits as OpenSSL prints a serial number: capitals, whole bytes, no zero byte first.
pub fn normal_serial(digits: &str) -> String {
    let digits = digits.trim_start_matches('0').to_ascii_uppercase();
    format!("{digits:0>width$}", width = digits.len().next_multiple_of(2).max(2))
}

fn checked_serial(serial: &str) -> Result<String, String> {
    let digits = serial.strip_prefix("0x").unwrap_or(serial).replace(':', "");
    if !is_hex(&digits) || !(1..=SERIAL_DIGITS_MAX).contains(&digits.len()) {
        return Err(format!(
            "a serial number must have 1 to {SERIAL_DIGITS_MAX} hexadecimal digits, as printed by \
             `quorate cert show`"
        ));
    }
    Ok(normal_serial(&digits))
}

fn is_hex(text: &str) -> bool {
    text.bytes().all(|digit| digit.is_ascii_hexdigit())
}

/// The names that a change has removed and added, for the audit log: `-orders.note +orders.remark`.
pub fn described_change(before: &Dictionary, after: &Dictionary) -> String {
    let names = |dictionary: &Dictionary| {
        let mut names = BTreeSet::new();
        for class in dictionary.live_classes() {
            let fields = dictionary.live_fields(class).map(|(_, field)| &field.name);
            let members = fields.chain(class.indexes.iter().map(|index| &index.name));
            let parts = members.map(|name| format!(".{name}")).chain([String::new()]);
            names.extend(parts.map(|part| (class.name.clone(), part)));
        }
        names
    };
    let (before, after, mut words) = (names(before), names(after), Vec::new());
    for (sign, with, without) in [('-', &before, &after), ('+', &after, &before)] {
        for (class, part) in with.difference(without) {
            if part.is_empty() || without.contains(&(class.clone(), String::new())) {
                words.push(format!("{sign}{class}{part}"));
            }
        }
    }
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_serial_number_has_one_stored_spelling() {
        let normal = |serial: &str| Revoked::Serial(serial.to_owned()).normal();
        for spelling in ["0A1B", "a1b", "00:0a:1b", "0x0A1b"] {
            assert_eq!(normal(spelling), Ok(Revoked::Serial("0A1B".to_owned())));
        }
        assert_eq!(normal("000"), Ok(Revoked::Serial("00".to_owned())));
        for wrong in ["", ":", "ann.pem", "0A 1B", &"1".repeat(129)] {
            assert!(normal(wrong).is_err(), "{wrong}");
        }
    }
}
