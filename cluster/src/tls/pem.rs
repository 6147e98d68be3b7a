//! Keys and certificates in PEM, from a file or given as text, and errors that quote none of it.
//!
//! Programs keep keys in environment variables and secret stores, and pass the text where a path is
//! expected; errors end up in logs. So such text is accepted, and a value is shown only if it is
//! clearly a path. The library's errors quote whole lines of the text, so this module has its own
//! messages.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;

use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};

/// The start of every PEM section.
const BEGIN: &str = "-----BEGIN";

/// The longest file that is read, bytes: all public CAs together take less than a tenth.
const FILE_BYTES_MAX: u64 = 16 << 20;

/// The usual extensions of key and certificate files. They identify a path that does not exist.
const EXTENSIONS: [&str; 8] = [".pem", ".key", ".crt", ".cer", ".cert", ".der", ".p8", ".txt"];

/// The longest word in the name of a cipher, bytes: `CHACHA20` in `ECDHE-RSA-CHACHA20-POLY1305`.
const WORD_BYTES_MAX: usize = 12;

/// Whether a value is the text itself, and not the path of a file with it.
pub(super) fn is_text(value: &Path) -> bool {
    value.to_string_lossy().contains(BEGIN)
}

/// A value as errors and `Debug` show it.
pub(super) fn shown(value: &Path) -> String {
    if is_text(value) {
        "(text in PEM)".to_owned()
    } else if is_path(value) {
        value.display().to_string()
    } else {
        "(not shown)".to_owned()
    }
}

/// Names of ciphers as errors and `Debug` show them.
pub(super) fn shown_names(names: &str) -> &str {
    let is_word = |word: &str| {
        word.len() <= WORD_BYTES_MAX && word.bytes().all(|byte| byte.is_ascii_alphanumeric())
    };
    if names.split(|char| ":-_, +!@=.".contains(char)).all(is_word) { names } else { "(not shown)" }
}

/// The certificates in a file or a text, at least one. The error describes the problem.
pub(super) fn certificates(value: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let pem = read(value)?;
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&pem).collect();
    match found {
        Ok(found) if !found.is_empty() => Ok(found),
        Ok(_) if has(&pem, "PRIVATE KEY") => Err("it contains a key but no certificate".into()),
        Ok(_) => Err("it contains no certificate in PEM format".into()),
        Err(_) => Err(DAMAGED.into()),
    }
}

/// The key in a file or a text. The error describes the problem.
pub(super) fn key(value: &Path) -> Result<PrivateKeyDer<'static>, String> {
    let pem = read(value)?;
    if has(&pem, "ENCRYPTED") {
        return Err("the key is encrypted, and a node cannot prompt for its password. Decrypt it \
                    with `openssl pkey -in OLD -out NEW`"
            .into());
    }
    match PrivateKeyDer::pem_slice_iter(&pem).next() {
        Some(Ok(key)) => Ok(key),
        Some(Err(_)) => Err(DAMAGED.into()),
        None if has(&pem, "CERTIFICATE") => Err("it contains a certificate but no key".into()),
        None => Err("it contains no key in PEM format".into()),
    }
}

const DAMAGED: &str = "it is not valid PEM: a line is missing or damaged";

/// Reads the file at a path, or returns the text itself with its line breaks and indentation
/// repaired.
fn read(value: &Path) -> Result<Vec<u8>, String> {
    if is_text(value) {
        // Variables often carry line breaks as two characters, and programs indent their texts.
        let text = value.to_string_lossy().replace("\\n", "\n");
        return Ok(text.lines().map(str::trim).collect::<Vec<_>>().join("\n").into_bytes());
    }
    let mut bytes = Vec::new();
    let opened = File::open(value);
    match opened.and_then(|file| file.take(FILE_BYTES_MAX).read_to_end(&mut bytes)) {
        Ok(_) => Ok(bytes),
        Err(error) if is_path(value) => Err(error.to_string()),
        Err(_) => Err("this is not the path of a file. To pass a key or certificate as text, \
            include its BEGIN and END lines"
            .into()),
    }
}

