//! The owner of a certificate, and the verification of its chain.
//!
//! A library checks signatures and dates. This module limits the length of a chain, and decides
//! which name a certificate must have. Names are compared whole, so `*.quorate` matches no owner.

use std::cell::Cell;
use std::fmt;
use std::sync::Arc;

use quorate_consensus::NodeId;
use quorate_engine::message::Message;
use quorate_engine::released_texts::NOT_VALID_YET;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, TrustAnchor, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, SignatureScheme,
};
use webpki::{EndEntityCert, KeyUsage, VerifiedPath};
use x509_cert::der::{AnyRef, Decode as _};
use x509_cert::time::Validity;

use super::{CertificateInfo, VerifyMode};
use crate::rights::{self, UserRole};

/// The end of every name.
pub(super) const DOMAIN: &str = ".quorate";

/// The start and the end of a period of validity.
type Dates = (UnixTime, UnixTime);

/// The owner of a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Who {
    /// The node with this id.
    Node(NodeId),
    /// Any node. No certificate needs this name.
    AnyNode,
    /// A program that is not a node, of any role.
    User,
    /// The arbiter of pairs.
    Arbiter,
}

impl fmt::Display for Who {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Who::Node(node) => write!(f, "node-{node}{DOMAIN}"),
            Who::AnyNode => write!(f, "node{DOMAIN}"),
            Who::Arbiter => write!(f, "arbiter{DOMAIN}"),
            Who::User => {
                write!(f, "operator{DOMAIN}, writer{DOMAIN}, reader{DOMAIN} or monitor{DOMAIN}")
            }
        }
    }
}

impl Who {
    /// The server name for a session to expect. Only [`Verifier`] reads it.
    pub(super) fn to_name(self) -> ServerName<'static> {
        ServerName::try_from(self.to_string()).expect("letters, digits, dots and a hyphen")
    }

    /// Whether the certificate names this owner.
    pub(crate) fn is_named_by(self, certificate: &CertificateDer<'_>) -> bool {
        names(certificate).iter().any(|name| match self {
            Who::AnyNode => is_node(name),
            Who::Node(_) | Who::Arbiter => *name == self.to_string(),
            Who::User => {
                name.strip_suffix(DOMAIN).is_some_and(|role| role.parse::<UserRole>().is_ok())
            }
        })
    }
}

/// Describes a certificate for the log: its names, and its serial number as `openssl x509 -serial`
/// prints it.
pub(crate) fn described(certificate: &CertificateDer<'_>) -> String {
    let serial = CertificateInfo::of(certificate).map(|info| info.serial).unwrap_or_default();
    format!("{}, serial {serial}", names(certificate).join(" "))
}

fn is_node(name: &str) -> bool {
    node_named(name).is_some()
}

/// The node that a DNS name stands for.
pub(super) fn node_named(name: &str) -> Option<NodeId> {
    name.strip_prefix("node-")?.strip_suffix(DOMAIN)?.parse().ok().map(NodeId)
}

/// The valid DNS names in a certificate.
fn names(certificate: &CertificateDer<'_>) -> Vec<String> {
    EndEntityCert::try_from(certificate)
        .map(|end| end.valid_dns_names().map(str::to_owned).collect())
        .unwrap_or_default()
}

/// The trusted CAs, with their periods of validity.
///
/// The library treats a trust anchor as valid forever. But `--days` of `quorate cert ca` limits how
/// long a CA may be used, so this type checks the dates.
#[derive(Debug)]
pub(super) struct Authorities {
    pub(super) anchors: Vec<TrustAnchor<'static>>,
    /// The period of validity of each anchor.
    dates: Vec<Dates>,
    /// The certificate of each anchor.
    certificates: Vec<Vec<u8>>,
}

impl Authorities {
    pub(super) fn new(certificates: &[CertificateDer<'_>]) -> Result<Self, webpki::Error> {
        let anchor = |one| webpki::anchor_from_trusted_cert(one).map(|anchor| anchor.to_owned());
        Ok(Self {
            anchors: certificates.iter().map(anchor).collect::<Result<_, _>>()?,
            dates: certificates.iter().map(dates).collect::<Result<_, _>>()?,
            certificates: certificates.iter().map(|one| one.to_vec()).collect(),
        })
    }

    /// The dates of this very certificate, if it is listed and valid now.
    fn expect_listed(&self, end: &CertificateDer<'_>, now: UnixTime) -> Result<Dates, Error> {
        let Some(at) = self.certificates.iter().position(|one| **one == **end) else {
            return Err(refusal("the certificate is not listed in ca_file_pem".to_owned()));
        };
        let (time, (not_before, not_after)) = (now, self.dates[at]);
        if time < not_before {
            return Err(CertificateError::NotValidYetContext { time, not_before }.into());
        }
        if time > not_after {
            return Err(CertificateError::ExpiredContext { time, not_after }.into());
        }
        let role = CertificateInfo::of(end).map_err(refusal)?.role;
        if let Some(role) = role.filter(|role| *role < UserRole::Operator) {
            let why = format!(
                "a certificate for the role {role} cannot be pinned, because a pinned certificate \
                 can act as any node"
            );
            return Err(refusal(why));
        }
        Ok((not_before, not_after))
    }

    /// The dates of a CA. One that was renewed with the same key appears more than once.
    fn dates_of<'a>(&'a self, anchor: &'a TrustAnchor<'_>) -> impl Iterator<Item = Dates> + Clone {
        let same = self.anchors.iter().zip(&self.dates).filter(move |(one, _)| *one == anchor);
        same.map(|(_, dates)| *dates)
    }

