//! The user's key: 32 random bytes, or a passphrase. It only ever seals data keys (`seal.rs`).

use std::io::{self, Read as _};
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::{fmt, fs};

use ring::{digest, pbkdf2};
use subtle::ConstantTimeEq as _;
use thiserror::Error;
use zeroize::Zeroizing;

const MAX_BYTES: usize = 4096;

/// Part of the format. OWASP's figure for PBKDF2 with SHA-256.
const ROUNDS: NonZeroU32 = NonZeroU32::new(600_000).expect("it is not 0");

pub(crate) type Secret = Zeroizing<[u8; 32]>;

/// A key for the encryption of data directories and backups. Clones share its bytes, which are
/// never printed and are zeroed when the last clone is dropped.
#[derive(Clone)]
pub struct Key(Arc<Inner>);

struct Inner {
    bytes: Zeroizing<Vec<u8>>,
    is_passphrase: bool,
    /// The first salt and its result, so that opening a folder again costs nothing.
    stretched: OnceLock<([u8; 16], Secret)>,
    /// The file that it was read from, if that can be read again.
    file: OnceLock<PathBuf>,
    /// Stored data was opened with it.
    is_in_use: AtomicBool,
}

/// Why there is no [`Key`].
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum KeyError {
    /// The key is empty.
    #[error("the key is empty. Use 64 hexadecimal digits or a passphrase")]
    Empty,
    /// The key has more than 4096 bytes.
    #[error("the key has more than {MAX_BYTES} bytes. Use 64 hexadecimal digits or a passphrase")]
    TooLong,
    /// New data was to be encrypted with a TLS key or a certificate.
    #[error(
        "nothing was encrypted: the key is a PEM file, as used for TLS, and renewing it would make \
         the data unreadable. Generate a key with `quorate key new`"
    )]
    Pem,
    /// The key file cannot be read.
    #[error(
        "cannot read the key file {}: {source}. Check its path and permissions",
        path.display()
    )]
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
        let digits = text.trim(); // editors add spaces and empty lines
        if digits.len() != 64 || !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
            return Key::from_passphrase(text.as_bytes());
        }
        let byte = |at: usize| u8::from_str_radix(&digits[2 * at..][..2], 16).expect("two digits");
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
        let key = Key::parse(&content)?;
        let is_descriptor =
            ["/dev/fd", "/dev/stdin", "/proc"].iter().any(|it| path.starts_with(it));
        if let Ok(file) = std::path::absolute(path)
            && file.is_file()
            && !is_descriptor
        {
            key.0.file.get_or_init(|| file);
        }
        Ok(key)
    }

    /// Tells keys apart without revealing them: the first 16 digits that `sha256sum` prints for a
    /// file from `quorate key new`. Every passphrase gives the word `passphrase`, because its hash
    /// would help to guess it.
    pub fn fingerprint(&self) -> String {
        if self.0.is_passphrase {
            return "passphrase".to_owned();
        }
        let digits =
            |byte: &u8| [byte >> 4, byte & 15].map(|it| b"0123456789abcdef"[usize::from(it)]);
        let mut hash = digest::Context::new(&digest::SHA256);
        self.0.bytes.iter().for_each(|byte| hash.update(&digits(byte)));
        hash.update(b"\n");
        hash.finish().as_ref()[..8].iter().flat_map(digits).map(char::from).collect()
    }

    /// The file that [`Key::read`] got it from, unless that was a pipe or the like.
    #[doc(hidden)]
    pub fn file(&self) -> Option<&Path> {
        self.0.file.get().map(PathBuf::as_path)
    }

    /// True for a TLS key or a certificate. Comments may come before its first line.
    #[doc(hidden)]
    pub fn is_pem(&self) -> bool {
        const START: &[u8] = b"-----BEGIN ";
        self.0.bytes.windows(START.len()).any(|part| part == START)
    }

    /// Refuses a PEM file, unless data has it as its key already: such data needs its backups.
    #[doc(hidden)]
    pub fn expect_fit(&self) -> Result<(), KeyError> {
        if self.is_pem() && !self.0.is_in_use.load(Relaxed) { Err(KeyError::Pem) } else { Ok(()) }
    }

    /// Notes that stored data has this key, or may have it.
    #[doc(hidden)]
    pub fn note_use(&self) {
        self.0.is_in_use.store(true, Relaxed);
    }

    fn new(bytes: &[u8], is_passphrase: bool) -> Key {
        let bytes = Zeroizing::new(bytes.to_vec());
        Key(Arc::new(Inner {
            bytes,
            is_passphrase,
            stretched: OnceLock::new(),
            file: OnceLock::new(),
            is_in_use: AtomicBool::new(false),
        }))
    }

    pub(crate) fn stretch(&self, salt: &[u8; 16]) -> Secret {
        let Inner { bytes, is_passphrase, stretched, .. } = &*self.0;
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
