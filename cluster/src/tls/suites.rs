//! Ciphers by the names that OpenSSL gives them.
//!
//! Only ciphers that are considered secure are listed; other names are rejected.

use std::sync::Arc;

use quorate_crypto::suites as cipher_suite;
use rustls::crypto::CryptoProvider;
use rustls::version::{TLS12, TLS13};
use rustls::{ProtocolVersion, SupportedCipherSuite, SupportedProtocolVersion};

use super::pem;

/// All supported ciphers, TLS 1.3 first.
static SUITES: [(&str, &SupportedCipherSuite); 9] = [
    ("TLS_AES_256_GCM_SHA384", &cipher_suite::TLS13_AES_256_GCM_SHA384),
    ("TLS_AES_128_GCM_SHA256", &cipher_suite::TLS13_AES_128_GCM_SHA256),
    ("TLS_CHACHA20_POLY1305_SHA256", &cipher_suite::TLS13_CHACHA20_POLY1305_SHA256),
    ("ECDHE-ECDSA-AES256-GCM-SHA384", &cipher_suite::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384),
    ("ECDHE-ECDSA-AES128-GCM-SHA256", &cipher_suite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256),
    ("ECDHE-ECDSA-CHACHA20-POLY1305", &cipher_suite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256),
    ("ECDHE-RSA-AES256-GCM-SHA384", &cipher_suite::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384),
    ("ECDHE-RSA-AES128-GCM-SHA256", &cipher_suite::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256),
    ("ECDHE-RSA-CHACHA20-POLY1305", &cipher_suite::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256),
];

/// The cryptography that sessions may use, and the TLS versions of its ciphers.
#[derive(Clone, Debug)]
pub(super) struct Suites {
    pub(super) provider: Arc<CryptoProvider>,
    pub(super) versions: Vec<&'static SupportedProtocolVersion>,
}

impl Suites {
    /// Parses a list of ciphers; the default is all of TLS 1.3. The error names the unknown cipher.
    pub(super) fn parse(list: Option<&str>) -> Result<Self, String> {
        let is_new = |suite: &SupportedCipherSuite| suite.version().version == TLS13.version;
        let cipher_suites: Vec<SupportedCipherSuite> = match list {
            None => SUITES.iter().map(|(_, suite)| **suite).filter(is_new).collect(),
            Some(list) => list.split(':').map(find).collect::<Result<_, _>>()?,
        };
        let has = |version: ProtocolVersion| {
            cipher_suites.iter().any(|suite| suite.version().version == version)
        };
        let versions = [&TLS13, &TLS12].into_iter().filter(|known| has(known.version)).collect();
        let provider = CryptoProvider { cipher_suites, ..quorate_crypto::provider() };
        Ok(Self { provider: Arc::new(provider), versions })
    }
}

fn find(name: &str) -> Result<SupportedCipherSuite, String> {
    let found = SUITES.iter().find(|(known, _)| *known == name);
    found.map(|(_, suite)| **suite).ok_or_else(|| {
        let known: Vec<&str> = SUITES.iter().map(|(name, _)| *name).collect();
        let name = pem::shown_names(name);
        format!("there is no cipher {name:?}. Choose from: {}", known.join(", "))
    })
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::*;

    #[test]
    fn a_list_allows_only_its_ciphers_and_their_versions() {
        let versions = |list| -> Vec<ProtocolVersion> {
            let suites = Suites::parse(list).unwrap();
            suites.versions.iter().map(|version| version.version).collect()
        };
        let (new, old) = (ProtocolVersion::TLSv1_3, ProtocolVersion::TLSv1_2);
        assert_eq!(versions(None), [new]);
        assert_eq!(versions(Some("TLS_AES_128_GCM_SHA256")), [new]);
        assert_eq!(versions(Some("ECDHE-RSA-AES256-GCM-SHA384")), [old]);
        let both = "ECDHE-ECDSA-AES128-GCM-SHA256:TLS_AES_128_GCM_SHA256";
        assert_eq!(versions(Some(both)), [new, old]);
        let suites = Suites::parse(Some(both)).unwrap().provider.cipher_suites.clone();
        assert_eq!(suites, [*SUITES[4].1, *SUITES[1].1], "in the order of the list");
    }

    #[test]
    fn the_error_for_an_unknown_cipher_lists_the_known_ones() {
        for list in ["", "RC4-SHA", "TLS_AES_128_GCM_SHA256:", "tls_aes_128_gcm_sha256"] {
            let error = Suites::parse(Some(list)).unwrap_err();
            let unknown = list.rsplit(':').next().unwrap();
            assert!(error.contains(&format!("no cipher {unknown:?}")), "{error}");
            assert!(SUITES.iter().all(|(name, _)| error.contains(name)), "{error}");
        }
    }
}
