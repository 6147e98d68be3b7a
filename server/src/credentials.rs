//! A node's certificates and secrets, from the files that the settings name.

use std::fs;
use std::path::Path;

use quorate::{CertificateInfo, ClusterParams, Credentials, TlsParams, UserRole, user_secret};

use crate::error::Error;
use crate::settings::Settings;
use crate::settings::file::read_bytes;
use crate::settings::keys::{
    FORMER_SECRET_FILE, INSECURE, Key, MONITOR_SECRET_FILE, OPERATOR_SECRET_FILE,
    READER_SECRET_FILE, SECRET_FILE, TLS, WRITER_SECRET_FILE,
};

/// The keys that a running node can read again.
pub(crate) const RELOADED: &[&Key] = &[
    TLS,
    SECRET_FILE,
    FORMER_SECRET_FILE,
    MONITOR_SECRET_FILE,
    READER_SECRET_FILE,
    WRITER_SECRET_FILE,
    OPERATOR_SECRET_FILE,
];

const ROLES: [(&Key, UserRole); 4] = [
    (MONITOR_SECRET_FILE, UserRole::Monitor),
    (READER_SECRET_FILE, UserRole::Reader),
    (WRITER_SECRET_FILE, UserRole::Writer),
    (OPERATOR_SECRET_FILE, UserRole::Operator),
];

/// The lengths of a secret that the library takes, bytes.
const SECRET_BYTES: std::ops::RangeInclusive<usize> = 16..=1024;

/// The ids of the nodes whose certificates are in the folder `tls`, in order; empty without TLS.
pub(crate) fn certified_ids(settings: &Settings) -> Result<Vec<u32>, Error> {
    let Some(folder) = settings.path(TLS) else { return Ok(Vec::new()) };
    let refuse = |why: String| settings.refuse(TLS.name, format!("{}: {why}", folder.display()));
    let entries = fs::read_dir(folder).map_err(|error| refuse(error.to_string()))?;
    let names = entries.flatten().filter_map(|entry| entry.file_name().into_string().ok());
    let id = |name: String| name.strip_prefix("node-")?.strip_suffix(".pem")?.parse().ok();
    let mut ids: Vec<u32> = names.filter_map(id).collect();
    ids.sort_unstable();
    if ids.is_empty() {
        return Err(refuse(
            "the folder has no node-ID.pem; quorate cert node makes it, and for a new node of a \
             running cluster quorate member add gives the id"
                .to_owned(),
        ));
    }
    Ok(ids)
}

/// The certificate of a node, and that of the CA.
pub(crate) fn certificates(settings: &Settings, id: u32) -> Vec<(String, CertificateInfo)> {
    let files = settings.path(TLS).map(|folder| tls(folder, id));
    let files = files.into_iter().flat_map(|tls| [tls.cert_file_pem, tls.ca_file_pem]);
    files
        .filter_map(|file| Some((file.display().to_string(), CertificateInfo::read(&file).ok()?)))
        .collect()
}

/// Why the node cannot show its certificate yet. A clock is often late just after a boot.
pub(crate) fn not_valid_yet(settings: &Settings) -> Option<String> {
    let ids = certified_ids(settings).ok()?;
    let mut all = ids.into_iter().flat_map(|id| certificates(settings, id));
    let (file, _) = all.find(|(_, it)| it.begins_unix_s > crate::backups::now_s())?;
    Some(format!("{file} is not valid yet; set this machine's clock"))
}

/// Adds the certificate and all secrets, but for the user's.
pub(crate) fn admit(
    settings: &Settings,
    mut params: ClusterParams,
) -> Result<ClusterParams, Error> {
    params.insecure = settings.is_on(INSECURE);
    params.tls = settings.path(TLS).map(|folder| tls(folder, params.node_id));
    if let Some(secret) = secret(settings, SECRET_FILE)? {
        params = params.with_secret(secret);
    }
    if let Some(secret) = secret(settings, FORMER_SECRET_FILE)? {
        params = params.with_former_secret(secret);
    }
    for (key, role) in ROLES {
        for file in settings.paths(key) {
            params = params.with_role_secret(role, read_secret(settings, key, file)?);
        }
    }
    Ok(params)
}

/// The secrets with which the node would meet the others, the present one first.
pub(crate) fn node_secrets(settings: &Settings) -> Vec<Vec<u8>> {
    let read = |key| Some(secret(settings, key).ok()??.trim_ascii().to_vec());
    [SECRET_FILE, FORMER_SECRET_FILE].into_iter().filter_map(read).collect()
}

/// Whether the user's secret keeps the other users of the machine out.
pub(crate) fn takes_user_secret(settings: &Settings) -> bool {
    !settings.has(TLS) && !settings.has(SECRET_FILE) && !settings.is_on(INSECURE)
}

/// Adds the user's secret where it counts. Its first use writes a file, which a check must not.
pub(crate) fn with_user_secret(settings: &Settings, params: ClusterParams) -> ClusterParams {
    if takes_user_secret(settings) { params.with_secret(user_secret()) } else { params }
}

/// The credentials with which a node asks a running cluster for its list.
pub(crate) fn as_client(settings: &Settings, id: Option<u32>) -> Result<Credentials, Error> {
    let mut credentials = Credentials::default();
    if let Some((folder, id)) = settings.path(TLS).zip(id) {
        credentials = credentials.with_tls(tls(folder, id));
    }
    Ok(match secret(settings, SECRET_FILE)? {
        Some(secret) => credentials.with_secret(secret),
        None => credentials,
    })
}

fn tls(folder: &Path, id: u32) -> TlsParams {
    let own = |ending: &str| folder.join(format!("node-{id}.{ending}"));
    TlsParams::new(own("pem"), own("key"), folder.join("ca.pem"))
}

fn secret(settings: &Settings, key: &Key) -> Result<Option<Vec<u8>>, Error> {
    settings.path(key).map(|file| read_secret(settings, key, file)).transpose()
}

/// The bytes as they are, since clients read the same file. The library ignores a final newline.
fn read_secret(settings: &Settings, key: &Key, file: &Path) -> Result<Vec<u8>, Error> {
    // The value is not shown: it may be the secret itself, written there by mistake.
    let refuse = |why: String| settings.refuse(key.name, why);
    let bytes =
        read_bytes(file).map_err(|why| refuse(format!("the file cannot be read: {why}")))?;
    let (length, min, max) = (bytes.trim_ascii().len(), SECRET_BYTES.start(), SECRET_BYTES.end());
    if !SECRET_BYTES.contains(&length) {
        return Err(refuse(format!(
            "the secret in {} has {length} bytes, but {min} to {max} are needed; `openssl rand \
             -hex 32` makes a good one",
            file.display()
        )));
    }
    Ok(bytes)
}
