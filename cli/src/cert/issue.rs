//! Makes keys and certificates, and writes their files. Only their owner can read the keys.
//!
//! The cluster decides which names a node expects in a certificate; this module only writes them.

use std::error::Error;
use std::fs::{self, DirBuilder};
use std::io::Write as _;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

use nix::sys::stat::{Mode, fchmod};
use quorate::{CertificateInfo, NewFile, NodeId, UserRole};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, SanType, date_time_ymd,
};

use crate::report::at;

const DAY: Duration = Duration::from_secs(86_400);

/// How far a new certificate is backdated, because clocks differ.
const BEGUN: Duration = Duration::from_secs(3_600);

/// The name and the rights that a certificate states.
#[derive(Default)]
pub(super) struct Owner {
    pub(super) name: String,
    pub(super) nodes: Vec<NodeId>,
    pub(super) is_arbiter: bool,
    pub(super) role: Option<UserRole>,
    /// Empty for all.
    pub(super) classes: Vec<String>,
}

/// The CA of a folder.
pub(super) struct Authority<'f> {
    folder: &'f Path,
    issuer: Issuer<'static, KeyPair>,
}

impl<'f> Authority<'f> {
    pub(super) fn create(folder: &Path, days: u64) -> Result<(), Box<dyn Error>> {
        let made = DirBuilder::new().recursive(true).mode(0o700).create(folder);
        made.map_err(|error| at(folder, &error))?;
        refuse_old(folder, &["ca".to_owned()])?;
        let mut params = ca_params();
        set_days(&mut params, days)?;
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        write(folder, "ca", &key, &params.self_signed(&key)?.pem(), false)
    }

    pub(super) fn read(folder: &'f Path) -> Result<Self, Box<dyn Error>> {
        let path = folder.join("ca.key");
        let key = fs::read_to_string(&path).map_err(|error| {
            let (path, folder) = (path.display(), folder.display());
            format!(
                "cannot read {path}: {error}. If there is no CA yet, run `quorate cert ca {folder}`"
            )
        })?;
        // The CA's certificate is not needed: all CAs of this program have the same subject.
        Ok(Self { folder, issuer: Issuer::new(ca_params(), KeyPair::from_pem(&key)?) })
    }

    /// Writes a new key and its certificate, as `file` with the endings `.key` and `.pem`.
    pub(super) fn issue(
        &self,
        file: &str,
        owner: &Owner,
        days: u64,
        replaces: bool,
    ) -> Result<(), Box<dyn Error>> {
        let nodes = owner.nodes.iter().map(|node| format!("node-{node}.quorate"));
        let role = owner.role.map(|role| format!("{role}.quorate"));
        let arbiter = owner.is_arbiter.then(|| "arbiter.quorate".to_owned());
        let hosts: Vec<_> = nodes.chain(role).chain(arbiter).collect();
        let mut params = CertificateParams::new(hosts)?;
        for class in &owner.classes {
            let uri = CertificateInfo::class_uri(class);
            params.subject_alt_names.push(SanType::URI(uri.try_into()?));
        }
        params.distinguished_name = named(&owner.name);
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        if !owner.nodes.is_empty() || owner.is_arbiter {
            params.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        params.extended_key_usages.push(ExtendedKeyUsagePurpose::ClientAuth);
        params.use_authority_key_identifier_extension = true;
        set_days(&mut params, days)?;
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
        write(self.folder, file, &key, &params.signed_by(&key, &self.issuer)?.pem(), replaces)
    }
}

fn ca_params() -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = named("Quorate CA");
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    params
}

fn named(name: &str) -> DistinguishedName {
    let mut names = DistinguishedName::new();
    names.push(DnType::CommonName, name);
    names
}

fn set_days(params: &mut CertificateParams, days: u64) -> Result<(), Box<dyn Error>> {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH)?;
    let begin = date_time_ymd(1970, 1, 1);
    params.not_before = begin + now.saturating_sub(BEGUN);
    params.not_after = begin + now + DAY * u32::try_from(days)?;
    Ok(())
}

/// Fails if any of the files exists. Called before the first file is written.
pub(super) fn refuse_old(folder: &Path, files: &[String]) -> Result<(), Box<dyn Error>> {
    let paths = files.iter().flat_map(|file| pair(folder, file));
    match paths.into_iter().find(|path| path.exists()) {
        None => Ok(()),
        Some(path) => Err(format!(
            "nothing was created: {} already exists. Move it elsewhere first",
            path.display()
        )
        .into()),
    }
}

/// The paths of a key and its certificate.
fn pair(folder: &Path, file: &str) -> [PathBuf; 2] {
    [folder.join(format!("{file}.key")), folder.join(format!("{file}.pem"))]
}

fn write(
    folder: &Path,
    file: &str,
    key: &KeyPair,
    pem: &str,
    replaces: bool,
) -> Result<(), Box<dyn Error>> {
    let [secret, open] = pair(folder, file);
    if replaces {
        crate::key::replaced::keep(&secret)?;
    }
    for (path, mode, text) in [(secret, 0o600, &*key.serialize_pem()), (open, 0o644, pem)] {
        let file = if replaces { NewFile::replacing(&path) } else { NewFile::create(&path) };
        let written = file.and_then(|mut file| {
            // A file system without modes refuses this, and the file is good all the same.
            let _ = fchmod(&file, Mode::from_bits_truncate(mode));
            file.write_all(text.as_bytes())?;
            file.keep()
        });
        written.map_err(|error| at(&path, &error))?;
    }
    Ok(())
}
