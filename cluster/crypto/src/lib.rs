//! Connects rustls to the cryptography of ring.
//!
//! rustls has such a *provider* itself, behind its feature `ring`. But cargo joins the features
//! that the crates of a program ask for, and with both `ring` and the default `aws_lc_rs` rustls
//! chooses neither: the program's own `ClientConfig::builder()` would panic. So Quorate turns on no
//! provider's feature, installs no default, and passes [`provider`] to each of its configurations.
//!
//! This crate must never compute anything secret itself. Ciphers, hashes and signatures are ring's;
//! the handshake, the key schedule, nonces and additional data are rustls's.

mod exchange;
mod hashes;
mod records;
mod signatures;
pub mod suites;

use ring::rand::{SecureRandom as _, SystemRandom};
use rustls::crypto::{CryptoProvider, GetRandomFailed, SecureRandom};

/// All of [`suites`], with the algorithms that rustls's own provider for ring has.
pub fn provider() -> CryptoProvider {
    CryptoProvider {
        cipher_suites: suites::ALL.to_vec(),
        kx_groups: exchange::GROUPS.to_vec(),
        signature_verification_algorithms: signatures::VERIFIERS,
        secure_random: &Random,
        key_provider: &signatures::KeyReader,
    }
}

#[derive(Debug)]
struct Random;

impl SecureRandom for Random {
    fn fill(&self, bytes: &mut [u8]) -> Result<(), GetRandomFailed> {
        SystemRandom::new().fill(bytes).map_err(|_| GetRandomFailed)
    }
}
