//! The user's key: 32 random bytes, or a passphrase. It only ever seals data keys (`seal.rs`).

use std::io::{self, Read as _};
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::{fmt, fs};

use ring::pbkdf2;
use subtle::ConstantTimeEq as _;
use thiserror::Error;
use zeroize::Zeroizing;

const MAX_BYTES: usize = 4096;

/// Part of the format. OWASP's figure for PBKDF2 with SHA-256.
const ROUNDS: NonZeroU32 = NonZeroU32::new(600_000).expect("it is not 0");

pub(crate) type Secret = Zeroizing<[u8; 32]>;

/// A key for the encryption of folders and backups. Clones share its bytes, which are never printed
/// and are zeroed when the last clone is dropped.
#[derive(Clone)]
pub struct Key(Arc<Inner>);

struct Inner {
    bytes: Zeroizing<Vec<u8>>,
    is_passphrase: bool,
    /// The first salt and its result, so that opening a folder again costs nothing.
    stretched: OnceLock<([u8; 16], Secret)>,
}

/// Why there is no [`Key`].
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum KeyError {
    /// The key is empty.
    #[error("the key is empty; give 64 hexadecimal digits, or a passphrase")]
    Empty,
    /// The key has more than 4096 bytes.
    #[error("the key has more than {MAX_BYTES} bytes; give 64 hexadecimal digits, or a passphrase")]
    TooLong,
    /// The key file cannot be read.
    #[error("the key file {} cannot be read: {source}; check its name and mode", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The system's error.
        source: io::Error,
    },
}

impl Key {
    /// A key of 32 random bytes.
    pub fn from_bytes(bytes: [u8; 32]) -> Key {
        Key::new(&*Zeroizing::new(bytes), false)
    }

    /// A passphrase, byte for byte. It is stretched when it is used, which takes a moment.
    ///
    /// # Errors
    ///
    /// [`KeyError::Empty`], [`KeyError::TooLong`].
    pub fn from_passphrase(passphrase: &[u8]) -> Result<Key, KeyError> {
        match passphrase.len() {
            0 => Err(KeyError::Empty),
            1..=MAX_BYTES => Ok(Key::new(passphrase, true)),
            _ => Err(KeyError::TooLong),
        }
    }

    /// The content of a key file: 64 hexadecimal digits are the bytes of a key, and anything else
    /// is a passphrase. In UTF-8 text, a byte order mark and a final line break do not count.
    ///
    /// # Errors
    ///
    /// As [`Key::from_passphrase`].
    pub fn parse(content: &[u8]) -> Result<Key, KeyError> {
        let Ok(text) = str::from_utf8(content) else { return Key::from_passphrase(content) };
        let text = text.strip_prefix('\u{feff}').unwrap_or(text);
        let text = text.strip_suffix("\r\n").or(text.strip_suffix('\n')).unwrap_or(text);
        if text.len() != 64 || !text.bytes().all(|digit| digit.is_ascii_hexdigit()) {
            return Key::from_passphrase(text.as_bytes());
        }
        let byte = |at: usize| u8::from_str_radix(&text[2 * at..][..2], 16).expect("two digits");
        Ok(Key::from_bytes(std::array::from_fn(byte)))
    }

    /// Reads a key file: see [`Key::parse`].
    ///
    /// # Errors
    ///
    /// [`KeyError`].
    pub fn read(path: impl AsRef<Path>) -> Result<Key, KeyError> {
        // With room for all, because a vector that grows leaves copies behind.
        let (path, mut content) =
            (path.as_ref(), Zeroizing::new(Vec::with_capacity(3 * MAX_BYTES)));
        fs::File::open(path)
            .and_then(|file| file.take(2 * MAX_BYTES as u64).read_to_end(&mut content))
            .map_err(|source| KeyError::File { path: path.to_owned(), source })?;
        Key::parse(&content)
    }

    fn new(bytes: &[u8], is_passphrase: bool) -> Key {
        let bytes = Zeroizing::new(bytes.to_vec());
        Key(Arc::new(Inner { bytes, is_passphrase, stretched: OnceLock::new() }))
    }

    pub(crate) fn stretch(&self, salt: &[u8; 16]) -> Secret {
        let Inner { bytes, is_passphrase, stretched } = &*self.0;
        if let Some((_, secret)) = stretched.get().filter(|(known, _)| known == salt) {
            return secret.clone();
        }
        let rounds = if *is_passphrase { ROUNDS } else { NonZeroU32::MIN };
        let mut secret = Secret::default();
        pbkdf2::derive(pbkdf2::PBKDF2_HMAC_SHA256, rounds, salt, bytes, &mut *secret);
        stretched.get_or_init(|| (*salt, secret.clone()));
        secret
    }
}

impl PartialEq for Key {
    fn eq(&self, other: &Key) -> bool {
        self.0.is_passphrase == other.0.is_passphrase && self.0.bytes.ct_eq(&other.0.bytes).into()
    }
}

impl Eq for Key {}

impl fmt::Debug for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Key(..)")
    }
}
