//! Access control: identities, ACLs, and the rules by which one matches the other.

use std::borrow::Cow;
use std::collections::HashSet;
use std::fmt;
use std::net::IpAddr;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};

/// The longest ACL of one znode, in bytes on the wire.
pub(crate) const ACL_BYTES_MAX: usize = 60 << 10;

/// An identity: `world:anyone`, `digest:user:hash`, `ip:10.0.0.0/8`, `x509:CN=app`, `sasl:user`.
#[derive(Clone, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Id {
    /// The way in which the identity is proved.
    pub scheme: Cow<'static, str>,
    /// The identity within its scheme.
    pub name: Cow<'static, str>,
}

impl Id {
    /// Every client.
    pub const ANYONE: Id = Id { scheme: Cow::Borrowed("world"), name: Cow::Borrowed("anyone") };
    /// The identity that passes every check. No ACL can name it.
    pub(crate) const SUPER: Id = Id { scheme: Cow::Borrowed("super"), name: Cow::Borrowed("") };

    /// An identity of any scheme.
    pub fn new(scheme: &str, name: &str) -> Id {
        if (scheme, name) == ("world", "anyone") {
            return Id::ANYONE; // nearly every create names it, so it costs no allocation
        }
        Id { scheme: scheme.to_owned().into(), name: name.to_owned().into() }
    }

    /// The identity that the credentials `user:password` prove.
    pub fn digest(credentials: &[u8]) -> Id {
        let text = String::from_utf8_lossy(credentials);
        let user = text.split(':').next().unwrap_or_default();
        let hash = STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, text.as_bytes()));
        Id::new("digest", &format!("{user}:{hash}"))
    }

    /// The name without the hash of a password.
    pub fn user(&self) -> &str {
        match self.name.split_once(':') {
            Some((user, _)) if self.scheme == "digest" => user,
            _ => &self.name,
        }
    }

    fn is_authenticated(&self) -> bool {
        matches!(&*self.scheme, "digest" | "x509" | "sasl")
    }

    fn is_valid_in_acl(&self) -> bool {
        match &*self.scheme {
            "world" => self.name == "anyone",
            "digest" => self.name.trim_end_matches(':').split(':').count() == 2,
            "ip" => network(&self.name).is_some(),
            "x509" => self.name.contains('='),
            "sasl" => !self.name.is_empty(),
            _ => false,
        }
    }

    fn is_matched_by(&self, proved: &Id) -> bool {
        if self.scheme != "ip" || proved.scheme != "ip" {
            // ZooKeeper's SASL user `super` stands for every other one.
            let is_super = proved.scheme == "sasl" && proved.name == "super";
            return self == proved || is_super && self.scheme == "sasl";
        }
        let Some(((net, free_bits), (address, _))) = network(&self.name).zip(network(&proved.name))
        else {
            return false;
        };
        let difference = match (net, address) {
            (IpAddr::V4(a), IpAddr::V4(b)) => u128::from(a.to_bits() ^ b.to_bits()),
            (IpAddr::V6(a), IpAddr::V6(b)) => a.to_bits() ^ b.to_bits(),
            _ => return false,
        };
        difference.checked_shr(free_bits).unwrap_or(0) == 0
    }
}

impl fmt::Debug for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Id").field(&self.scheme).field(&self.user()).finish()
    }
}

/// Reads `address` or `address/bits`: the address, and how many of its last bits may differ.
fn network(text: &str) -> Option<(IpAddr, u32)> {
    let Some((address, bits)) = text.split_once('/') else { return Some((text.parse().ok()?, 0)) };
    let address: IpAddr = address.parse().ok()?;
    let width: u32 = if address.is_ipv4() { 32 } else { 128 };
    Some((address, width.checked_sub(bits.parse().ok()?)?))
}

/// One entry of an access control list.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Acl {
    /// The permissions, such as `Acl::READ | Acl::WRITE`.
    pub perms: i32,
    /// The identity that has them.
    pub id: Id,
}

