//! Seals and opens TLS records. Brackets show the encrypted part:
//!
//! ```text
//!   TLS 1.3 (RFC 8446)                                   [data, type] tag
//!   TLS 1.2 with AES-GCM (RFC 5288)      end of nonce    [data] tag
//!   TLS 1.2 with ChaCha20 (RFC 7905)                     [data] tag
//! ```
//!
//! A sender's nonce is always its IV combined with the record's number, so none is used twice.

use ring::aead::{self, Aad, LessSafeKey, UnboundKey};
use rustls::crypto::cipher::{
    AeadKey, InboundOpaqueMessage, InboundPlainMessage, Iv, KeyBlockShape, MessageDecrypter,
    MessageEncrypter, NONCE_LEN, Nonce, OutboundOpaqueMessage, OutboundPlainMessage,
    PrefixedPayload, Tls12AeadAlgorithm, Tls13AeadAlgorithm, UnsupportedOperationError,
    make_tls12_aad, make_tls13_aad,
};
use rustls::{ConnectionTrafficSecrets, ContentType, Error, ProtocolVersion};

/// The same for all three ciphers.
const TAG_BYTES: usize = 16;

/// The most data that TLS allows in a record.
const DATA_BYTES_MAX: usize = 1 << 14;

#[derive(Clone, Copy)]
pub(crate) enum Cipher {
    Aes128,
    Aes256,
    ChaCha20,
}

/// One direction of a connection with TLS 1.3.
struct Tls13 {
    key: LessSafeKey,
    iv: Iv,
}

/// One direction of a connection with TLS 1.2.
struct Tls12 {
    key: LessSafeKey,
    iv: Iv,
    /// How much of the nonce travels in each record.
    sent_bytes: usize,
}

impl Cipher {
    /// How many records one key may seal. The bound for AES-GCM is that of RFC 8446, 5.5.
    pub(crate) const fn records_max(self) -> u64 {
        if matches!(self, Self::ChaCha20) { u64::MAX } else { 1 << 24 }
    }

    fn algorithm(self) -> &'static aead::Algorithm {
        match self {
            Self::Aes128 => &aead::AES_128_GCM,
            Self::Aes256 => &aead::AES_256_GCM,
            Self::ChaCha20 => &aead::CHACHA20_POLY1305,
        }
    }

    fn key(self, key: &AeadKey) -> LessSafeKey {
        let key = UnboundKey::new(self.algorithm(), key.as_ref());
        LessSafeKey::new(key.expect("rustls derives a key of the length that was asked for"))
    }

    fn tls12(self, key: &AeadKey, iv: Iv) -> Box<Tls12> {
        let sent_bytes = self.key_block_shape().explicit_nonce_len;
        Box::new(Tls12 { key: self.key(key), iv, sent_bytes })
    }
}

impl Tls13AeadAlgorithm for Cipher {
    fn encrypter(&self, key: AeadKey, iv: Iv) -> Box<dyn MessageEncrypter> {
        Box::new(Tls13 { key: self.key(&key), iv })
    }

    fn decrypter(&self, key: AeadKey, iv: Iv) -> Box<dyn MessageDecrypter> {
        Box::new(Tls13 { key: self.key(&key), iv })
    }

    fn key_len(&self) -> usize {
        self.algorithm().key_len()
    }

    fn extract_keys(
        &self,
        key: AeadKey,
        iv: Iv,
    ) -> Result<ConnectionTrafficSecrets, UnsupportedOperationError> {
        Ok(match self {
            Self::Aes128 => ConnectionTrafficSecrets::Aes128Gcm { key, iv },
            Self::Aes256 => ConnectionTrafficSecrets::Aes256Gcm { key, iv },
            Self::ChaCha20 => ConnectionTrafficSecrets::Chacha20Poly1305 { key, iv },
        })
    }
}

impl Tls12AeadAlgorithm for Cipher {
    fn encrypter(&self, key: AeadKey, fixed: &[u8], rest: &[u8]) -> Box<dyn MessageEncrypter> {
        self.tls12(&key, joined(fixed, rest))
    }

    fn decrypter(&self, key: AeadKey, fixed: &[u8]) -> Box<dyn MessageDecrypter> {
        self.tls12(&key, joined(fixed, &[]))
    }

    fn key_block_shape(&self) -> KeyBlockShape {
        let explicit_nonce_len = if matches!(self, Self::ChaCha20) { 0 } else { 8 };
        let fixed_iv_len = NONCE_LEN - explicit_nonce_len;
        KeyBlockShape { enc_key_len: self.key_len(), fixed_iv_len, explicit_nonce_len }
    }

    fn extract_keys(
        &self,
        key: AeadKey,
        fixed: &[u8],
        rest: &[u8],
    ) -> Result<ConnectionTrafficSecrets, UnsupportedOperationError> {
        Tls13AeadAlgorithm::extract_keys(self, key, joined(fixed, rest))
    }
}

