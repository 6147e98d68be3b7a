//! Private keys and their signatures, and the algorithms by which webpki checks those of peers.

use std::sync::Arc;

use der::asn1::AnyRef;
use der::{Encode, Tag};
use ring::rand::SystemRandom;
use ring::signature::{self, EcdsaKeyPair, Ed25519KeyPair, KeyPair, RsaEncoding, RsaKeyPair};
use rustls::SignatureScheme::{
    ECDSA_NISTP256_SHA256, ECDSA_NISTP384_SHA384, ED25519, RSA_PKCS1_SHA256, RSA_PKCS1_SHA384,
    RSA_PKCS1_SHA512, RSA_PSS_SHA256, RSA_PSS_SHA384, RSA_PSS_SHA512,
};
use rustls::crypto::{KeyProvider, WebPkiSupportedAlgorithms};
use rustls::pki_types::{AlgorithmIdentifier, PrivateKeyDer, SubjectPublicKeyInfoDer, alg_id};
use rustls::sign::{Signer, SigningKey, public_key_to_spki};
use rustls::{Error, SignatureAlgorithm, SignatureScheme};
use webpki::ring as check;

/// The schemes of RSA keys, the preferred first.
pub(crate) const RSA: &[SignatureScheme] = &[
    RSA_PSS_SHA512,
    RSA_PSS_SHA384,
    RSA_PSS_SHA256,
    RSA_PKCS1_SHA512,
    RSA_PKCS1_SHA384,
    RSA_PKCS1_SHA256,
];

/// The schemes of keys on curves.
pub(crate) const CURVES: &[SignatureScheme] =
    &[ED25519, ECDSA_NISTP384_SHA384, ECDSA_NISTP256_SHA256];

pub(crate) static VERIFIERS: WebPkiSupportedAlgorithms = WebPkiSupportedAlgorithms {
    all: &[
        check::ED25519,
        check::ECDSA_P256_SHA256,
        check::ECDSA_P256_SHA384,
        check::ECDSA_P384_SHA256,
        check::ECDSA_P384_SHA384,
        check::RSA_PKCS1_2048_8192_SHA256,
        check::RSA_PKCS1_2048_8192_SHA256_ABSENT_PARAMS,
        check::RSA_PKCS1_2048_8192_SHA384,
        check::RSA_PKCS1_2048_8192_SHA384_ABSENT_PARAMS,
        check::RSA_PKCS1_2048_8192_SHA512,
        check::RSA_PKCS1_2048_8192_SHA512_ABSENT_PARAMS,
        check::RSA_PSS_2048_8192_SHA256_LEGACY_KEY,
        check::RSA_PSS_2048_8192_SHA384_LEGACY_KEY,
        check::RSA_PSS_2048_8192_SHA512_LEGACY_KEY,
    ],
    // TLS 1.3 uses the first of each list. In TLS 1.2 a scheme does not name the curve.
    mapping: &[
        (ECDSA_NISTP384_SHA384, &[check::ECDSA_P384_SHA384, check::ECDSA_P256_SHA384]),
        (ECDSA_NISTP256_SHA256, &[check::ECDSA_P256_SHA256, check::ECDSA_P384_SHA256]),
        (ED25519, &[check::ED25519]),
        (RSA_PSS_SHA512, &[check::RSA_PSS_2048_8192_SHA512_LEGACY_KEY]),
        (RSA_PSS_SHA384, &[check::RSA_PSS_2048_8192_SHA384_LEGACY_KEY]),
        (RSA_PSS_SHA256, &[check::RSA_PSS_2048_8192_SHA256_LEGACY_KEY]),
        (RSA_PKCS1_SHA512, &[check::RSA_PKCS1_2048_8192_SHA512]),
        (RSA_PKCS1_SHA384, &[check::RSA_PKCS1_2048_8192_SHA384]),
        (RSA_PKCS1_SHA256, &[check::RSA_PKCS1_2048_8192_SHA256]),
    ],
};

/// Reads keys in the forms PKCS #8, PKCS #1 and SEC 1.
#[derive(Debug)]
pub(crate) struct KeyReader;

/// ring's `Debug` shows only the public half of a pair.
#[derive(Clone, Debug)]
enum Key {
    Rsa(Arc<RsaKeyPair>),
    P256(Arc<EcdsaKeyPair>),
    P384(Arc<EcdsaKeyPair>),
    Ed25519(Arc<Ed25519KeyPair>),
}

/// A key with one of its schemes.
#[derive(Debug)]
struct Chosen(Key, SignatureScheme);

