//! Turns the names and texts of options into the library's parameters.

use std::fmt::Display;
use std::str::FromStr;
use std::time::Duration;

use quorate::{
    AttachOptions, ClusterParams, Credentials, DatabaseParams, Durability, GuestOptions, Key,
    TlsParams, VerifyMode,
};

use crate::results::{Answer, Failure, QUORATE_BAD_OPTION};

/// A way to open a database.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Kind {
    Alone,
    Node,
    FromFile,
    Guest,
    Worker,
}

use Kind::{Alone, FromFile, Guest, Node, Worker};

/// Sets the field of this name, if it is one of these, and evaluates to whether it was.
macro_rules! numbers {
    ($params:expr, $text:expr, $($field:ident)*) => {
        match $text.name {
            $(stringify!($field) => { $params.$field = $text.number()?; true })*
            _ => false,
        }
    };
}

#[derive(Clone)]
pub(crate) struct Params {
    /// The options that were set, each with the kinds that have it.
    given: Vec<(String, &'static [Kind])>,
    /// Its cluster is in `cluster`.
    base: quorate::Options,
    pub(crate) cluster: ClusterParams,
    guest: GuestOptions,
    worker: AttachOptions,
    credentials: Credentials,
    folder: Option<String>,
    sync_every_ms: Option<u64>,
    checkpoint_bytes: Option<u64>,
    fields_by_name: bool,
    pub(crate) key: Option<Key>,
    pub(crate) former_key: Option<Key>,
    pub(crate) shared: Option<String>,
    pub(crate) status: Option<String>,
    pub(crate) status_insecure: bool,
    pub(crate) coordination: bool,
}

#[derive(Clone, Copy)]
struct Text<'a> {
    name: &'a str,
    value: &'a str,
}

pub(crate) fn bad(why: impl Display) -> Failure {
    Failure::new(QUORATE_BAD_OPTION, format_args!("{why}; nothing was changed"))
}

impl Text<'_> {
    fn not(self, wanted: &str) -> Failure {
        bad(format_args!("the option {} is {:?}, and must be {wanted}", self.name, self.value))
    }

    fn number<T: FromStr>(self) -> Answer<T> {
        let wanted = format!("a whole number from 0 to 2^{} - 1", size_of::<T>() * 8);
        self.value.parse().map_err(|_| self.not(&wanted))
    }

    fn key(self) -> Answer<Key> {
        let is_file = self.name.ends_with("_file");
        let key = if is_file { Key::read(self.value) } else { Key::parse(self.value.as_bytes()) };
        key.map_err(|why| bad(format_args!("the option {}: {why}", self.name)))
    }

    fn truth(self) -> Answer<bool> {
        match self.value {
            "true" | "1" => Ok(true),
            "false" | "0" => Ok(false),
            _ => Err(self.not("true or false")),
        }
    }
}

fn change<T: Clone>(place: &mut T, with: impl FnOnce(T) -> T) {
    *place = with(place.clone());
}

impl Default for Params {
    fn default() -> Params {
        Params::new(DatabaseParams::default().with_half_of_memory().into())
    }
}

impl Params {
    fn new(mut base: quorate::Options) -> Params {
        Params {
            given: Vec::new(),
            cluster: base.cluster.take().unwrap_or_else(|| ClusterParams::new(0, Vec::new())),
            // The key stays if an option names another folder.
            key: base.durability.as_mut().and_then(|disk| disk.key.take()),
            former_key: None,
            base,
            guest: GuestOptions::default(),
            worker: AttachOptions::default(),
            credentials: Credentials::default(),
            folder: None,
            sync_every_ms: None,
            checkpoint_bytes: None,
            fields_by_name: false,
            shared: None,
            status: None,
            status_insecure: false,
            coordination: false,
        }
    }

    pub(crate) fn set(&mut self, name: &str, value: &str) -> Answer<()> {
        let text = Text { name, value };
        if value.is_empty() {
            return Err(bad(format_args!("the option {name} is empty")));
        }
        let database = &mut self.base.database;
        let is_for_all =
            numbers!(database, text, max_connections transaction_limit_ms transact_attempts);
        let kinds: &[Kind] = if is_for_all {
            &[Alone, Node, FromFile, Guest, Worker]
        } else if numbers!(database, text, history_bytes) {
            &[Alone, Node, FromFile, Guest]
        } else if self.set_of_owner(text)? {
            &[Alone, Node]
        } else if self.set_of_node(text)? {
            &[Node]
        } else if self.set_tls(text)? {
            &[Node, Guest]
        } else {
            self.set_other(text)?
        };
        self.note(name, kinds);
        Ok(())
    }

