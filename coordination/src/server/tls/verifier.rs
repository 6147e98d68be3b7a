//! Decides whether a client's certificate counts.
//!
//! webpki checks the chain. It refuses two kinds of client certificates that Java accepts and that
//! openssl makes by default: version 1, and those marked as a CA. So webpki is given a normalized
//! copy with the same names, dates, key and other extensions. When it checks the signature of that
//! copy, [`OverOriginal`] checks the bytes that the issuer has signed instead. The copy follows
//! from those bytes alone, so it states nothing that the issuer did not.
//!
//! A certificate that is itself in the trust store counts within its dates. It vouches for other
//! certificates only if it is a CA.

use std::sync::Arc;

use der::{Decode, Encode};
use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key};
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
    SubjectPublicKeyInfoDer, TrustAnchor, UnixTime,
};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, SignatureScheme,
};
use webpki::{EndEntityCert, KeyUsage, RawPublicKeyEntity};

use super::certificate::Certificate;
use super::{ClientAuth, Fault};

/// The most certificates that a client may show beside its own.
const INTERMEDIATES_MAX: usize = 8;

/// Java refuses a handshake message beyond 32 KiB, so a longer list of issuers is not sent.
const HINT_BYTES_MAX: usize = 16 << 10;

#[derive(Debug)]
pub(super) struct Verifier {
    trusted: Vec<CertificateDer<'static>>,
    anchors: Vec<TrustAnchor<'static>>,
    hints: Vec<DistinguishedName>,
    auth: ClientAuth,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    pub(super) fn new(
        trusted: Vec<CertificateDer<'static>>,
        auth: ClientAuth,
        algorithms: WebPkiSupportedAlgorithms,
    ) -> Result<Self, Fault> {
        let (mut anchors, mut hints) = (Vec::new(), Vec::<DistinguishedName>::new());
        for bytes in &trusted {
            let certificate = Certificate::from_der(bytes)?;
            if certificate.may_issue()? {
                let anchor = webpki::anchor_from_trusted_cert(bytes).map_err(|_| Fault::Damaged)?;
                anchors.push(anchor.to_owned());
                hints.push(certificate.body.subject.to_der()?.into());
            } else {
                hints.push(certificate.body.issuer.to_der()?.into());
            }
        }
        if hints.iter().map(|name| name.as_ref().len()).sum::<usize>() > HINT_BYTES_MAX {
            hints.clear();
        }
        Ok(Self { trusted, anchors, hints, auth, algorithms })
    }

    fn verify_chain(
        &self,
        certificate: &Certificate<'_>,
        between: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let normalized = certificate.normalized();
        let copy = normalized.body.to_der().map_err(malformed)?;
        let original = certificate.body.to_der().map_err(malformed)?;
        let wrap = |inner| OverOriginal { inner, copy: &copy, original: &original };
        let wrapped: Vec<_> = self.algorithms.all.iter().copied().map(wrap).collect();
        let algorithms: Vec<_> =
            wrapped.iter().map(|it| it as &dyn SignatureVerificationAlgorithm).collect();
        let whole = CertificateDer::from(normalized.to_der().map_err(malformed)?);
        let end = EndEntityCert::try_from(&whole).map_err(explained)?;
        let usage = KeyUsage::client_auth();
        end.verify_for_usage(&algorithms, &self.anchors, between, now, usage, None, None)
            .map_err(explained)?;
        Ok(())
    }
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.auth == ClientAuth::Need
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        end: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if between.len() > INTERMEDIATES_MAX {
            return Err(refusal("the chain of certificates is too long"));
        }
        let certificate = Certificate::from_der(end).map_err(malformed)?;
        if certificate.dns_names().map_err(malformed)?.into_iter().any(is_name_within_cluster) {
            return Err(refusal(
                "the certificate of a Quorate node or role is not accepted on this port",
            ));
        }
        if !certificate.validity().map_err(malformed)?.contains(&now.as_secs()) {
            return Err(refusal("the certificate has expired or is not valid yet"));
        }
        if !certificate.may_sign().map_err(malformed)? {
            return Err(CertificateError::InvalidPurpose.into());
        }
        if !self.trusted.iter().any(|trusted| trusted == end) {
            self.verify_chain(&certificate, between, now)?;
        }
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        end: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = public_key(end)?;
        let key = RawPublicKeyEntity::try_from(&key).map_err(explained)?;
        // A scheme of TLS 1.2 does not name the curve, so it stands for several algorithms.
        let schemes = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        schemes
            .flat_map(|(_, algorithms)| *algorithms)
            .any(|algorithm| key.verify_signature(*algorithm, message, signed.signature()).is_ok())
            .then(HandshakeSignatureValid::assertion)
            .ok_or(CertificateError::BadSignature.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        end: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature_with_raw_key(message, &public_key(end)?, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

fn public_key(certificate: &[u8]) -> Result<SubjectPublicKeyInfoDer<'static>, Error> {
    let key = Certificate::from_der(certificate).and_then(|it| it.body.public_key.to_der());
    key.map(Into::into).map_err(malformed)
}

/// The nodes' port admits these names only, so no certificate opens both ports.
fn is_name_within_cluster(mut name: String) -> bool {
    name.make_ascii_lowercase();
    let node = name.strip_prefix("node-").and_then(|rest| rest.strip_suffix(".quorate"));
    let role = name.strip_suffix(".quorate").map(str::parse::<quorate::UserRole>);
    role.is_some_and(|role| role.is_ok()) || node.is_some_and(|id| id.parse::<u32>().is_ok())
}

/// See the module.
#[derive(Debug)]
struct OverOriginal<'a> {
    inner: &'static dyn SignatureVerificationAlgorithm,
    copy: &'a [u8],
    original: &'a [u8],
}

impl SignatureVerificationAlgorithm for OverOriginal<'_> {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        // The copy cannot serve as an intermediate too: without basic constraints it is no CA.
        let message = if message == self.copy { self.original } else { message };
        self.inner.verify_signature(public_key, message, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.inner.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.inner.signature_alg_id()
    }
}

fn refusal(reason: &str) -> Error {
    let reason: Box<dyn std::error::Error + Send + Sync> = reason.into();
    CertificateError::Other(OtherError(Arc::from(reason))).into()
}

fn explained(error: webpki::Error) -> Error {
    match error {
        webpki::Error::UnknownIssuer => CertificateError::UnknownIssuer.into(),
        other => refusal(&other.to_string()),
    }
}

fn malformed(_: der::Error) -> Error {
    CertificateError::BadEncoding.into()
}
