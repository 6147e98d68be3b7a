//! ZooKeeper's settings, translated into the options of the database, the tree and the server.

use std::path::{Path, PathBuf};
use std::time::Duration;

use quorate::{DatabaseParams, Durability, Options};
use quorate_coordination::ensemble::{
    Endpoint, EnsembleOptions, ServerId, ServerList, ServerSpec, wrong_value,
};
use quorate_coordination::{REQUEST_BYTES_MAX, ServerOptions, TreeOptions};
use tracing::{info, warn};

use super::failure::{Failure, refuse};
use super::monitor::{MetricsPort, StatusPort};
use super::ports::Ports;
use super::properties::{Properties, read_text};
use super::{dialect, dynamic, security};

pub(super) const FOLDER: &str = "quorate";
const DAY_MS: u64 = 86_400_000;
const INT_MAX: usize = i32::MAX as usize;

/// The ticks of a stall that a server sits out, as in ZooKeeper's sample file.
const SYNC_LIMIT: usize = 5;

/// The longest time between a write and its sync with `forceSync=no`.
const RELAXED_SYNC: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Settings {
    /// `zoo.cfg`, if a change of it can change the list of servers.
    pub(super) file: Option<PathBuf>,
    pub(super) data_dir: Option<PathBuf>,
    pub(super) log_dir: Option<PathBuf>,
    /// `db.autocreate=false`: without data the server needs the file `initialize`.
    pub(super) needs_initialize: bool,
    /// Without the cluster, which depends on the server's identity.
    pub(super) database: Options,
    pub(super) tree: TreeOptions,
    pub(super) server: ServerOptions,
    pub(super) ports: Ports,
    pub(super) status_port: Option<StatusPort>,
    pub(super) metrics_port: Option<MetricsPort>,
    pub(super) ensemble: Option<EnsembleOptions>,
}

impl Settings {
    pub(super) fn standalone(address: &str, mut from: Properties) -> Result<Self, Failure> {
        let Some(endpoint) = Endpoint::parse(address) else {
            return wrong_value("--standalone", address, "HOST:PORT, such as 127.0.0.1:2181");
        };
        from.set("clientPortAddress", &endpoint.host);
        from.set("clientPort", &endpoint.port.to_string());
        from.define(["zookeeper.tickTime=2000", "zookeeper.extendedTypesEnabled=true"]);
        if from.text("dataDir").is_none() {
            from.set("quorate.inMemory", "true");
        }
        Self::new(&from)
    }

    pub(super) fn new(from: &Properties) -> Result<Self, Failure> {
        let settings = Self::translate(from);
        // A name in the wrong case is the better explanation of a missing setting.
        for name in from.unused() {
            if let Some(known) = from.spelling(name) {
                return refuse(format!("unknown setting {name}. Write it as {known}"));
            }
        }
        dialect::check_spellings(&from.passed_over())?;
        settings.and_then(|settings| report_unused(from).map(|()| settings))
    }

    fn translate(from: &Properties) -> Result<Self, Failure> {
        let [data_dir, log_dir] = ["dataDir", "dataLogDir"].map(|it| from.text(it).map(Path::new));
        let tick_ms = from.number("tickTime", 1..=DAY_MS)?.unwrap_or(3000);
        let database = database(from, data_dir, log_dir)?;
        let mut ensemble = ensemble(from, data_dir)?;
        let mut server = server(from, tick_ms as i32)?;
        security::authentication(from, &mut server)?;
        server.server_id = ensemble.as_ref().and_then(|it| u8::try_from(it.myid).ok());
        server.folder = database.durability.as_ref().map(|it| it.folder.clone());
        let own = ensemble.as_ref().map(|ensemble| ensemble.own().clone());
        server.shown_settings = shown(from, tick_ms, own.as_ref());
        let own = own.or(servers(from)?.0.0.into_values().next());
        // A session that is shorter than the usual two ticks needs quicker heartbeats.
        let pace_ms = tick_ms.min(server.min_session_timeout_ms as u64 / 2);
        let (mut tree, ports) = (tree(from, pace_ms)?, Ports::new(from, own.as_ref())?);
        let ticks = from.limit("syncLimit")?.filter(|ticks| *ticks > 0).unwrap_or(SYNC_LIMIT);
        tree.stall_limit = Duration::from_millis(DAY_MS.min(tick_ms * ticks as u64));
        if let Some(EnsembleOptions { params, .. }) = &mut ensemble {
            let patience_ms = DAY_MS.min(tree.patience().as_millis() as u64);
            *params = params.clone().with_link_silence(patience_ms);
            params.commit_limit_ms = params.commit_limit_ms.max(patience_ms);
        }
        let (data_dir, log_dir) = (data_dir.map(PathBuf::from), log_dir.map(PathBuf::from));
        let status_port = StatusPort::new(from)?;
        let needs_initialize = !from.is_on_by_default("db.autocreate")? && ensemble.is_some();
        Ok(Self {
            file: None,
            metrics_port: MetricsPort::new(from, own.as_ref())?,
            data_dir,
            log_dir,
            needs_initialize,
            database,
            tree,
            server,
            ports,
            status_port,
            ensemble,
        })
    }

