//! The cipher suites, by rustls's names: each joins a cipher, a hash, and in TLS 1.2 a kind of key.

use rustls::crypto::tls12::PrfUsingHmac;
use rustls::crypto::tls13::HkdfUsingHmac;
use rustls::crypto::{CipherSuiteCommon, KeyExchangeAlgorithm};
use rustls::{CipherSuite, SupportedCipherSuite, Tls12CipherSuite, Tls13CipherSuite};

use crate::hashes::{SHA256, SHA384, Sha};
use crate::records::Cipher;
use crate::signatures::{CURVES, RSA};

macro_rules! suite {
    ($name:ident, $cipher:ident, $hash:ident) => {
        /// A suite of TLS 1.3.
        pub static $name: SupportedCipherSuite = SupportedCipherSuite::Tls13(&Tls13CipherSuite {
            common: common(CipherSuite::$name, Cipher::$cipher, &$hash),
            hkdf_provider: &HkdfUsingHmac(&$hash),
            aead_alg: &Cipher::$cipher,
            quic: None,
        });
    };
    ($name:ident, $cipher:ident, $hash:ident, $schemes:ident) => {
        /// A suite of TLS 1.2.
        pub static $name: SupportedCipherSuite = SupportedCipherSuite::Tls12(&Tls12CipherSuite {
            common: common(CipherSuite::$name, Cipher::$cipher, &$hash),
            prf_provider: &PrfUsingHmac(&$hash),
            kx: KeyExchangeAlgorithm::ECDHE,
            sign: $schemes,
            aead_alg: &Cipher::$cipher,
        });
    };
}

suite!(TLS13_AES_256_GCM_SHA384, Aes256, SHA384);
suite!(TLS13_AES_128_GCM_SHA256, Aes128, SHA256);
suite!(TLS13_CHACHA20_POLY1305_SHA256, ChaCha20, SHA256);
suite!(TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, Aes256, SHA384, CURVES);
suite!(TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, Aes128, SHA256, CURVES);
suite!(TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, ChaCha20, SHA256, CURVES);
suite!(TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384, Aes256, SHA384, RSA);
suite!(TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256, Aes128, SHA256, RSA);
suite!(TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256, ChaCha20, SHA256, RSA);

/// In the order of preference.
pub(crate) static ALL: [SupportedCipherSuite; 9] = [
    TLS13_AES_256_GCM_SHA384,
    TLS13_AES_128_GCM_SHA256,
    TLS13_CHACHA20_POLY1305_SHA256,
    TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384,
    TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
    TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256,
    TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
    TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
    TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
];

const fn common(suite: CipherSuite, cipher: Cipher, hash: &'static Sha) -> CipherSuiteCommon {
    CipherSuiteCommon { suite, hash_provider: hash, confidentiality_limit: cipher.records_max() }
}
