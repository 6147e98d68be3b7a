//! Key stores made by keytool, openssl and pyjks, whole and damaged.

use std::io::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use tempfile::NamedTempFile;

use super::tls::{secure, subject_at};
use crate::{ClientAuth, ClientTls, Error, KeyStore, TlsOptions};

const PASSWORD: &str = "sesame";
const LOCKED: [&str; 6] =
    ["encrypted.pem", "openssl.p12", "legacy.p12", "keytool.jks", "pyjks.jks", "keytool.p12"];

/// A file from `make_stores.sh`.
pub(super) fn stored(name: &str) -> Vec<u8> {
    let mut files = include_str!("stores.txt").split("\n\n");
    let digits = files.find_map(|file| file.strip_prefix(name)).unwrap();
    STANDARD.decode(digits.replace('\n', "")).unwrap()
}

fn file(bytes: &[u8]) -> NamedTempFile {
    let mut file = NamedTempFile::new().unwrap();
    file.write_all(bytes).unwrap();
    file
}

pub(super) fn load(
    keys: &[u8],
    trust: &[u8],
    change: impl FnOnce(&mut TlsOptions),
) -> Result<ClientTls, Error> {
    let (keys, trust) = (file(keys), file(trust));
    let mut options = TlsOptions::new(KeyStore::new(keys.path()).password(PASSWORD));
    options.trust = Some(KeyStore::new(trust.path()).password(PASSWORD));
    change(&mut options);
    assert!(!format!("{options:?}").contains(PASSWORD));
    ClientTls::load(&options)
}

#[test]
fn the_stores_of_all_tools_serve_a_client() {
    let trusts = ["ca.crt", "keytool-trust.jks", "keytool-trust.p12", "openssl-trust.p12"];
    for (keys, trust) in LOCKED.iter().chain(&["rsa.pem"]).zip(trusts.iter().cycle()) {
        let tls = load(&stored(keys), &stored(trust), |_| {});
        let server = secure(tls.unwrap_or_else(|error| panic!("{keys}, {trust}: {error}")));
        assert_eq!(subject_at(&server, &stored("ann.pem")).unwrap(), "CN=ann,O=shop");
    }
}

#[test]
fn the_issuer_of_a_stored_key_is_not_trusted() {
    let server = secure(load(&stored("ann.pem"), &stored("openssl.p12"), |_| {}).unwrap());
    assert!(subject_at(&server, &stored("ann.pem")).is_some());
    assert_eq!(subject_at(&server, &stored("rsa.pem")), None);
}

#[test]
fn a_wrong_password_is_named_as_the_reason_and_not_shown() {
    for name in LOCKED {
        for password in ["", "barley"] {
            let change = |it: &mut TlsOptions| it.keys = it.keys.clone().password(password);
            let error = load(&stored(name), &stored("ca.crt"), change).unwrap_err();
            let text = format!("{error} {error:?}");
            assert!(text.contains("password is missing") && !text.contains("barley"), "{text}");
        }
    }
}

#[test]
fn unusable_settings_are_refused_with_their_reason() {
    let (ann, ca) = (stored("ann.pem"), stored("ca.crt"));
    let key = file(&ann);
    let apart = |it: &mut TlsOptions| it.keys = it.keys.clone().key_file(key.path());
    load(&stored("ann.crt"), &ca, apart).unwrap();
    load(&ann, b"", |it| it.client_auth = "NONE".parse::<ClientAuth>().unwrap()).unwrap();
    let text = KeyStore::new(String::from_utf8(ann.clone()).unwrap());
    for (result, reason) in [
        (load(&ca, &ca, |_| {}), "no private key"),
        (load(&ca, &ca, apart), "no certificate for its key"),
        (load(&ann, b"", |_| {}), "neither PEM"),
        (load(&vec![0; 5 << 20], &ca, |_| {}), "longer than"),
        (load(&ann, &ca, |it| it.trust = None), "needs a trust store"),
        (load(&ann, &ca, |it| it.protocols = vec!["TLSv1.1".into()]), "no usable TLS"),
        (load(&ann, &ca, |it| it.cipher_suites = vec!["RC4".into()]), "no usable TLS"),
        (load(&ann, &ca, |it| it.keys = text), "in place of a path"),
    ] {
        let error = result.unwrap_err().to_string();
        assert!(error.contains(reason) && !error.contains("BEGIN"), "{error}");
    }
}

#[test]
fn a_damaged_store_is_refused() {
    let ca = stored("ca.crt");
    for name in ["keytool.jks", "pyjks.jks", "openssl.p12", "legacy.p12", "encrypted.pem"] {
        let whole = stored(name);
        for place in (0..whole.len() - 2).step_by(13) {
            let cut = load(&whole[..place], &ca, |_| {});
            assert!(matches!(cut, Err(Error::KeyStore { .. })), "{name} cut at {place}");
            let mut bent = whole.clone();
            bent[place] ^= 0x81;
            // The checksum of PKCS12 leaves out the envelope at both ends.
            let is_checked = (32..whole.len() - 64).contains(&place);
            assert!(load(&bent, &ca, |_| {}).is_err() || !is_checked, "{name} bent at {place}");
        }
    }
}

#[test]
fn a_jks_trust_store_needs_no_password_but_all_its_bytes() {
    let (ann, whole) = (stored("ann.pem"), stored("keytool-trust.jks"));
    let unlocked = |it: &mut TlsOptions| it.trust = it.trust.take().map(|it| it.password(""));
    for length in 0..=whole.len() {
        assert_eq!(load(&ann, &whole[..length], unlocked).is_ok(), length == whole.len());
    }
}