impl KeyProvider for KeyReader {
    fn load_private_key(&self, der: PrivateKeyDer<'static>) -> Result<Arc<dyn SigningKey>, Error> {
        let bytes = der.secret_der();
        let key = match &der {
            PrivateKeyDer::Pkcs1(_) => RsaKeyPair::from_der(bytes).ok().map(Arc::new).map(Key::Rsa),
            PrivateKeyDer::Sec1(_) => [alg_id::ECDSA_P256, alg_id::ECDSA_P384]
                .iter()
                .find_map(|curve| read_pkcs8(&as_pkcs8(curve, bytes).ok()?)),
            _ => read_pkcs8(bytes),
        };
        let unknown = "the private key must be RSA (2048 to 4096 bits), P-256, P-384 or Ed25519";
        Ok(Arc::new(key.ok_or_else(|| Error::General(unknown.to_owned()))?))
    }
}

impl SigningKey for Key {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let own = match self {
            Self::Rsa(_) => RSA,
            Self::P256(_) => &[ECDSA_NISTP256_SHA256],
            Self::P384(_) => &[ECDSA_NISTP384_SHA384],
            Self::Ed25519(_) => &[ED25519],
        };
        let scheme = own.iter().find(|scheme| offered.contains(scheme))?;
        Some(Box::new(Chosen(self.clone(), *scheme)))
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        Some(match self {
            Self::Rsa(pair) => public_key_to_spki(&alg_id::RSA_ENCRYPTION, pair.public_key()),
            Self::P256(pair) => public_key_to_spki(&alg_id::ECDSA_P256, pair.public_key()),
            Self::P384(pair) => public_key_to_spki(&alg_id::ECDSA_P384, pair.public_key()),
            Self::Ed25519(pair) => public_key_to_spki(&alg_id::ED25519, pair.public_key()),
        })
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        match self {
            Self::Rsa(_) => SignatureAlgorithm::RSA,
            Self::P256(_) | Self::P384(_) => SignatureAlgorithm::ECDSA,
            Self::Ed25519(_) => SignatureAlgorithm::ED25519,
        }
    }
}

impl Signer for Chosen {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let random = SystemRandom::new();
        let signed = match &self.0 {
            Key::Rsa(pair) => {
                let mut signed = vec![0; pair.public().modulus_len()];
                pair.sign(padding(self.1), &random, message, &mut signed).map(|()| signed)
            }
            Key::P256(pair) | Key::P384(pair) => {
                pair.sign(&random, message).map(|signed| signed.as_ref().to_vec())
            }
            Key::Ed25519(pair) => Ok(pair.sign(message).as_ref().to_vec()),
        };
        signed.map_err(|_| Error::General("signing with the private key failed".to_owned()))
    }

    fn scheme(&self) -> SignatureScheme {
        self.1
    }
}

fn padding(scheme: SignatureScheme) -> &'static dyn RsaEncoding {
    match scheme {
        RSA_PSS_SHA512 => &signature::RSA_PSS_SHA512,
        RSA_PSS_SHA384 => &signature::RSA_PSS_SHA384,
        RSA_PSS_SHA256 => &signature::RSA_PSS_SHA256,
        RSA_PKCS1_SHA512 => &signature::RSA_PKCS1_SHA512,
        RSA_PKCS1_SHA384 => &signature::RSA_PKCS1_SHA384,
        RSA_PKCS1_SHA256 => &signature::RSA_PKCS1_SHA256,
        other => unreachable!("an RSA key chose {other:?}"),
    }
}

fn read_pkcs8(bytes: &[u8]) -> Option<Key> {
    let on = |curve| EcdsaKeyPair::from_pkcs8(curve, bytes, &SystemRandom::new()).map(Arc::new);
    // OpenSSL writes Ed25519 keys without the public half that ring would check them by.
    let edwards = || Ed25519KeyPair::from_pkcs8_maybe_unchecked(bytes).map(Arc::new);
    (on(&signature::ECDSA_P256_SHA256_ASN1_SIGNING).map(Key::P256))
        .or_else(|_| on(&signature::ECDSA_P384_SHA384_ASN1_SIGNING).map(Key::P384))
        .or_else(|_| edwards().map(Key::Ed25519))
        .or_else(|_| RsaKeyPair::from_pkcs8(bytes).map(Arc::new).map(Key::Rsa))
        .ok()
}

/// ring reads a key of SEC 1 only inside of PKCS #8: version 0, the algorithm, the key.
fn as_pkcs8(curve: &AlgorithmIdentifier, key: &[u8]) -> der::Result<Vec<u8>> {
    let tagged = |tag, value: &[u8]| AnyRef::new(tag, value)?.to_der();
    let fields = [0u8.to_der()?, tagged(Tag::Sequence, curve)?, tagged(Tag::OctetString, key)?];
    tagged(Tag::Sequence, &fields.concat())
}
