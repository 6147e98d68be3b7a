//! Sealing: authenticated encryption of batches, of the schema file and of backups.
//!
//! ```text
//!   user's key --PBKDF2--> wraps the random data key --HKDF with a salt--> a sealer's key
//!
//!   sealed:   | encrypted bytes | cipher 1 | salt 23 | count 8 | tag 16 |
//! ```
//!
//! A nonce must never come from the disk, which can be copied or put back. Each sealer draws a
//! salt, and counts from 0 under the key of that salt.

use std::sync::Arc;
use std::{fmt, io};

use ring::aead::{AES_256_GCM, Aad, CHACHA20_POLY1305, LessSafeKey, Nonce, Tag};
use ring::{hkdf, hmac};
use zeroize::Zeroizing;

use crate::key::{Key, Secret};

const AES: u8 = 1;
const CHACHA: u8 = 2;

/// A sealer draws a new salt after this many bytes, far below the limits of AES-GCM.
const BYTES_PER_SALT: u64 = 1 << 32;

/// Its first byte names the cipher.
type Salt = [u8; 24];

/// The random key of one folder or backup.
#[derive(Clone)]
pub struct DataKey(Arc<Secret>);

impl DataKey {
    /// The length of a wrapped key.
    pub const WRAPPED_BYTES: usize = 16 + 32 + Sealer::ADDED_BYTES;

    /// Draws a key.
    ///
    /// # Errors
    ///
    /// The system gives no random bytes.
    pub fn random() -> io::Result<DataKey> {
        Ok(DataKey(Arc::new(Zeroizing::new(random()?))))
    }

    /// This key, sealed with the user's. Store it with a checksum: damage looks like a wrong key.
    ///
    /// # Errors
    ///
    /// As [`DataKey::random`].
    pub fn wrap(&self, key: &Key) -> io::Result<[u8; Self::WRAPPED_BYTES]> {
        key.expect_fit().map_err(|why| io::Error::new(io::ErrorKind::InvalidInput, why))?;
        let salt = random()?;
        let mut bytes = Zeroizing::new([&salt[..], &self.0[..]].concat());
        DataKey(Arc::new(key.stretch(&salt))).sealer().seal(b"key", &mut bytes, salt.len())?;
        Ok(bytes[..].try_into().expect("a salt and a sealed key"))
    }

    /// The key that [`DataKey::wrap`] wrapped; `None` if that was with another key.
    pub fn from_wrapped(wrapped: &[u8], key: &Key) -> Option<DataKey> {
        let (salt, sealed) = wrapped.split_first_chunk()?;
        let mut bytes = Zeroizing::new(sealed.to_vec());
        DataKey(Arc::new(key.stretch(salt))).sealer().open(b"key", &mut bytes)?;
        key.note_use();
        Some(DataKey(Arc::new(Zeroizing::new(bytes[..].try_into().ok()?))))
    }

    /// A sealer with a salt of its own.
    pub fn sealer(&self) -> Sealer {
        Sealer { key: self.clone(), sealing: None, opening: None, count: 0 }
    }

    /// The key for bytes that stay readable, but must not be changed.
    pub(crate) fn signer(&self) -> hmac::Key {
        let secret = hkdf::Salt::new(hkdf::HKDF_SHA256, &[]).extract(&self.0[..]);
        secret.expand(&[b"quorate state"], hmac::HMAC_SHA256).expect("32 bytes are few").into()
    }

    fn derive(&self, salt: Salt) -> Box<(Salt, LessSafeKey)> {
        let cipher = if salt[0] == AES { &AES_256_GCM } else { &CHACHA20_POLY1305 };
        let secret = hkdf::Salt::new(hkdf::HKDF_SHA256, &salt).extract(&self.0[..]);
        let key = secret.expand(&[b"quorate seal"], cipher).expect("32 bytes are few");
        Box::new((salt, LessSafeKey::new(key.into())))
    }
}

impl fmt::Debug for DataKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("DataKey(..)")
    }
}