impl MessageEncrypter for Tls13 {
    fn encrypt(
        &mut self,
        plain: OutboundPlainMessage<'_>,
        number: u64,
    ) -> Result<OutboundOpaqueMessage, Error> {
        let bytes = self.encrypted_payload_len(plain.payload.len());
        let mut body = PrefixedPayload::with_capacity(bytes);
        body.extend_from_chunks(&plain.payload);
        body.extend_from_slice(&[plain.typ.into()]);
        seal(&self.key, Nonce::new(&self.iv, number), &make_tls13_aad(bytes), &mut body, 0)?;
        // From outside, every record of TLS 1.3 looks like data of TLS 1.2.
        Ok(OutboundOpaqueMessage::new(ContentType::ApplicationData, ProtocolVersion::TLSv1_2, body))
    }

    fn encrypted_payload_len(&self, data_bytes: usize) -> usize {
        data_bytes + 1 + TAG_BYTES
    }
}

impl MessageDecrypter for Tls13 {
    fn decrypt<'a>(
        &mut self,
        mut record: InboundOpaqueMessage<'a>,
        number: u64,
    ) -> Result<InboundPlainMessage<'a>, Error> {
        // The tag covers the header as it arrived.
        let mut header = make_tls13_aad(record.payload.len());
        header[0] = record.typ.into();
        header[1..3].copy_from_slice(&u16::from(record.version).to_be_bytes());
        let bytes = open(&self.key, Nonce::new(&self.iv, number), &header, &mut record.payload)?;
        record.payload.truncate(bytes);
        record.into_tls13_unpadded_message()
    }
}

impl MessageEncrypter for Tls12 {
    fn encrypt(
        &mut self,
        plain: OutboundPlainMessage<'_>,
        number: u64,
    ) -> Result<OutboundOpaqueMessage, Error> {
        let (nonce, bytes) = (Nonce::new(&self.iv, number), plain.payload.len());
        let mut body = PrefixedPayload::with_capacity(self.encrypted_payload_len(bytes));
        body.extend_from_slice(&nonce.0[NONCE_LEN - self.sent_bytes..]);
        body.extend_from_chunks(&plain.payload);
        let header = make_tls12_aad(number, plain.typ, plain.version, bytes);
        seal(&self.key, nonce, &header, &mut body, self.sent_bytes)?;
        Ok(OutboundOpaqueMessage::new(plain.typ, plain.version, body))
    }

    fn encrypted_payload_len(&self, data_bytes: usize) -> usize {
        self.sent_bytes + data_bytes + TAG_BYTES
    }
}

impl MessageDecrypter for Tls12 {
    fn decrypt<'a>(
        &mut self,
        mut record: InboundOpaqueMessage<'a>,
        number: u64,
    ) -> Result<InboundPlainMessage<'a>, Error> {
        let start = self.sent_bytes;
        let bytes = record.payload.len().checked_sub(start + TAG_BYTES);
        let bytes = bytes.ok_or(Error::DecryptError)?;
        let header = make_tls12_aad(number, record.typ, record.version, bytes);
        let (sent, sealed) = record.payload.split_at_mut(start);
        let mut nonce = Nonce::new(&self.iv, number);
        nonce.0[NONCE_LEN - start..].copy_from_slice(sent);
        if open(&self.key, nonce, &header, sealed)? > DATA_BYTES_MAX {
            return Err(Error::PeerSentOversizedRecord);
        }
        Ok(record.into_plain_message_range(start..start + bytes))
    }
}

/// An IV of these two parts, with zeros after them.
fn joined(fixed: &[u8], rest: &[u8]) -> Iv {
    let mut bytes = fixed.iter().chain(rest).copied();
    Iv::new(std::array::from_fn(|_| bytes.next().unwrap_or(0)))
}

/// Encrypts `body` from `start` on, and appends the tag.
fn seal(
    key: &LessSafeKey,
    nonce: Nonce,
    header: &[u8],
    body: &mut PrefixedPayload,
    start: usize,
) -> Result<(), Error> {
    let nonce = aead::Nonce::assume_unique_for_key(nonce.0);
    let tag = key.seal_in_place_separate_tag(nonce, Aad::from(header), &mut body.as_mut()[start..]);
    body.extend_from_slice(tag.map_err(|_| Error::EncryptError)?.as_ref());
    Ok(())
}

/// Checks the tag and decrypts in place. Returns the length without the tag.
fn open(key: &LessSafeKey, nonce: Nonce, header: &[u8], sealed: &mut [u8]) -> Result<usize, Error> {
    let nonce = aead::Nonce::assume_unique_for_key(nonce.0);
    let opened = key.open_in_place(nonce, Aad::from(header), sealed);
    opened.map(|data| data.len()).map_err(|_| Error::DecryptError)
}