    fn set_of_owner(&mut self, text: Text<'_>) -> Answer<bool> {
        match text.name {
            "folder" => self.folder = Some(text.value.into()),
            "durability" if text.value == "sync" => self.sync_every_ms = None,
            "durability" => {
                let every = text.value.strip_suffix("ms").and_then(|ms| ms.trim().parse().ok());
                self.sync_every_ms = Some(every.ok_or_else(|| text.not("sync, or like 100ms"))?);
            }
            "checkpoint_bytes" => self.checkpoint_bytes = Some(text.number()?),
            "fields_by_name" => self.fields_by_name = text.truth()?,
            "key" | "key_file" => self.key = Some(text.key()?),
            "former_key" | "former_key_file" => self.former_key = Some(text.key()?),
            "sweeping" => self.base = self.base.clone().sweeping(text.truth()?),
            "shared" => self.shared = Some(text.value.into()),
            "status" => self.status = Some(text.value.into()),
            "status_insecure" => self.status_insecure = text.truth()?,
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn set_of_node(&mut self, text: Text<'_>) -> Answer<bool> {
        let (cluster, value) = (&mut self.cluster, text.value);
        if let Some(Ok(role)) = text.name.strip_suffix("_secret").map(str::parse) {
            change(cluster, |it| it.with_role_secret(role, value));
            return Ok(true);
        }
        match text.name {
            "listen" => change(cluster, |it| it.with_listen(value)),
            "former_secret" => change(cluster, |it| it.with_former_secret(value)),
            "secret_optional" => *cluster = cluster.clone().with_secret_optional(text.truth()?),
            "link_silence_ms" => *cluster = cluster.clone().with_link_silence(text.number()?),
            "insecure" => cluster.insecure = text.truth()?,
            "debug_output" => cluster.debug_output = text.truth()?,
            "socket_send_buf_bytes" => cluster.socket_send_buf_bytes = Some(text.number()?),
            "socket_recv_buf_bytes" => cluster.socket_recv_buf_bytes = Some(text.number()?),
            "compression_from_bytes" => cluster.compression_from_bytes = Some(text.number()?),
            _ => {
                return Ok(numbers!(cluster, text, node_id connect_timeout_ms connect_interval_ms
                    keep_alive_time_s keep_alive_probes window_bytes window_transactions
                    window_timeout_ms election_timeout_ms heartbeat_ms commit_limit_ms stop_limit_ms
                    departed_after_ms sync_msg_size_bytes sync_msg_objects sync_rate_bytes_per_s
                    cluster_send_buf_bytes cluster_recv_buf_bytes max_guests log_keep_bytes
                    conn_pool_factor quorum_callback_limit_ms accept_loss_after_ms));
            }
        }
        Ok(true)
    }

    fn set_tls(&mut self, text: Text<'_>) -> Answer<bool> {
        let mut tls = self.cluster.tls.clone().unwrap_or_else(|| TlsParams::new("", "", ""));
        match (text.name, text.value) {
            ("cert_file_pem", path) => tls.cert_file_pem = path.into(),
            ("pkey_file_pem", path) => tls.pkey_file_pem = path.into(),
            ("ca_file_pem", path) => tls.ca_file_pem = path.into(),
            ("cipher_list", names) => tls.cipher_list = Some(names.into()),
            ("verify_mode", "mutual") => tls.verify_mode = VerifyMode::Mutual,
            ("verify_mode", "pinned") => tls.verify_mode = VerifyMode::Pinned,
            ("verify_mode", "none") => tls.verify_mode = VerifyMode::None,
            ("verify_mode", _) => return Err(text.not("mutual, pinned or none")),
            ("verify_depth", _) => tls.verify_depth = text.number()?,
            ("max_cert_list_bytes", _) => tls.max_cert_list_bytes = text.number()?,
            _ => return Ok(false),
        }
        self.cluster.tls = Some(tls);
        Ok(true)
    }

    fn set_other(&mut self, text: Text<'_>) -> Answer<&'static [Kind]> {
        let list = text.value.split(',').map(str::trim);
        Ok(match text.name {
            "segment_size_bytes" => {
                let bytes = text.number()?;
                change(&mut self.base.database, |it| it.with_segment_size_bytes(bytes));
                &[Alone, Node, FromFile, Guest]
            }
            "coordination" => {
                self.coordination = text.truth()?;
                &[Alone, Node, FromFile]
            }
            "secret" => self.set_secret(text.value.as_bytes()),
            "user_secret" if text.truth()? => self.set_secret(quorate::user_secret().as_ref()),
            "user_secret" => return Err(text.not("true, or left out")),
            "classes" => {
                change(&mut self.guest, |it| it.with_classes(list));
                &[Guest]
            }
            "addresses" => {
                change(&mut self.guest, |it| it.with_addresses(list));
                &[Guest]
            }
            "read_only" => {
                self.guest = self.guest.clone().with_read_only(text.truth()?);
                self.worker = self.worker.clone().with_read_only(text.truth()?);
                &[Guest, Worker]
            }
            "timeout_ms" => {
                let limit = Duration::from_millis(text.number::<u32>()?.into());
                change(&mut self.guest, |it| it.with_timeout(limit));
                change(&mut self.worker, |it| it.with_timeout(limit));
                &[Guest, Worker]
            }
            "wait_ms" => {
                let limit = Duration::from_millis(text.number::<u32>()?.into());
                change(&mut self.worker, |it| it.with_wait(limit));
                &[Worker]
            }
            name => return Err(bad(format_args!("there is no option {name:?}"))),
        })
    }

    fn set_secret(&mut self, secret: &[u8]) -> &'static [Kind] {
        change(&mut self.cluster, |it| it.with_secret(secret));
        change(&mut self.credentials, |it| it.with_secret(secret));
        &[Node, Guest]
    }

    pub(crate) fn note(&mut self, name: &str, kinds: &'static [Kind]) {
        if !self.has(name) {
            self.given.push((name.to_owned(), kinds));
        }
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.given.iter().any(|(given, _)| given == name)
    }

    /// Refuses each option that would have no effect, and returns the engine's parameters.
    pub(crate) fn expect(&self, kind: Kind) -> Answer<DatabaseParams> {
        let opened = match kind {
            Alone => "a database without a list of nodes",
            Node => "a node",
            FromFile => "a node from a settings file",
            Guest => "a guest",
            Worker => "a worker",
        };
        if let Some((name, _)) = self.given.iter().find(|(_, kinds)| !kinds.contains(&kind)) {
            return Err(bad(format_args!("{name} is not for {opened}")));
        }
        let files = self.cluster.tls.iter();
        let mut files =
            files.flat_map(|it| [&it.cert_file_pem, &it.pkey_file_pem, &it.ca_file_pem]);
        if files.any(|file| file.as_os_str().is_empty()) {
            return Err(bad("TLS needs cert_file_pem, pkey_file_pem and ca_file_pem"));
        }
        Ok(self.base.database.clone())
    }

    fn needs(&self, names: &[&str], needed: &str) -> Answer<()> {
        match names.iter().find(|name| self.has(name) && !self.has(needed)) {
            Some(name) => Err(bad(format_args!("{name} needs the option {needed}"))),
            None => Ok(()),
        }
    }

    /// For a database alone or a node. Workers wait for `admit_workers`.
    pub(crate) fn of_owner(&self) -> Answer<quorate::Options> {
        let (mut options, is_node) = (self.base.clone(), !self.cluster.nodes.is_empty());
        self.expect(if is_node { Node } else { Alone })?;
        self.needs(&["quorate_options_node"], "node_id")?;
        self.needs(&["status_insecure"], "status")?;
        if self.former_key.is_some() && self.key.is_none() {
            return Err(bad("a former key needs the option key or key_file"));
        }
        options.cluster = is_node.then(|| self.cluster.clone());
        if let Some(folder) = &self.folder {
            options.durability = Some(Durability::sync(folder));
        }
        if let Some(disk) = &mut options.durability {
            match self.sync_every_ms.map(Duration::from_millis) {
                Some(every) => disk.mode = Durability::every("", every).mode,
                None if self.has("durability") => disk.mode = Durability::sync("").mode,
                None => {}
            }
            if let Some(bytes) = self.checkpoint_bytes {
                change(disk, |it| it.checkpoint_bytes(bytes));
            }
            disk.fields_by_name |= self.fields_by_name;
            (disk.key, disk.former_key) = (self.key.clone(), self.former_key.clone());
        } else if self.key.is_some() {
            return Err(bad("a key needs the option folder, since memory is not encrypted"));
        } else {
            self.needs(&["durability", "checkpoint_bytes", "fields_by_name"], "folder")?;
        }
        Ok(self.shared.iter().fold(options, |options, name| options.shared_later(name)))
    }

    pub(crate) fn of_guest(&self) -> Answer<GuestOptions> {
        let tls = self.cluster.tls.iter().cloned();
        let credentials = tls.fold(self.credentials.clone(), Credentials::with_tls);
        Ok(self.guest.clone().with_database(self.expect(Guest)?).with_credentials(credentials))
    }

    pub(crate) fn of_worker(&self) -> Answer<AttachOptions> {
        let database = self.expect(Worker)?;
        let options = self.worker.clone().with_max_connections(database.max_connections);
        let options = options.with_transaction_limit_ms(database.transaction_limit_ms);
        Ok(options.with_transact_attempts(database.transact_attempts))
    }
}

/// Changes `options` by texts of the form `name=value`. They serve all databases of a process, so
/// one alone passes over those for nodes.
pub(crate) fn apply<'a>(
    options: quorate::Options,
    texts: impl IntoIterator<Item = &'a str>,
) -> Answer<quorate::Options> {
    let mut params = Params::new(options);
    for text in texts {
        // The text is not shown: it may be part of a secret.
        match text.split_once('=').ok_or_else(|| bad("each option has the form name=value"))? {
            (name @ ("status" | "coordination"), _) => {
                return Err(bad(format_args!("the option {name} is only for quorate_open")));
            }
            (name, value) => params.set(name, value)?,
        }
    }
    params.given.retain(|(_, kinds)| kinds.contains(&Alone) || !kinds.contains(&Node));
    Ok(params.shared.iter().fold(params.of_owner()?, |options, name| options.shared(name)))
}