    /// Why a CA is not valid now, without the subject; `None` if it is valid. A CA that was renewed
    /// with the same key appears twice, and is valid if either entry is.
    fn outdated(&self, anchor: &TrustAnchor<'_>, now: UnixTime) -> Option<&'static str> {
        let mut dates = self.dates_of(anchor);
        if dates.clone().any(|(begin, end)| (begin..=end).contains(&now)) {
            None
        } else if dates.any(|(_, end)| now > end) {
            Some("expired")
        } else {
            Some(NOT_VALID_YET)
        }
    }
}

/// A certificate's period of validity. Only that field is decoded, because `x509-cert` is stricter
/// than webpki about the others.
pub(super) fn dates(
    certificate: &CertificateDer<'_>,
) -> Result<(UnixTime, UnixTime), webpki::Error> {
    EndEntityCert::try_from(certificate)?; // demands version 3, where validity is the fifth field
    let validity = || {
        let body = *Vec::<AnyRef<'_>>::from_der(certificate).ok()?.first()?;
        body.decode_as::<Vec<AnyRef<'_>>>().ok()?.get(4)?.decode_as::<Validity>().ok()
    };
    let Validity { not_before, not_after, .. } = validity().ok_or(webpki::Error::BadDerTime)?;
    let [begin, end] =
        [not_before, not_after].map(|time| UnixTime::since_unix_epoch(time.to_unix_duration()));
    (begin <= end).then_some((begin, end)).ok_or(webpki::Error::InvalidCertValidity)
}

/// Verifies the certificates of peers.
#[derive(Debug)]
pub(super) struct Verifier {
    pub(super) mode: VerifyMode,
    pub(super) authorities: Authorities,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
    /// The longest chain, the CA included.
    pub(super) depth: usize,
    pub(super) list_bytes: usize,
}

impl Verifier {
    /// Whether a chain leads to a CA, now and for this use, and how long it will.
    pub(super) fn judge(
        &self,
        end: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        now: UnixTime,
        usage: KeyUsage,
    ) -> Result<rights::Validity, Error> {
        if self.mode == VerifyMode::Pinned {
            let dates = in_seconds(self.authorities.expect_listed(end, now)?);
            return Ok(rights::Validity::new(dates, dates));
        }
        let shown = 1 + between.len();
        if shown > self.depth {
            return Err(refusal(format!(
                "the chain has {shown} certificates, more than verify_depth ({}) allows",
                self.depth
            )));
        }
        let bytes = end.len() + between.iter().map(|one| one.len()).sum::<usize>();
        if bytes > self.list_bytes {
            return Err(refusal(format!(
                "the chain has {bytes} bytes of certificates, more than max_cert_list_bytes ({}) \
                 allows",
                self.list_bytes
            )));
        }
        // The intermediates include neither the end certificate nor the CA.
        let outdated = Cell::new(None);
        let is_good = |path: &VerifiedPath<'_>| {
            if path.intermediate_certificates().count() + 2 > self.depth {
                return Err(webpki::Error::MaximumPathDepthExceeded);
            }
            outdated.set(self.authorities.outdated(path.anchor(), now));
            outdated.get().map_or(Ok(()), |_| Err(webpki::Error::UnknownIssuer))
        };
        let end = EndEntityCert::try_from(end).map_err(explained)?;
        let (algorithms, anchors) = (self.algorithms.all, &self.authorities.anchors);
        let path =
            end.verify_for_usage(algorithms, anchors, between, now, usage, None, Some(&is_good));
        match (path, outdated.get()) {
            (Ok(path), _) => Ok(self.validity(&path)),
            (Err(_), Some(why)) => {
                Err(refusal(format!("the CA that issued the certificate {why}")))
            }
            (Err(error), None) => Err(explained(error)),
        }
    }

