//! A node's certificates and secrets, from the files that the settings name.

use std::fs;

use quorate::settings::{Setting, read_secret};
use quorate::{CertificateInfo, ClusterParams, Credentials, TlsParams, user_secret};

use crate::error::Error;
use crate::settings::Settings;
use crate::settings::keys::{
    CA_FILE_PEM, CERT_FILE_PEM, CIPHER_LIST, FORMER_SECRET_FILE, INSECURE, MAX_CERT_LIST_BYTES,
    MONITOR_SECRET_FILE, OPERATOR_SECRET_FILE, PKEY_FILE_PEM, READER_SECRET_FILE, SECRET_FILE,
    SECRET_OPTIONAL, TLS, VERIFY_DEPTH, WRITER_SECRET_FILE,
};

/// The keys that a running node can read again.
pub(crate) const RELOADED: &[&Setting] = &[
    TLS,
    CERT_FILE_PEM,
    PKEY_FILE_PEM,
    CA_FILE_PEM,
    CIPHER_LIST,
    VERIFY_DEPTH,
    MAX_CERT_LIST_BYTES,
    SECRET_FILE,
    SECRET_OPTIONAL,
    FORMER_SECRET_FILE,
    MONITOR_SECRET_FILE,
    READER_SECRET_FILE,
    WRITER_SECRET_FILE,
    OPERATOR_SECRET_FILE,
];

/// The ids of the nodes whose certificates are in the folder `tls`, in order; empty without TLS.
pub(crate) fn certified_ids(settings: &Settings) -> Result<Vec<u32>, Error> {
    let Some(folder) = settings.path(TLS) else { return Ok(Vec::new()) };
    if let Some(file) = settings.path(CERT_FILE_PEM) {
        let refuse = |why: String| settings.refuse(CERT_FILE_PEM.name, why);
        let nodes = CertificateInfo::read(file).map_err(|why| refuse(why.to_string()))?.nodes;
        if nodes.is_empty() {
            return Err(refuse(
                "the certificate is not for a node. Create one with `quorate cert node`".into(),
            ));
        }
        return Ok(nodes.iter().map(|node| node.0).collect());
    }
    let refuse = |why: String| settings.refuse(TLS.name, format!("{}: {why}", folder.display()));
    let entries = fs::read_dir(folder).map_err(|error| refuse(error.to_string()))?;
    let names = entries.flatten().filter_map(|entry| entry.file_name().into_string().ok());
    let id = |name: String| name.strip_prefix("node-")?.strip_suffix(".pem")?.parse().ok();
    let mut ids: Vec<u32> = names.filter_map(id).collect();
    ids.sort_unstable();
    if ids.is_empty() {
        return Err(refuse(
            "the directory has no node-ID.pem. Create it with `quorate cert node`. A new node of a \
             running cluster gets its id from `quorate member add`"
                .to_owned(),
        ));
    }
    Ok(ids)
}

/// The certificate of a node, and that of the CA.
pub(crate) fn certificates(settings: &Settings, id: u32) -> Vec<(String, CertificateInfo)> {
    let files = tls(settings, id).ok().flatten();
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
    Some(format!("{file} is not valid yet. Check this machine's clock"))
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
    if let Some(id) = id
        && let Some(tls) = tls(settings, id)?
    {
        credentials = credentials.with_tls(tls);
    }
    Ok(match secret(settings, SECRET_FILE)? {
        Some(secret) => credentials.with_secret(secret),
        None => credentials,
    })
}

fn tls(settings: &Settings, id: u32) -> Result<Option<TlsParams>, Error> {
    let given = settings.for_library(|key| key == TLS || key.is_of_tls())?;
    given.tls(None, id).map_err(|error| settings.place(&error))
}

/// The bytes as they are, since clients read the same file. The library ignores a final newline.
pub(crate) fn secret(settings: &Settings, key: &Setting) -> Result<Option<Vec<u8>>, Error> {
    settings.path(key).map(read_secret).transpose().map_err(|why| settings.refuse(key.name, why))
}