    /// The folder of the database, unless it is in memory.
    pub(super) fn folder(&self) -> Option<&Path> {
        self.database.durability.as_ref().map(|durability| durability.folder.as_path())
    }
}

fn ensemble(
    from: &Properties,
    data_dir: Option<&Path>,
) -> Result<Option<EnsembleOptions>, Failure> {
    let (servers, version) = servers(from)?;
    let (mut params, credentials) = security::between_servers(from)?;
    params = params.with_listen_setting("quorumListenOnAllIPs=true");
    params.connect_timeout_ms = DAY_MS;
    if let Some(timeout_ms) = from.number("quorate.electionTimeout", 100..=60_000)? {
        params.election_timeout_ms = timeout_ms;
        params.departed_after_ms = params.departed_after_ms.max(timeout_ms);
    }
    // `reconfig` may have removed servers that these lines name. If it has changed who the
    // founders are, a new beginning needs all voters again.
    let is_listed = |id| version.is_some() || servers.0.contains_key(&id);
    let mut nodes = ids(from, "quorate.nodes", is_listed)?;
    nodes.iter_mut().for_each(|node| *node = node.filter(|id| servers.0.contains_key(id)));
    let mut founders = ids(from, "quorate.founders", is_listed)?;
    if version.is_some() && !servers.is_majority(|id| founders.contains(&Some(id))) {
        founders.clear();
    }
    let allows_one_voter = from.flag("standaloneEnabled")? == Some(false);
    if servers.0.len() < if allows_one_voter { 1 } else { 2 } {
        return Ok(None);
    }
    servers.check()?;
    if from.text("oraclePath").is_some() {
        return refuse(
            "oraclePath is not supported, so one of two servers cannot continue by itself. Remove \
             it, and add a third server or use weight.N",
        );
    }
    let is_founder = |id| founders.is_empty() || founders.contains(&Some(id));
    if !servers.is_majority(is_founder) {
        return refuse("quorate.founders must name a majority of the participants");
    }
    Ok(Some(EnsembleOptions {
        myid: myid(data_dir, &servers)?,
        founders: servers.voters().into_iter().filter(|id| is_founder(*id)).collect(),
        servers,
        version,
        nodes,
        allows_reconfig: from.is_on("reconfigEnabled")?,
        allows_one_voter,
        listens_everywhere: from.is_on("quorumListenOnAllIPs")?,
        params,
        credentials,
    }))
}

/// The list, and its version if the files give one.
fn servers(from: &Properties) -> Result<(ServerList, Option<i64>), Failure> {
    let version = |of: &Properties| i64::from_str_radix(of.text("version")?, 16).ok();
    let listed = from.servers()?;
    let Some(file) = from.text("dynamicConfigFile") else { return Ok((listed, version(from))) };
    if !listed.0.is_empty() {
        return refuse(
            "server.N lines cannot be combined with dynamicConfigFile. List the servers in one \
             file",
        );
    }
    let dynamic = Properties::read(Path::new(file))?;
    let servers = dynamic.servers()?;
    match dynamic.unused().iter().find(|it| **it != "version" && !it.starts_with("weight.")) {
        Some(name) => refuse(format!("{name} has no effect in {file}. Move it to zoo.cfg")),
        None => Ok((servers, version(&dynamic).or(dynamic::version_in_name(file)))),
    }
}

fn ids(
    from: &Properties,
    name: &str,
    is_listed: impl Fn(ServerId) -> bool,
) -> Result<Vec<Option<ServerId>>, Failure> {
    let id = |item: &String| match item.parse() {
        Ok(id) if is_listed(id) => Ok(Some(id)),
        _ if item == "-" => Ok(None),
        _ => wrong_value(&format!("an item of {name}"), item, "the id of a listed server"),
    };
    from.list(name).iter().map(id).collect()
}

