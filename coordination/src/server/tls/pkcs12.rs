//! Reads PKCS12 stores (RFC 7292) and encrypted PKCS8 keys (RFC 8018), with the ciphers that old
//! and new releases of keytool and openssl choose.

use std::num::NonZeroU32;

use cbc::cipher::block_padding::Pkcs7;
use cbc::cipher::{BlockCipherDecrypt, BlockModeDecrypt, InnerIvInit, KeyInit};
use ring::{digest, hmac, pbkdf2};
use rustls::pki_types::PrivateKeyDer;

use super::Fault;
use super::asn1::{SEQUENCE, Value};
use super::key_store::Entries;

/// A damaged count must not keep the server from starting for hours.
const ROUNDS_MAX: u32 = 5_000_000;

const DATA: &str = "1.2.840.113549.1.7.1";
const ENCRYPTED_DATA: &str = "1.2.840.113549.1.7.6";
const KEY_BAG: &str = "1.2.840.113549.1.12.10.1.1";
const ENCRYPTED_KEY_BAG: &str = "1.2.840.113549.1.12.10.1.2";
const CERTIFICATE_BAG: &str = "1.2.840.113549.1.12.10.1.3";
const LOCAL_KEY_ID: &str = "1.2.840.113549.1.9.21";
const TRUSTED_BY_JAVA: &str = "2.16.840.1.113894.746875.1.1";
const PBES2: &str = "1.2.840.113549.1.5.13";
const PBKDF2: &str = "1.2.840.113549.1.5.12";

type Cipher = fn(key: &[u8], iv: &[u8], data: &[u8]) -> Result<Vec<u8>, Fault>;

pub(super) fn read(bytes: &[u8], password: &str) -> Result<Entries, Fault> {
    let ([_version, outer], mac) = Value::parse(bytes)?.split()?;
    let [_, safes] = outer.first()?;
    let safes = safes.inner()?.inner()?;
    if let Some(mac) = mac.first() {
        verify_mac(*mac, safes.whole, password)?;
    }
    let mut entries = Entries::default();
    for safe in safes.parts()? {
        let [kind, content] = safe.first()?;
        let bags = match &*kind.oid()? {
            DATA => content.inner()?.content.to_vec(),
            ENCRYPTED_DATA => {
                let [_version, encrypted] = content.inner()?.first()?;
                let [_, algorithm, data] = encrypted.first()?;
                decrypt(algorithm, data.content, password)?
            }
            other => return Err(unsupported(other)),
        };
        for bag in Value::parse(&bags)?.parts()? {
            read_bag(bag, password, &mut entries)?;
        }
    }
    // `openssl pkcs12 -nokeys` makes a trust store without Java's mark.
    if entries.keys.is_empty() && entries.certificates.is_empty() {
        entries.certificates.append(&mut entries.issuers);
    }
    Ok(entries)
}

fn read_bag(bag: Value<'_>, password: &str, entries: &mut Entries) -> Result<(), Fault> {
    let ([kind, content], attributes) = bag.split()?;
    match &*kind.oid()? {
        KEY_BAG => entries.keys.push(Ok(PrivateKeyDer::Pkcs8(content.content.to_vec().into()))),
        ENCRYPTED_KEY_BAG => entries.keys.push(decrypt_key(content.inner()?, password)),
        CERTIFICATE_BAG => {
            let mut list = &mut entries.issuers;
            for attribute in attributes.first().map_or(Ok(Vec::new()), |set| set.parts())? {
                let [id] = attribute.first()?;
                if matches!(&*id.oid()?, LOCAL_KEY_ID | TRUSTED_BY_JAVA) {
                    list = &mut entries.certificates;
                }
            }
            let [_, certificate] = content.inner()?.first()?;
            list.push(certificate.inner()?.content.to_vec().into());
        }
        _ => {}
    }
    Ok(())
}

fn verify_mac(mac: Value<'_>, data: &[u8], password: &str) -> Result<(), Fault> {
    let ([info, salt], count) = mac.split()?;
    let [algorithm, tag] = info.first()?;
    let [id] = algorithm.first()?;
    let algorithm = match &*id.oid()? {
        "1.3.14.3.2.26" => hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY,
        "2.16.840.1.101.3.4.2.1" => hmac::HMAC_SHA256,
        "2.16.840.1.101.3.4.2.2" => hmac::HMAC_SHA384,
        "2.16.840.1.101.3.4.2.3" => hmac::HMAC_SHA512,
        other => return Err(unsupported(other)),
    };
    let hash = algorithm.digest_algorithm();
    let rounds = count.first().copied().map_or(Ok(NonZeroU32::MIN), rounds)?;
    let key = derive(hash, password, salt.content, rounds, Purpose::Mac, hash.output_len());
    hmac::verify(&hmac::Key::new(algorithm, &key), data, tag.content).map_err(|_| Fault::Password)
}

