//! The provider agrees with OpenSSL, refuses damaged input, and leaves rustls's default alone.

#![allow(clippy::unwrap_used)]

use std::io::{Read, Write};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::Arc;

use quorate_crypto::{provider, suites};
use quorate_kit::command::{ended, finish, isolated};
use quorate_kit::{PATIENCE, poll, skip};
use rustls::crypto::cipher::{
    InboundOpaqueMessage, Iv, MessageDecrypter, MessageEncrypter, OutboundPlainMessage,
};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{
    ClientConfig, ContentType, Error, ProtocolVersion, RootCertStore, ServerConfig,
    ServerConnection, StreamOwned, SupportedCipherSuite,
};

/// rustls chooses a default only if exactly one provider's feature is on. So a program's choice
/// holds if Quorate turns on none. The lock file has the features of all our crates together.
#[test]
#[allow(deprecated, reason = "programs and their libraries still call `builder`")]
fn the_default_provider_is_left_to_the_program() {
    let lock = concat!(env!("CARGO_MANIFEST_DIR"), "/../../Cargo.lock");
    let lock = std::fs::read_to_string(lock).unwrap();
    let rustls = lock.split("[[package]]").find(|it| it.contains("name = \"rustls\"")).unwrap();
    assert!(!rustls.contains("\"ring\"") && !rustls.contains("\"aws-lc"), "{rustls}");

    drop(ClientConfig::builder_with_provider(provider().into()));
    assert!(std::panic::catch_unwind(ClientConfig::builder).is_err(), "rustls has a default");
}

fn openssl(folder: &Path, arguments: &str) -> Command {
    let mut command = isolated("openssl", &Vec::from_iter(arguments.split_whitespace()));
    command.current_dir(folder);
    command
}

/// A server whose key this command makes. It asks its clients for the same certificate.
fn server(folder: &Path, make_key: &str) -> Arc<ServerConfig> {
    let certify = "req -x509 -key key -subj /CN=a -addext basicConstraints=CA:FALSE -out cert";
    for arguments in [make_key, certify] {
        let (status, _, errors) = finish(&mut openssl(folder, arguments));
        assert_eq!(status, Some(0), "{arguments}: {errors}");
    }
    let certificate = CertificateDer::from_pem_file(folder.join("cert")).unwrap();
    let key = PrivateKeyDer::from_pem_file(folder.join("key")).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(certificate.clone()).unwrap();
    let clients = WebPkiClientVerifier::builder_with_provider(roots.into(), provider().into());
    let builder = ServerConfig::builder_with_provider(provider().into());
    let builder = builder.with_safe_default_protocol_versions().unwrap();
    let builder = builder.with_client_cert_verifier(clients.build().unwrap());
    builder.with_single_cert(vec![certificate], key).unwrap().into()
}

/// OpenSSL's client, held to these options, sends several records and gets them back.
fn echo(folder: &Path, server: &Arc<ServerConfig>, options: &str) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let addr = listener.local_addr().unwrap();
    let arguments = format!("s_client -quiet -connect {addr} -cert cert -key key {options}");
    let mut client = openssl(folder, &arguments).stdin(Stdio::piped()).spawn().unwrap();
    let text = "0123456789".repeat(2_000);
    client.stdin.take().unwrap().write_all(text.as_bytes()).unwrap();
    let (socket, _) = poll(PATIENCE, || listener.accept().ok()).expect(options);
    socket.set_nonblocking(false).unwrap();
    socket.set_read_timeout(Some(PATIENCE)).unwrap();
    let mut stream = StreamOwned::new(ServerConnection::new(Arc::clone(server)).unwrap(), socket);
    let mut heard = vec![0; text.len()];
    stream.read_exact(&mut heard).expect(options);
    stream.write_all(&heard).unwrap();
    stream.conn.send_close_notify();
    stream.flush().unwrap();
    stream.sock.shutdown(std::net::Shutdown::Write).unwrap();
    let (_, echoed, errors) = ended(client.wait_with_output().unwrap());
    assert!(echoed == text, "{options}: {errors}");
}

fn ends(suite: SupportedCipherSuite) -> (Box<dyn MessageEncrypter>, Box<dyn MessageDecrypter>) {
    let (key, iv) = (|| [7; 32].into(), [9; 12]);
    match suite {
        SupportedCipherSuite::Tls13(suite) => {
            let cipher = suite.aead_alg;
            (cipher.encrypter(key(), Iv::new(iv)), cipher.decrypter(key(), Iv::new(iv)))
        }
        SupportedCipherSuite::Tls12(suite) => {
            let (fixed, rest) = iv.split_at(suite.aead_alg.key_block_shape().fixed_iv_len);
            (suite.aead_alg.encrypter(key(), fixed, rest), suite.aead_alg.decrypter(key(), fixed))
        }
    }
}

