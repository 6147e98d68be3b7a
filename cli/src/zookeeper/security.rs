//! The settings that protect a server. Each is honoured or refused, never ignored.

use std::env;
use std::path::Path;

use quorate::{ClusterParams, Credentials, TlsParams};
use quorate_coordination::ensemble::wrong_value;
use quorate_coordination::{ClientTls, Id, KeyStore, ServerOptions, TlsOptions};

use super::failure::{Failure, refuse};
use super::jaas;
use super::properties::{Properties, read_text};

/// Switches that must not be on.
const UNSUPPORTED: [&str; 9] = [
    "com.sun.net.ssl.checkRevocation",
    "ssl.crl",
    "ssl.ocsp",
    "ssl.quorum.crl",
    "ssl.quorum.ocsp",
    "ssl.clientHostnameVerification",
    "client.portUnification",
    "audit.enable",
    "fips-mode",
];

/// Settings with only one supported value.
const FIXED: [(&str, &str); 2] =
    [("DigestAuthenticationProvider.digestAlg", "SHA1"), ("ssl.authProvider", "x509")];

/// Settings of `ssl.` whose values make no difference here.
const HARMLESS_SSL: [&str; 6] = [
    "keyStore.type",
    "trustStore.type",
    "hostnameVerification",
    "handshakeDetectionTimeoutMillis",
    "sslProvider",
    "allowReverseDnsLookup",
];

pub(super) fn unsupported<T>(name: &str) -> Result<T, Failure> {
    refuse(format!(
        "the security setting {name} is not supported with this value. Remove it if the server may \
         run without it"
    ))
}

/// Sets the identities and the demands for authentication.
pub(super) fn authentication(from: &Properties, to: &mut ServerOptions) -> Result<(), Failure> {
    expect_supported(from)?;
    to.skips_acl = from.is_on("skipACL")?;
    to.allows_failed_sasl = from.is_on("allowSaslFailedClients")?;
    if let Some(digest) = from.text("DigestAuthenticationProvider.superDigest") {
        // ZooKeeper compares the whole value, so a list makes no client a super user there.
        if digest.matches(':').count() != 1 || digest.ends_with(',') {
            return refuse("DigestAuthenticationProvider.superDigest must be one USER:HASH");
        }
        to.super_users.push(Id::new("digest", digest));
    }
    let x509 = from.text("X509AuthenticationProvider.superUser");
    to.super_users.extend(x509.map(|name| Id::new("x509", name)));
    let more = from.below("superUser.").into_iter().map(|(_, name)| name);
    let names = from.text("superUser").into_iter().chain(more);
    to.super_users.extend(names.map(|name| Id::new("sasl", name)));
    let users = sasl_users(from)?;
    if users.iter().any(|(name, _)| name.contains(['/', '@'])) {
        expect_whole_names(from)?;
    }
    users.iter().for_each(|(name, password)| to.sasl_users.insert(name, password));
    let schemes = from.list("enforce.auth.schemes");
    if from.is_on("enforce.auth.enabled")? {
        if schemes.is_empty() {
            return refuse("enforce.auth.enabled needs enforce.auth.schemes, such as sasl,digest");
        }
        to.required_schemes = schemes;
    }
    if from.is_on("sessionRequireClientSASLAuth")? {
        to.required_schemes = vec!["sasl".to_owned()];
    }
    if to.required_schemes == ["sasl"] && users.is_empty() {
        tracing::warn!(
            "no client can log in: SASL is required, but no users are defined. Set \
             -Djava.security.auth.login.config to a JAAS file with a Server section",
        );
    }
    if from.text("requireClientAuthScheme").is_some() && to.required_schemes.is_empty() {
        tracing::warn!(
            "requireClientAuthScheme is not a ZooKeeper setting and does not restrict clients. To \
             require SASL, set sessionRequireClientSASLAuth=true"
        );
    }
    Ok(())
}

fn expect_supported(from: &Properties) -> Result<(), Failure> {
    for name in UNSUPPORTED {
        if from.is_on(name)? {
            return unsupported(name);
        }
    }
    for (name, only) in FIXED {
        if from.text(name).is_some_and(|it| !it.replace('-', "").eq_ignore_ascii_case(only)) {
            return unsupported(name);
        }
    }
    if !from.is_on_by_default("DigestAuthenticationProvider.enabled")? {
        return unsupported("DigestAuthenticationProvider.enabled");
    }
    if from.text("letAnySaslUserDoX").is_some() {
        return unsupported("letAnySaslUserDoX");
    }
    for (name, class) in from.below("authProvider.") {
        let kind = class.strip_prefix("org.apache.zookeeper.server.auth.");
        let kind = kind.and_then(|class| class.strip_suffix("AuthenticationProvider"));
        if !matches!(kind, Some("SASL" | "X509" | "Digest" | "IP")) {
            return unsupported(&format!("authProvider.{name}"));
        }
    }
    Ok(())
}

/// Refuses the settings with which ZooKeeper shortens a name like `user/host@realm` for its ACLs.
fn expect_whole_names(from: &Properties) -> Result<(), Failure> {
    for name in ["kerberos.removeHostFromPrincipal", "kerberos.removeRealmFromPrincipal"] {
        if from.text(name) == Some("true") {
            return unsupported(name);
        }
    }
    match from.text("security.auth_to_local") {
        None | Some("DEFAULT") => Ok(()),
        Some(_) => unsupported("security.auth_to_local"),
    }
}