impl Acl {
    /// Read the data, list the children, be notified of changes.
    pub const READ: i32 = 1;
    /// Set the data.
    pub const WRITE: i32 = 2;
    /// Create children.
    pub const CREATE: i32 = 4;
    /// Delete children.
    pub const DELETE: i32 = 8;
    /// Set the ACL.
    pub const ADMIN: i32 = 16;
    /// All five permissions.
    pub const ALL: i32 = 31;
    /// The list that permits everything to every client.
    pub const OPEN: &'static [Acl] = &[Acl { perms: Acl::ALL, id: Id::ANYONE }];
    /// The list that lets every client read, and nothing more.
    pub const READ_ONLY: &'static [Acl] = &[Acl { perms: Acl::READ, id: Id::ANYONE }];

    /// An entry that gives `perms` to `id`.
    pub fn new(perms: i32, id: Id) -> Acl {
        Acl { perms, id }
    }
}

/// Whether a client with these identities has at least one of `perms`.
pub(crate) fn permits(acl: &[Acl], perms: i32, ids: &[Id]) -> bool {
    let is_held = |id: &Id| *id == Id::ANYONE || ids.iter().any(|own| id.is_matched_by(own));
    acl.iter().any(|entry| entry.perms & perms != 0 && is_held(&entry.id))
        || ids.contains(&Id::SUPER)
}

/// The list to store for the list that a client gave: without repeated entries, and with the
/// client's identities in place of the scheme `auth`. `None` if the list is not valid.
pub(crate) fn resolve<'a>(given: &'a [Acl], ids: &[Id]) -> Option<Cow<'a, [Acl]>> {
    if given == Acl::OPEN {
        return Some(given.into());
    }
    let (mut seen, mut list, mut bytes) = (HashSet::new(), Vec::new(), 0);
    for entry in given.iter().filter(|entry| seen.insert(*entry)) {
        let before = list.len();
        if entry.id.scheme == "auth" {
            let own = ids.iter().filter(|id| id.is_authenticated());
            list.extend(own.map(|id| Acl::new(entry.perms, id.clone())));
        } else if entry.id.is_valid_in_acl() {
            list.push(entry.clone());
        }
        let size = |entry: &Acl| 12 + entry.id.scheme.len() + entry.id.name.len();
        bytes += list[before..].iter().map(size).sum::<usize>();
        if list.len() == before || bytes > ACL_BYTES_MAX {
            return None;
        }
    }
    (!list.is_empty()).then_some(list.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_digest_is_the_one_that_zookeeper_computes() {
        let id = Id::digest(b"super:test");
        assert_eq!(id.name, "super:D/InIHSb7yEEbrWz8b9l71RjZJU=");
        assert!(!format!("{id:?}").contains("InIH"));
    }

    #[test]
    fn a_network_matches_its_addresses_only() {
        for (net, address, expected) in [
            ("10.1.0.0/16", "10.1.255.3", true),
            ("10.1.0.0/16", "10.2.0.0", false),
            ("10.1.2.3", "10.1.2.2", false),
            ("0.0.0.0/0", "192.0.2.1", true),
            ("0.0.0.0/0", "::1", false),
            ("::/0", "fd00::1", true),
            ("fd00::/8", "fe00::1", false),
            ("10.0.0.0/33", "10.0.0.0", false),
        ] {
            let acl = [Acl::new(Acl::READ, Id::new("ip", net))];
            assert_eq!(permits(&acl, Acl::READ, &[Id::new("ip", address)]), expected, "{net}");
        }
    }

    #[test]
    fn an_identity_that_lacks_a_part_is_refused() {
        let ids = [Id::new("ip", "127.0.0.1"), Id::SUPER];
        for text in ["auth:", "digest:ann", "digest:ann:", "ip:host", "sasl:", "super:", "x509:"] {
            let (scheme, name) = text.split_once(':').expect("a constant");
            assert_eq!(resolve(&[Acl::new(Acl::ALL, Id::new(scheme, name))], &ids), None, "{text}");
        }
    }
}