#[test]
fn a_record_that_is_changed_cut_repeated_or_too_long_is_refused() {
    for suite in [
        suites::TLS13_AES_256_GCM_SHA384,
        suites::TLS13_CHACHA20_POLY1305_SHA256,
        suites::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
        suites::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
    ] {
        let (mut sender, mut receiver) = ends(suite);
        let mut seal = |data: &[u8], number| {
            let (typ, version) = (ContentType::ApplicationData, ProtocolVersion::TLSv1_2);
            let plain = OutboundPlainMessage { typ, version, payload: data.into() };
            sender.encrypt(plain, number).unwrap().encode()
        };
        let mut open = |mut bytes: Vec<u8>, number| {
            let (typ, version) = (bytes[0].into(), u16::from_be_bytes([bytes[1], bytes[2]]).into());
            let record = InboundOpaqueMessage::new(typ, version, &mut bytes[5..]);
            receiver.decrypt(record, number).map(|plain| plain.payload.to_vec())
        };
        let record = seal(b"some data", 5);
        assert_eq!(open(record.clone(), 5).unwrap(), b"some data");
        assert_eq!(open(record.clone(), 6), Err(Error::DecryptError), "{suite:?}");
        let tag = record.len() - 16;
        assert_ne!(seal(b"some data", 6)[tag - 9..tag], record[tag - 9..tag], "the same nonce");
        for at in (0..3).chain(5..record.len()) {
            let mut changed = record.clone();
            changed[at] ^= 1;
            assert_eq!(open(changed, 5), Err(Error::DecryptError), "{suite:?}, byte {at}");
            assert_eq!(open(record[..at.max(5)].to_vec(), 5), Err(Error::DecryptError));
        }
        assert_eq!(open(seal(&[1; (1 << 14) + 1], 7), 7), Err(Error::PeerSentOversizedRecord));
    }
}

#[test]
fn bad_points_and_keys_are_refused() {
    for group in provider().kx_groups {
        let good = group.start().unwrap().pub_key().to_vec();
        let mut bad = vec![Vec::new(), vec![0; good.len()], good[1..].to_vec()];
        if good.len() > 32 {
            let compressed = [&[2], &good[1..=good.len() / 2]].concat();
            bad.extend([compressed, vec![4; good.len()]]);
        }
        assert!(group.start().unwrap().complete(&good).is_ok());
        for point in bad {
            assert!(group.start().unwrap().complete(&point).is_err(), "{group:?}: {point:?}");
        }
    }
    let junk = || vec![0x30; 300];
    for key in [
        PrivateKeyDer::Pkcs1(junk().into()),
        PrivateKeyDer::Sec1(junk().into()),
        PrivateKeyDer::Pkcs8(junk().into()),
    ] {
        assert!(provider().key_provider.load_private_key(key).is_err());
    }
}

mod slow {
    use super::*;

    #[test]
    fn openssl_agrees_on_every_suite_group_scheme_and_form_of_key() {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        if openssl(folder, "version").output().is_err() {
            return skip("the command openssl is not installed");
        }
        for (kind, make_key) in [
            ("ECDSA", "ecparam -genkey -noout -name prime256v1 -out key"),
            ("ECDSA", "ecparam -genkey -noout -name secp384r1 -out key"),
            ("ECDSA", "genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256 -out key"),
            ("ECDSA", "genpkey -algorithm ed25519 -out key"),
            ("RSA", "genrsa -traditional -out key 2048"),
        ] {
            let server = server(folder, make_key);
            for (new, old, group) in [
                ("AES_256_GCM_SHA384", "AES256-GCM-SHA384", "P-384"),
                ("AES_128_GCM_SHA256", "AES128-GCM-SHA256", "P-256"),
                ("CHACHA20_POLY1305_SHA256", "CHACHA20-POLY1305", "X25519"),
            ] {
                echo(folder, &server, &format!("-tls1_3 -ciphersuites TLS_{new} -groups {group}"));
                echo(folder, &server, &format!("-tls1_2 -cipher ECDHE-{kind}-{old}"));
            }
        }
        let server = server(folder, "genpkey -algorithm RSA -out key");
        for bits in [256, 384, 512] {
            echo(folder, &server, &format!("-tls1_3 -sigalgs rsa_pss_rsae_sha{bits}"));
            echo(folder, &server, &format!("-tls1_2 -sigalgs rsa_pkcs1_sha{bits}"));
        }
    }
}