fn has(pem: &[u8], what: &str) -> bool {
    String::from_utf8_lossy(pem).contains(what)
}

/// Whether a value is clearly a path, even if it does not exist: a user wants to see a mistyped
/// path. Passwords and keys without their first line look different.
fn is_path(value: &Path) -> bool {
    let folder = value.parent().filter(|folder| !folder.as_os_str().is_empty());
    if value.exists() || folder.is_some_and(Path::is_dir) {
        return true;
    }
    let Some(text) = value.to_str().filter(|text| !text.chars().any(char::is_control)) else {
        return false;
    };
    let begins = ["/", "./", "../", "~/"].iter().any(|begin| text.starts_with(begin));
    text.is_empty() || begins || EXTENSIONS.iter().any(|end| text.ends_with(end))
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use std::fs;

    use rcgen::{CertificateParams, KeyPair};

    use super::*;

    #[test]
    fn pem_text_is_accepted_with_any_line_breaks_and_indentation() {
        let pair = KeyPair::generate().unwrap();
        let expected = PrivateKeyDer::from(KeyPair::from_pem(&pair.serialize_pem()).unwrap());
        let text = pair.serialize_pem();
        let certificate = CertificateParams::default().self_signed(&pair).unwrap().pem();
        let forms = [
            text.clone(),
            text.trim_end().to_owned(),
            text.replace('\n', "\r\n"),
            text.replace('\n', "\\n"),
            text.replace('\n', "\n    "),
            format!("a note\n{certificate}{text}"),
        ];
        for form in forms {
            assert_eq!(key(Path::new(&form)).unwrap(), expected, "{form}");
        }
        let both = format!("{certificate}\n{text}{certificate}");
        assert_eq!(certificates(Path::new(&both)).unwrap().len(), 2);
    }

    #[test]
    fn the_error_names_the_problem_with_a_key() {
        let folder = tempfile::tempdir().unwrap();
        let pair = KeyPair::generate().unwrap();
        let text = pair.serialize_pem();
        let certificate = CertificateParams::default().self_signed(&pair).unwrap().pem();
        let cases = [
            (text.replace("PRIVATE", "ENCRYPTED PRIVATE"), "is encrypted"),
            (text.replacen('\n', "\nProc-Type: 4,ENCRYPTED\n\n", 1), "is encrypted"),
            (text.replace('\n', ""), "not valid PEM"),
            (text.replace("-----END", ""), "not valid PEM"),
            (text.replace("\nM", "\n*"), "not valid PEM"),
            (certificate, "a certificate but no key"),
            (text.replace("PRIVATE", "PUBLIC"), "no key in PEM format"),
        ];
        let path = folder.path().join("key");
        for (text, why) in cases {
            fs::write(&path, &text).unwrap();
            for value in [Path::new(&text), &path] {
                let error = key(value).unwrap_err();
                assert!(error.contains(why), "{error}, not {why}");
            }
        }
        assert!(certificates(Path::new(&text)).unwrap_err().contains("a key but no certificate"));
    }

    #[test]
    fn a_path_is_shown_and_a_possible_secret_is_not() {
        let folder = tempfile::tempdir().unwrap();
        let beside = folder.path().join("missing").display().to_string();
        let paths =
            ["/run/secrets/key", "node-0.key", "certs/node-0.pem", "./own", "~/key", "", &beside];
        for path in paths {
            assert_eq!(shown(Path::new(path)), path);
        }
        for secret in ["hunter2", "correct horse", "MIGHAgEAMBMGByqGSM49/AgEGC", "a\nb.pem", "a.b"]
        {
            assert_eq!(shown(Path::new(secret)), "(not shown)");
            assert!(key(Path::new(secret)).unwrap_err().contains("not the path of a file"));
        }
        assert_eq!(shown(Path::new("-----BEGIN PRIVATE KEY-----\nMIG")), "(text in PEM)");
        let names = "ECDHE-ECDSA-CHACHA20-POLY1305:TLS_AES_128_GCM_SHA256";
        assert_eq!(shown_names(names), names);
        assert_eq!(shown_names("MIGHAgEAMBMGByqGSM49"), "(not shown)");
    }
}
