//! The settings of `quorate arbiter`: those keys of a node that say where to listen and whom to
//! admit, with the same values, files and defaults. They come from flags alone.

use quorate::arbiter::{ArbiterError, ArbiterParams};
use quorate::settings::Setting;
use quorate::{CertificateInfo, ParamsError, TlsParams, user_secret};

use crate::credentials::{secret, takes_user_secret};
use crate::error::Error;
use crate::machine::{Machine, host_and_port};
use crate::options::explain;
use crate::settings::keys::{
    self, CA_FILE_PEM, CERT_FILE_PEM, CIPHER_LIST, FOLDER, FORMER_SECRET_FILE, INSECURE, Key,
    LISTEN, LOG_FORMAT, LOG_LEVEL, MAX_CERT_LIST_BYTES, PKEY_FILE_PEM, SECRET_FILE,
    SECRET_OPTIONAL, STATUS, STATUS_HOSTS, TLS, VERIFY_DEPTH,
};
use crate::settings::{LogSettings, Settings};

const SETTINGS: [&Setting; 17] = [
    LISTEN,
    FOLDER,
    SECRET_FILE,
    FORMER_SECRET_FILE,
    SECRET_OPTIONAL,
    TLS,
    CERT_FILE_PEM,
    PKEY_FILE_PEM,
    CA_FILE_PEM,
    CIPHER_LIST,
    VERIFY_DEPTH,
    MAX_CERT_LIST_BYTES,
    INSECURE,
    STATUS,
    STATUS_HOSTS,
    LOG_FORMAT,
    LOG_LEVEL,
];

/// The settings of an arbiter.
#[derive(Clone, Debug)]
pub struct ArbiterSettings(Settings);

impl ArbiterSettings {
    /// The keys that an arbiter takes.
    pub fn keys() -> impl Iterator<Item = &'static Key> {
        SETTINGS.into_iter().map(keys::of)
    }

    /// Judges the values, and opens no file.
    ///
    /// # Errors
    ///
    /// [`Error::Setting`].
    pub fn read(flags: Vec<(&'static Key, String)>) -> Result<Self, Error> {
        Settings::of_flags(flags).map(Self)
    }

    /// The settings of the log.
    pub fn take_log(&mut self) -> LogSettings {
        self.0.take_log()
    }

    /// The address of the status port, and the further host names by which it may be asked.
    pub fn status(&self) -> Option<(&str, Vec<String>)> {
        let address = self.0.text(STATUS)?;
        let own = self.0.text(LISTEN).and_then(|listen| Some(host_and_port(listen)?.0.to_owned()));
        let given = self.0.list(STATUS_HOSTS).iter().cloned();
        Some((address, given.chain(own).chain([Machine::this().name]).collect()))
    }

    /// False if a secret came through a pipe.
    pub fn can_be_read_again(&self) -> bool {
        self.0.can_be_read_again()
    }

    /// Why the arbiter cannot show its certificate now, if that is a matter of its dates.
    pub fn why_not_valid(&self) -> Option<String> {
        let usual = self.0.path(TLS).map(|folder| folder.join("arbiter.pem"));
        let file = self.0.path(CERT_FILE_PEM).map(Into::into).or(usual)?;
        // A pipe could not be read again.
        let dates = CertificateInfo::read(Some(&file).filter(|it| it.is_file())?).ok()?;
        let (file, now_s) = (file.display(), crate::backups::now_s());
        if now_s < dates.begins_unix_s {
            return Some(format!("{file} is not valid yet. Check this machine's clock"));
        }
        let step = "Replace it, for example with `quorate cert renew DIR arbiter`";
        (now_s > dates.ends_unix_s).then(|| format!("{file} has expired. {step}"))
    }

    /// The checked parameters. Reads the certificates and secrets.
    ///
    /// # Errors
    ///
    /// [`Error::Setting`].
    pub fn params(&self) -> Result<ArbiterParams, Error> {
        let settings = &self.0;
        let listen = settings.text(LISTEN).unwrap_or_default();
        let mut params = ArbiterParams::new(listen, settings.folder());
        params.insecure = settings.is_on(INSECURE);
        params.secret_optional = settings.is_on(SECRET_OPTIONAL);
        let usual = settings.path(TLS).map(|at| {
            TlsParams::new(at.join("arbiter.pem"), at.join("arbiter.key"), at.join("ca.pem"))
        });
        let of_tls = settings.for_library(Setting::is_of_tls)?;
        params.tls = of_tls.tls(usual, 0).map_err(|error| settings.place(&error))?;
        if let Some(secret) = secret(settings, SECRET_FILE)? {
            params = params.with_secret(secret);
        }
        if let Some(secret) = secret(settings, FORMER_SECRET_FILE)? {
            params = params.with_former_secret(secret);
        }
        params.validate().map_err(|error| match error {
            ArbiterError::Params(ParamsError::Tls { field: "cert_file_pem", value, why }) => {
                let key = if settings.has(CERT_FILE_PEM) { CERT_FILE_PEM } else { TLS };
                let advice = "Create the arbiter's certificate with `quorate cert arbiter`";
                settings.refuse(key.name, format!("{value}: {why}. {advice}"))
            }
            ArbiterError::Params(error) => explain(settings, &error),
            other => settings.refuse(LISTEN.name, other),
        })?;
        // Last, because its first use writes a file.
        Ok(if takes_user_secret(settings) { params.with_secret(user_secret()) } else { params })
    }
}
