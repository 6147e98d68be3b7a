//! The fields of an X.509 certificate of any version. Nothing here decides about trust.
//!
//! `x509-cert` decodes a field only when it is needed. Its type for a whole certificate would
//! refuse some that Java and webpki accept: one whose extension has a UUID as its identifier, say.

use std::ops::RangeInclusive;

use der::asn1::{AnyRef, BitStringRef};
use der::oid::{AssociatedOid, ObjectIdentifier};
use der::{Decode, Encode, Sequence};
use x509_cert::Version;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{BasicConstraints, KeyUsage, SubjectAltName};
use x509_cert::time::Validity;

#[derive(Clone, Sequence)]
pub(super) struct Certificate<'a> {
    pub(super) body: Body<'a>,
    algorithm: AnyRef<'a>,
    signature: AnyRef<'a>,
}

/// The part that the issuer has signed (RFC 5280, 4.1). It encodes to the bytes that it came from.
#[derive(Clone, Sequence)]
pub(super) struct Body<'a> {
    /// Version 1 leaves it out.
    #[asn1(context_specific = "0", optional = "true")]
    version: Option<Version>,
    serial: AnyRef<'a>,
    algorithm: AnyRef<'a>,
    pub(super) issuer: AnyRef<'a>,
    validity: AnyRef<'a>,
    pub(super) subject: AnyRef<'a>,
    pub(super) public_key: AnyRef<'a>,
    #[asn1(context_specific = "1", tag_mode = "IMPLICIT", optional = "true")]
    issuer_id: Option<BitStringRef<'a>>,
    #[asn1(context_specific = "2", tag_mode = "IMPLICIT", optional = "true")]
    subject_id: Option<BitStringRef<'a>>,
    #[asn1(context_specific = "3", optional = "true")]
    extensions: Option<Vec<Extension<'a>>>,
}

/// The identifier, perhaps the mark "critical", and the value.
type Extension<'a> = Vec<AnyRef<'a>>;

impl<'a> Certificate<'a> {
    fn extension<T: Decode<'a, Error = der::Error>>(
        &self,
        id: ObjectIdentifier,
    ) -> der::Result<Option<T>> {
        let found = self.body.extensions.iter().flatten().find(|it| has_id(it, id));
        found.and_then(|it| it.last()).map(|value| T::from_der(value.value())).transpose()
    }

    pub(super) fn may_sign(&self) -> der::Result<bool> {
        Ok(self.extension::<KeyUsage>(KeyUsage::OID)?.is_none_or(|it| it.digital_signature()))
    }

    /// Version 1 cannot say that it is a CA, so a self-issued certificate counts as one.
    pub(super) fn may_issue(&self) -> der::Result<bool> {
        // The library's `BasicConstraints` refuses a path length beyond 255.
        let Some(constraints) = self.extension::<Vec<AnyRef<'_>>>(BasicConstraints::OID)? else {
            return Ok(self.body.version.is_none() && self.body.issuer == self.body.subject);
        };
        Ok(constraints.first().is_some_and(|is_ca| is_ca.decode_as() == Ok(true))
            && self.extension::<KeyUsage>(KeyUsage::OID)?.is_none_or(|it| it.key_cert_sign()))
    }

    /// A name that the library cannot decode, such as one beyond ASCII, is passed over.
    pub(super) fn dns_names(&self) -> der::Result<Vec<String>> {
        let names = self.extension::<Vec<AnyRef<'_>>>(SubjectAltName::OID)?.unwrap_or_default();
        let dns_name = |name: AnyRef<'_>| match GeneralName::from_der(&name.to_der().ok()?) {
            Ok(GeneralName::DnsName(name)) => Some(name.to_string()),
            _ => None,
        };
        Ok(names.into_iter().filter_map(dns_name).collect())
    }

    /// The seconds since 1970 in which it is valid.
    pub(super) fn validity(&self) -> der::Result<RangeInclusive<u64>> {
        let Validity { not_before, not_after, .. } = self.body.validity.decode_as::<Validity>()?;
        Ok(not_before.to_unix_duration().as_secs()..=not_after.to_unix_duration().as_secs())
    }

    /// The same statements as version 3 and without basic constraints, with the old signature.
    pub(super) fn normalized(&self) -> Self {
        let mut kept = self.body.extensions.clone().unwrap_or_default();
        kept.retain(|extension| !has_id(extension, BasicConstraints::OID));
        let (version, extensions) = (Some(Version::V3), Some(kept).filter(|it| !it.is_empty()));
        let body = Body { version, issuer_id: None, subject_id: None, extensions, ..self.body };
        Self { body, ..*self }
    }
}

fn has_id(extension: &Extension<'_>, id: ObjectIdentifier) -> bool {
    extension.first().is_some_and(|own| own.value() == id.as_bytes())
}