pub(super) fn decrypt_key(key: Value<'_>, password: &str) -> Result<PrivateKeyDer<'static>, Fault> {
    let [algorithm, data] = key.first()?;
    Ok(PrivateKeyDer::Pkcs8(decrypt(algorithm, data.content, password)?.into()))
}

fn decrypt(algorithm: Value<'_>, data: &[u8], password: &str) -> Result<Vec<u8>, Fault> {
    let [id, parameters] = algorithm.first()?;
    let (cipher, key_bytes): (Cipher, _) = match &*id.oid()? {
        PBES2 => return decrypt_pbes2(parameters, data, password),
        "1.2.840.113549.1.12.1.3" => (decrypt_cbc::<des::TdesEde3>, 24),
        "1.2.840.113549.1.12.1.5" => (decrypt_cbc::<rc2::Rc2>, 16),
        "1.2.840.113549.1.12.1.6" => (decrypt_cbc::<rc2::Rc2>, 5),
        other => return Err(unsupported(other)),
    };
    let [salt, count] = parameters.first()?;
    let (hash, rounds) = (&digest::SHA1_FOR_LEGACY_USE_ONLY, rounds(count)?);
    let derive = |purpose, length| derive(hash, password, salt.content, rounds, purpose, length);
    cipher(&derive(Purpose::Key, key_bytes), &derive(Purpose::Iv, 8), data)
}

fn decrypt_pbes2(parameters: Value<'_>, data: &[u8], password: &str) -> Result<Vec<u8>, Fault> {
    let [derivation, encryption] = parameters.first()?;
    let ([derivation, settings], [cipher, iv]) = (derivation.first()?, encryption.first()?);
    if derivation.oid()? != PBKDF2 {
        return Err(unsupported(&derivation.oid()?));
    }
    let (cipher, key_bytes): (Cipher, _) = match &*cipher.oid()? {
        "2.16.840.1.101.3.4.1.2" => (decrypt_cbc::<aes::Aes128>, 16),
        "2.16.840.1.101.3.4.1.22" => (decrypt_cbc::<aes::Aes192>, 24),
        "2.16.840.1.101.3.4.1.42" => (decrypt_cbc::<aes::Aes256>, 32),
        "1.2.840.113549.3.7" => (decrypt_cbc::<des::TdesEde3>, 24),
        other => return Err(unsupported(other)),
    };
    let ([salt, count], optional) = settings.split()?;
    let hash = optional.iter().find(|part| part.tag == SEQUENCE);
    let hash = hash.map(|hash| hash.first().and_then(|[id]| id.oid())).transpose()?;
    let hash = match hash.as_deref() {
        None | Some("1.2.840.113549.2.7") => pbkdf2::PBKDF2_HMAC_SHA1,
        Some("1.2.840.113549.2.9") => pbkdf2::PBKDF2_HMAC_SHA256,
        Some("1.2.840.113549.2.10") => pbkdf2::PBKDF2_HMAC_SHA384,
        Some("1.2.840.113549.2.11") => pbkdf2::PBKDF2_HMAC_SHA512,
        Some(other) => return Err(unsupported(other)),
    };
    let mut key = vec![0; key_bytes];
    pbkdf2::derive(hash, rounds(count)?, salt.content, password.as_bytes(), &mut key);
    cipher(&key, iv.content, data)
}

fn decrypt_cbc<C>(key: &[u8], iv: &[u8], data: &[u8]) -> Result<Vec<u8>, Fault>
where
    C: BlockCipherDecrypt + KeyInit,
{
    let mode = C::new_from_slice(key).and_then(|it| cbc::Decryptor::inner_iv_slice_init(it, iv));
    let mut buffer = data.to_vec();
    let plain = mode.map_err(|_| Fault::Damaged)?.decrypt_padded::<Pkcs7>(&mut buffer);
    // One wrong password in 256 gives valid padding, but hardly any gives valid DER.
    plain.ok().filter(|it| Value::parse(it).is_ok()).map(<[u8]>::to_vec).ok_or(Fault::Password)
}

#[derive(Clone, Copy)]
enum Purpose {
    Key = 1,
    Iv = 2,
    Mac = 3,
}

/// The key derivation of PKCS12 itself.
fn derive(
    hash: &'static digest::Algorithm,
    password: &str,
    salt: &[u8],
    rounds: NonZeroU32,
    purpose: Purpose,
    length: usize,
) -> Vec<u8> {
    let block = hash.block_len();
    let fill = |bytes: &[u8]| -> Vec<u8> {
        bytes.iter().copied().cycle().take(bytes.len().next_multiple_of(block)).collect()
    };
    let password: Vec<_> = password.encode_utf16().chain([0]).flat_map(u16::to_be_bytes).collect();
    let mut input = [vec![purpose as u8; block], fill(salt), fill(&password)].concat();
    let mut output = Vec::new();
    while output.len() < length {
        let first = digest::digest(hash, &input);
        let part = (1..rounds.get()).fold(first, |last, _| digest::digest(hash, last.as_ref()));
        output.extend(part.as_ref());
        // Each block of the salt and the password, as one number, grows by this part plus 1.
        for number in input[block..].chunks_mut(block) {
            let mut carry = 1;
            for (byte, added) in number.iter_mut().zip(fill(part.as_ref())).rev() {
                let sum = u16::from(*byte) + u16::from(added) + u16::from(carry);
                [carry, *byte] = sum.to_be_bytes();
            }
        }
    }
    output.truncate(length);
    output
}

fn rounds(count: Value<'_>) -> Result<NonZeroU32, Fault> {
    let count = count.number()?;
    let rounds = NonZeroU32::new(count).filter(|_| count <= ROUNDS_MAX);
    rounds.ok_or_else(|| Fault::Unsupported(format!("a key derivation of {count} rounds")))
}

fn unsupported(id: &str) -> Fault {
    Fault::Unsupported(format!("the algorithm {id}"))
}