    fn validity(&self, path: &VerifiedPath<'_>) -> rights::Validity {
        let of = |one: CertificateDer<'_>| dates(&one).map_or((0, u64::MAX), in_seconds);
        let root = self.authorities.dates_of(path.anchor()).map(in_seconds).max_by_key(|it| it.1);
        let cas = path.intermediate_certificates().map(|one| of(one.der())).chain(root);
        let ca = cas.min_by_key(|(_, end)| *end).unwrap_or_default();
        rights::Validity::new(of(path.end_entity().der()), ca)
    }
}

fn in_seconds((begin, end): Dates) -> (u64, u64) {
    (begin.as_secs(), end.as_secs())
}

fn refusal(why: impl Into<Message>) -> Error {
    CertificateError::Other(OtherError(Arc::new(why.into()))).into()
}

/// Converts a verification error. Kinds that have their own TLS alert are preserved.
fn explained(error: webpki::Error) -> Error {
    match error {
        webpki::Error::CertExpired { time, not_after } => {
            CertificateError::ExpiredContext { time, not_after }.into()
        }
        webpki::Error::CertNotValidYet { time, not_before } => {
            CertificateError::NotValidYetContext { time, not_before }.into()
        }
        // The second error comes from another CA with the same name, which is usual when one
        // program made both.
        webpki::Error::UnknownIssuer | webpki::Error::InvalidSignatureForPublicKey => {
            CertificateError::UnknownIssuer.into()
        }
        webpki::Error::MaximumPathDepthExceeded => {
            refusal("the chain to the CA is longer than verify_depth allows".to_owned())
        }
        other => refusal(
            Message::new(no_good(&other))
                .advise("Generate a suitable one with `quorate cert node`"),
        ),
    }
}

/// Why a certificate can never be used, explained for its issuer.
fn no_good(error: &webpki::Error) -> String {
    let why = match error {
        webpki::Error::CaUsedAsEndEntity => {
            "the certificate is that of a CA (the default of `openssl req -x509`), not one issued \
             by a CA"
        }
        webpki::Error::EndEntityUsedAsCa => {
            "the certificate was issued by a node's certificate, which is not a CA"
        }
        webpki::Error::RequiredEkuNotFoundContext(_) | webpki::Error::EmptyEkuExtension => {
            "the certificate's extended key usage must allow both servers and clients"
        }
        webpki::Error::UnsupportedCertVersion => {
            "the certificate uses an old X.509 version that has no names (the default of `openssl \
             x509 -req` without extensions)"
        }
        webpki::Error::UnsupportedSignatureAlgorithmContext(_)
        | webpki::Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => {
            "the certificate uses an unsupported signature algorithm, such as SHA-1"
        }
        other => return format!("the certificate is invalid: {other}"),
    };
    why.to_owned()
}

impl ClientCertVerifier for Verifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[] // a client has one certificate, so it needs no hints
    }

    fn verify_client_cert(
        &self,
        end: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        // The name is checked against the hello; see the transport's `admission` and `admin`.
        self.judge(end, between, now, KeyUsage::client_auth())?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, cert, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, cert, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        expected: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        if self.mode == VerifyMode::None {
            return Ok(ServerCertVerified::assertion());
        }
        self.judge(end, between, now, KeyUsage::server_auth())?;
        let (expected, names) = (expected.to_str(), names(end));
        let any = expected == Who::AnyNode.to_string();
        let is_named = names.iter().any(|name| *name == expected || any && is_node(name));
        if !is_named && self.mode != VerifyMode::Pinned {
            let names = if names.is_empty() { "nobody".to_owned() } else { names.join(", ") };
            return Err(refusal(format!(
                "the certificate was issued to {names}, not to {expected}"
            )));
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, cert, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, cert, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use rcgen::{CertificateParams, CustomExtension, KeyPair, date_time_ymd};

    use super::*;

    #[test]
    fn the_dates_of_a_certificate_with_a_long_serial_and_a_wide_identifier_are_read() {
        let mut params = CertificateParams::default();
        params.serial_number = Some(vec![0xff; 40].into());
        params.custom_extensions =
            vec![CustomExtension::from_oid_content(&[2, 25, 1 << 60], vec![5, 0])];
        (params.not_before, params.not_after) =
            (date_time_ymd(1970, 1, 2), date_time_ymd(2100, 1, 1));
        let certificate = params.self_signed(&KeyPair::generate().unwrap()).unwrap();
        assert!(x509_cert::Certificate::from_der(certificate.der()).is_err(), "too odd as a whole");
        let (begin, end) = dates(certificate.der()).unwrap();
        assert_eq!((begin.as_secs(), end.as_secs()), (86_400, 4_102_444_800));
    }
}