/// Seals bytes in place, and opens those of any sealer of the same [`DataKey`].
#[derive(Debug)]
pub struct Sealer {
    key: DataKey,
    sealing: Option<Box<(Salt, LessSafeKey)>>,
    /// The key of the last salt that was read. It must never seal.
    opening: Option<Box<(Salt, LessSafeKey)>>,
    /// The sealed bytes under the present salt, which is also the next nonce.
    count: u64,
}

impl Sealer {
    /// How many bytes sealing appends.
    pub const ADDED_BYTES: usize = 48;

    /// Seals `bytes[from..]`. They open only with the same `context`, which should name their
    /// place: the sealer does not check their order.
    ///
    /// # Errors
    ///
    /// As [`DataKey::random`].
    pub fn seal(&mut self, context: &[u8], bytes: &mut Vec<u8>, from: usize) -> io::Result<()> {
        if self.sealing.is_none() || self.count >= BYTES_PER_SALT {
            let mut salt: Salt = random()?;
            salt[0] = if has_aes() { AES } else { CHACHA };
            (self.sealing, self.count) = (Some(self.key.derive(salt)), 0);
        }
        let (salt, key) = self.sealing.as_deref().expect("it was just derived");
        let count = self.count.to_le_bytes();
        self.count += (bytes.len() - from + Self::ADDED_BYTES) as u64;
        let tag = key
            .seal_in_place_separate_tag(nonce(&count), Aad::from(context), &mut bytes[from..])
            .map_err(|_| io::Error::other("too many bytes to encrypt at once"))?;
        for part in [&salt[..], &count, tag.as_ref()] {
            bytes.extend_from_slice(part);
        }
        Ok(())
    }

    /// Turns sealed bytes into the plain ones. `None` if they, the key or the context are not
    /// those of the sealing; the bytes are useless then.
    #[must_use]
    pub fn open(&mut self, context: &[u8], bytes: &mut Vec<u8>) -> Option<()> {
        let (rest, tag) = bytes.split_last_chunk_mut::<16>()?;
        let (rest, count) = rest.split_last_chunk_mut()?;
        let (body, salt) = rest.split_last_chunk_mut::<24>()?;
        self.opening.take_if(|known| known.0 != *salt);
        let key = &self.opening.get_or_insert_with(|| self.key.derive(*salt)).1;
        let (context, tag) = (Aad::from(context), Tag::from(*tag));
        key.open_in_place_separate_tag(nonce(count), context, tag, body, 0..).ok()?;
        bytes.truncate(bytes.len() - Self::ADDED_BYTES);
        Some(())
    }
}

fn nonce(count: &[u8; 8]) -> Nonce {
    let mut nonce = [0; 12];
    nonce[..8].copy_from_slice(count);
    Nonce::assume_unique_for_key(nonce)
}

fn random<const N: usize>() -> io::Result<[u8; N]> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|error| io::Error::other(error.to_string()))?;
    Ok(bytes)
}

fn has_aes() -> bool {
    #[cfg(target_arch = "x86_64")]
    return std::arch::is_x86_feature_detected!("aes");
    #[cfg(target_arch = "aarch64")]
    return std::arch::is_aarch64_feature_detected!("aes");
    #[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The values are from OpenSSL. A machine writes only one of the ciphers.
    #[test]
    fn both_ciphers_are_read() {
        let mut sealer = DataKey(Arc::new([9; 32].into())).sealer();
        for (cipher, text, tag) in [
            (AES, 0xaae8_d9bf_u32, 0x2421_3944_28ba_e5bd_84b9_0013_0aca_4ae4_u128),
            (CHACHA, 0xa481_8b14, 0xf96d_4d5a_9f51_c007_0cb9_b38f_7cf2_1f3c),
        ] {
            let (text, tag) = (text.to_be_bytes(), tag.to_be_bytes());
            let mut bytes = [&text[..], &[cipher; 24], &[5; 8], &tag].concat();
            assert_eq!(sealer.open(b"there", &mut bytes.clone()), None);
            assert_eq!(sealer.open(b"here", &mut bytes[..40].to_vec()), None);
            assert_eq!(sealer.open(b"here", &mut bytes), Some(()));
            assert_eq!(bytes, b"text");
        }
    }
}