fn sasl_users(from: &Properties) -> Result<Vec<(String, String)>, Failure> {
    let section = from.text("sasl.serverconfig").unwrap_or("Server");
    let Some(file) = from.text("java.security.auth.login.config") else { return Ok(Vec::new()) };
    let file = file.trim_start_matches('=').trim_start_matches("file:");
    let mut users = jaas::users(&read_text(Path::new(file))?, section)
        .or_else(|why| refuse(format!("cannot use the JAAS file {file}: {why}")))?;
    let password = from.text("SASLAuthenticationProvider.superPassword");
    users.extend(password.map(|password| ("super".to_owned(), password.to_owned())));
    Ok(users)
}

/// The TLS of the secure client port.
pub(super) fn client_tls(from: &Properties) -> Result<ClientTls, Failure> {
    let Some(keys) = key_store(from, "ssl.keyStore")? else {
        return refuse("secureClientPort needs ssl.keyStore.location: a JKS, PKCS12 or PEM file");
    };
    let wrong = |error: quorate_coordination::Error| Failure::Settings(error.to_string());
    let mut options = TlsOptions::new(keys);
    options.trust = key_store(from, "ssl.trustStore")?;
    let auth = from.text("ssl.clientAuth").unwrap_or("need");
    options.client_auth = auth
        .parse()
        .or_else(|_| wrong_value::<_, Failure>("ssl.clientAuth", auth, "need, want or none"))?;
    options.protocols = from.list("ssl.enabledProtocols");
    match from.text("ssl.protocol").filter(|_| options.protocols.is_empty()) {
        None | Some("TLS") => {}
        Some(only @ ("TLSv1.2" | "TLSv1.3")) => options.protocols.push(only.to_owned()),
        Some(other) => return wrong_value("ssl.protocol", other, "TLSv1.2 or TLSv1.3"),
    }
    options.cipher_suites = from.list("ssl.ciphersuites");
    let handshakes = from.number("netty.server.outstandingHandshake.limit", 0..=1 << 20)?;
    options.max_handshakes = handshakes.unwrap_or(options.max_handshakes);
    let is_unknown = |name: &str| !name.starts_with("quorum.") && !HARMLESS_SSL.contains(&name);
    match from.unused().iter().find(|name| name.strip_prefix("ssl.").is_some_and(is_unknown)) {
        Some(name) => unsupported(name),
        None => ClientTls::load(&options).map_err(wrong),
    }
}

fn key_store(from: &Properties, name: &str) -> Result<Option<KeyStore>, Failure> {
    let [location, password, file] =
        ["location", "password", "passwordPath"].map(|part| from.text(&format!("{name}.{part}")));
    let Some(store) = location.map(KeyStore::new) else { return Ok(None) };
    let in_file = file.map(|file| read_text(Path::new(file))).transpose()?;
    Ok(Some(match in_file.as_deref().map(|it| it.trim_end_matches(['\r', '\n'])).or(password) {
        Some(password) => store.password(password),
        None => store,
    }))
}

/// Parameters without nodes that protect the links between servers, and the credentials with which
/// a server asks the others for its identity.
pub(super) fn between_servers(from: &Properties) -> Result<(ClusterParams, Credentials), Failure> {
    let (mut params, mut credentials) = (ClusterParams::new(0, Vec::new()), Credentials::default());
    // Some 40 000 writes, where ZooKeeper keeps 500. A server that misses more gets the whole tree.
    params.log_keep_bytes = 16 << 20;
    params.insecure = from.is_on("quorate.insecure")?;
    params.tls = match ["quorate.cert", "quorate.key", "quorate.ca"].map(|name| from.text(name)) {
        [Some(cert), Some(key), Some(ca)] => Some(TlsParams::new(cert, key, ca)),
        [None, None, None] => None,
        _ => return refuse("TLS between servers needs quorate.cert, quorate.key and quorate.ca"),
    };
    if from.is_on("sslQuorum")? && params.tls.is_none() {
        return refuse(
            "sslQuorum needs certificates that identify the nodes. Create them with `quorate \
             cert`, and set quorate.cert, quorate.key and quorate.ca",
        );
    }
    if let Some(tls) = &mut params.tls {
        tls.cipher_list = from.text("ssl.quorum.ciphersuites").map(|names| names.replace(',', ":"));
    }
    let secret = from.text("quorate.secretFile").map(|file| read_text(Path::new(file)));
    let secret = secret.transpose()?.or_else(|| env::var("QUORATE_SECRET").ok());
    for name in ["enableSasl", "learnerRequireSasl", "serverRequireSasl"] {
        if from.is_on(&format!("quorum.auth.{name}"))? && secret.is_none() && params.tls.is_none() {
            return refuse(format!(
                "quorum.auth.{name} is on, but Quorate's servers authenticate with a shared secret \
                 instead of SASL. Set quorate.secretFile to a file with 16 or more random \
                 characters"
            ));
        }
    }
    if let Some(secret) = secret {
        (params, credentials) = (params.with_secret(&secret), credentials.with_secret(&secret));
    }
    Ok((params, credentials))
}