fn myid(data_dir: Option<&Path>, servers: &ServerList) -> Result<ServerId, Failure> {
    let Some(file) = data_dir.map(|dir| dir.join("myid")) else {
        return refuse(
            "dataDir is missing. Set it to the directory that contains this server's myid file",
        );
    };
    let text = read_text(&file).or_else(|why| {
        refuse(format!("{why}. Write this server's id (the N of its server.N line) into that file"))
    })?;
    let line = text.trim().lines().next().unwrap_or_default().trim();
    match line.parse() {
        Ok(id) if servers.0.contains_key(&id) => Ok(id),
        _ => wrong_value(&file.display().to_string(), line, "the N of a server.N line"),
    }
}

fn database(
    from: &Properties,
    data_dir: Option<&Path>,
    log_dir: Option<&Path>,
) -> Result<Options, Failure> {
    let mut options =
        Options::from(match from.number("quorate.memoryLimitMb", 16..=32_u64 << 10)? {
            Some(mebibytes) => DatabaseParams::default().with_segment_size_bytes(mebibytes << 20),
            None => DatabaseParams::default().with_half_of_memory(),
        });
    // Only short transactions run here, and they look for conflicts in a short history.
    options.database.history_bytes = 2 << 20;
    let read = |name: &'static str| {
        let key = crate::key::read(from.text(name).map(Path::new));
        key.or_else(|why| refuse(format!("{name}: {why}")))
    };
    let (key, former_key) = (read("quorate.dataKeyFile")?, read("quorate.formerDataKeyFile")?);
    if key.is_none() && former_key.is_some() {
        return refuse("quorate.formerDataKeyFile has no effect without quorate.dataKeyFile");
    }
    if from.is_on("quorate.inMemory")? {
        if key.is_some() {
            return refuse("quorate.dataKeyFile has no effect on an in-memory server. Remove it");
        }
        return Ok(options);
    }
    let variable = quorate_server::DATA_KEY_VARIABLE;
    if key.is_none() && std::env::var_os(variable).is_some() {
        return refuse(format!(
            "{variable} does not encrypt this server's data. Set quorate.dataKeyFile instead"
        ));
    }
    let Some(data_dir) = data_dir else {
        return refuse(
            "dataDir is missing. Set it to a directory for the data, such as dataDir=/var/lib/zk",
        );
    };
    if !from.is_on_by_default("datadir.autocreate")?
        && let Some(dir) = [data_dir].into_iter().chain(log_dir).find(|dir| !dir.is_dir())
    {
        return refuse(format!(
            "the directory {} is missing, and datadir.autocreate is false. Mount or create it",
            dir.display()
        ));
    }
    let folder = choose_folder(data_dir, log_dir);
    let mut durability = match from.flag("forceSync")? {
        Some(false) if from.passed_over().iter().all(|(name, ..)| *name != "forceSync") => {
            Durability::every(folder, RELAXED_SYNC)
        }
        _ => Durability::sync(folder),
    };
    (durability.key, durability.former_key) = (key, former_key);
    Ok(options.durable(durability))
}

/// Log and checkpoints share a folder, and `dataLogDir` names the disk that syncs fastest. Data in
/// `dataDir` stays in use when `dataLogDir` is added later.
fn choose_folder(data_dir: &Path, log_dir: Option<&Path>) -> PathBuf {
    log_dir.filter(|_| !data_dir.join(FOLDER).exists()).unwrap_or(data_dir).join(FOLDER)
}

fn tree(from: &Properties, tick_ms: u64) -> Result<TreeOptions, Failure> {
    let mut to = TreeOptions::default();
    to.allows_ttl = from.is_on("extendedTypesEnabled")?;
    to.enforces_quotas = from.is_on("enforceQuota")?;
    // Sessions are checked every quarter of a tick, but within 25 to 250 ms.
    to.heartbeat = Duration::from_millis((tick_ms / 4).clamp(25, 250));
    let interval = from.number("znode.container.checkIntervalMs", 1..=INT_MAX as u64)?;
    to.collect_interval = interval.map_or(to.collect_interval, Duration::from_millis);
    let unused = from.number("znode.container.maxNeverUsedIntervalMs", 0..=i64::MAX as u64)?;
    to.unused_container_limit = unused.filter(|ms| *ms > 0).map(Duration::from_millis);
    for (name, range, field) in [
        ("quorate.journalBytes", 64 << 10..=1 << 30, &mut to.journal_bytes),
        ("quorate.maxEphemerals", 1..=500_000, &mut to.max_ephemerals),
        ("quorate.maxSessions", 1..=u32::MAX, &mut to.max_sessions),
    ] {
        *field = from.number(name, range)?.unwrap_or(*field);
    }
    Ok(to)
}

fn server(from: &Properties, tick_ms: i32) -> Result<ServerOptions, Failure> {
    let mut to = ServerOptions::default();
    let timeout = |name| from.number(name, 1..=i32::MAX);
    to.min_session_timeout_ms = timeout("minSessionTimeout")?.unwrap_or(2 * tick_ms);
    to.max_session_timeout_ms = timeout("maxSessionTimeout")?.unwrap_or(20 * tick_ms);
    if to.min_session_timeout_ms > to.max_session_timeout_ms {
        return refuse(
            "minSessionTimeout is greater than maxSessionTimeout (defaults: 2 and 20 ticks)",
        );
    }
    let handshake = from.number("quorate.handshakeTimeout", 1..=DAY_MS)?;
    to.handshake_limit_ms = handshake.unwrap_or(to.handshake_limit_ms);
    to.max_connections_per_address = from.limit("maxClientCnxns")?.unwrap_or(60);
    if let Some(limit) = from.limit("maxCnxns")? {
        to.max_connections = if limit == 0 { INT_MAX } else { limit };
    }
    to.max_outstanding = 1000;
    for (name, field) in [
        ("jute.maxbuffer", &mut to.max_request_bytes),
        ("largeRequestMaxBytes", &mut to.max_large_request_bytes),
        ("globalOutstandingLimit", &mut to.max_outstanding),
        ("quorate.maxWaitingEventBytes", &mut to.max_waiting_event_bytes),
        ("quorate.maxWatches", &mut to.max_watches),
    ] {
        *field = from.number(name, 0..=INT_MAX)?.filter(|limit| *limit > 0).unwrap_or(*field);
    }
    if to.max_request_bytes > REQUEST_BYTES_MAX {
        warn!("jute.maxbuffer was lowered to {REQUEST_BYTES_MAX}, the maximum request size");
        to.max_request_bytes = REQUEST_BYTES_MAX;
    }
    to.insecure = from.is_on("quorate.insecure")?;
    to.refuses_large_requests = from.is_on("quorate.refuseLargeRequests")?;
    to.serves_read_only = from.is_on("readonlymode.enabled")?;
    let upgrades = from.is_on("localSessionsUpgradingEnabled")?;
    to.refuses_ephemerals = from.is_on("localSessionsEnabled")? && !upgrades;
    let words = from.list("4lw.commands.whitelist");
    if !words.is_empty() || from.is_empty("4lw.commands.whitelist") {
        // ZooKeeper adds these two, for its own scripts and for read-only clients.
        to.words = words;
        to.words.push("srvr".to_owned());
        to.words.extend(to.serves_read_only.then(|| "isro".to_owned()));
    }
    Ok(to)
}

/// The lines of the word `conf` that the server cannot know itself.
fn shown(from: &Properties, tick_ms: u64, own: Option<&ServerSpec>) -> Vec<(String, String)> {
    let data_dir = from.text("dataDir").unwrap_or_default();
    let mut shown = vec![
        ("dataDir", data_dir.to_owned()),
        ("dataLogDir", from.text("dataLogDir").unwrap_or(data_dir).to_owned()),
        ("tickTime", tick_ms.to_string()),
    ];
    if let Some(own) = own {
        shown
            .extend(["initLimit", "syncLimit"].map(|it| (it, from.text(it).unwrap_or("0").into())));
        shown.push(("electionPort", own.election_port.to_string()));
        shown.push(("quorumPort", own.peer.port.to_string()));
    }
    shown.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

fn report_unused(from: &Properties) -> Result<(), Failure> {
    let mut names = from.unused();
    for name in &names {
        if name.starts_with("quorate.") || name.starts_with("enforce.") {
            return refuse(format!("unknown setting {name}. Correct or remove it"));
        }
    }
    // A name without a value may be the rest of a password that slipped to the next line.
    names.retain(|name| from.text(name).is_some());
    if !names.is_empty() {
        info!(?names, "these settings have no effect in Quorate");
    }
    Ok(())
}
