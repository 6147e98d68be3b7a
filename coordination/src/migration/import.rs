//! Checking ZooKeeper's state and storing it in a new database.

use std::collections::BTreeSet;
use std::path::PathBuf;

use quorate::{Access, Database, DatabaseParams, Dictionary, Isolation};

use super::image::{ENTRY_BYTES, Image, StoredNode, acl_bytes};
use super::password::zookeeper_password;
use super::{MigrationError, Report, folder, new_epoch};
use crate::acl::ACL_BYTES_MAX;
use crate::error::Error;
use crate::options::REQUEST_BYTES_MAX;
use crate::path::{self, BUILT_IN, CONFIG_PATH, QUOTA_PATH};
use crate::tree::{EPHEMERAL_PATH_BYTES_MAX, Indexes, Rules, Tree, TreeWriter};
use crate::znode::Lifetime;

/// A transaction of the import ends once it has stored so much.
const BATCH_BYTES: usize = 256 << 10;

/// The limits of a server apply to new writes, not to data that exists.
pub(super) const RULES: Rules = Rules {
    allows_ttl: true,
    allows_ephemerals: true,
    enforces_quotas: false,
    is_full: false,
    max_ephemerals: i64::MAX,
    max_sessions: i64::MAX,
    journal_bytes: 0,
};

/// The source of an import, to be changed field by field from [`ImportOptions::new`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct ImportOptions {
    /// ZooKeeper's `dataDir`, or the directory `version-2` in it.
    pub data_dir: PathBuf,
    /// ZooKeeper's `dataLogDir` (`--log-dir`); default none, which means `data_dir`.
    pub log_dir: Option<PathBuf>,
    /// Accepts a snapshot without any transaction log (`--without-logs`); default false.
    pub allows_no_logs: bool,
    /// Accepts a tree that differs from ZooKeeper's digest (`--ignore-digest`); default false.
    pub ignores_digest: bool,
    /// The most memory of one copy of the znode tree (`--memory`); default 32 GiB, up to 1 TiB. The
    /// import holds two copies.
    pub memory_bytes: u64,
}

impl ImportOptions {
    /// The defaults for a `dataDir`.
    pub fn new(data_dir: impl Into<PathBuf>) -> Self {
        Self {
            data_dir: data_dir.into(),
            log_dir: None,
            allows_no_logs: false,
            ignores_digest: false,
            memory_bytes: 32 << 30,
        }
    }
}

/// Reads the files of a stopped ZooKeeper server into a new database in memory. Blocks meanwhile.
///
/// The dictionary comes from [`tree_dictionary`](crate::tree_dictionary) or
/// [`with_tree`](crate::with_tree). Sessions keep their ids and passwords. `/zookeeper/config` is
/// left empty, since it lists the old ensemble.
///
/// # Errors
///
/// [`MigrationError`] names the file and offset, or the znode.
pub fn import(
    options: &ImportOptions,
    dictionary: Dictionary,
) -> Result<(Database, Report), MigrationError> {
    let mut notes = Vec::new();
    let mut image = folder::read(options, &mut notes)?;
    check_digest(&image, options, &mut notes)?;
    adopt_orphans(&mut image, &mut notes);
    check_tree(&image, &mut notes)?;
    let last_zxid = image.zxid;
    let mut newest = last_zxid.max(folder::newest_epoch_zxid(&options.data_dir)?);
    if let Some(config) = image.nodes.get_mut(CONFIG_PATH) {
        config.data = Some(Box::default());
        newest = newest.max(config.stat.mzxid);
    }
    let new_zxid = new_epoch(image.proven.iter().map(|mark| mark.value).fold(newest, i64::max))?;

    // No transaction runs beside the import, so the history of writes can be short.
    let params = DatabaseParams::default().with_history_bytes(1 << 20);
    let name = dictionary.name().to_owned();
    let params = params.with_segment_size_bytes(options.memory_bytes);
    let database = Database::open(&name, dictionary, params)?;
    let target = Target { indexes: Indexes::of(&database)?, database: &database };
    target.store(image)?;
    let totals = target.write(|writer| {
        writer.raise_zxid(new_zxid);
        writer.totals()
    })?;
    Ok((database, Report { totals, last_zxid, new_zxid, notes }))
}

/// The digest shows a missing log at the end of an epoch, which the zxids do not.
fn check_digest(
    image: &Image,
    options: &ImportOptions,
    notes: &mut Vec<String>,
) -> Result<(), MigrationError> {
    let Some(mark) = &image.digest else { return Ok(()) };
    if [false, true].into_iter().any(|is_ascii| image.tree_digest(is_ascii) == mark.value) {
        notes.push("the tree matches ZooKeeper's digest".to_owned());
    } else if options.ignores_digest {
        notes.push("the tree differs from ZooKeeper's digest".to_owned());
    } else {
        return Err(MigrationError::Digest { file: mark.file.clone(), offset: mark.offset });
    }
    Ok(())
}

/// ZooKeeper deletes ephemeral znodes without a session when it starts. A session that expires at
/// once has the same effect here, and watches fire.
fn adopt_orphans(image: &mut Image, notes: &mut Vec<String>) {
    // In a connect request, the id 0 asks for a new session, so no client can have it.
    image.sessions.remove(&0);
    let known = image.sessions.len();
    for node in image.nodes.values() {
        if node.stat.lifetime(&image.sessions) == Lifetime::Ephemeral {
            image.sessions.entry(node.stat.owner).or_insert(1);
        }
    }
    if let ended @ 1.. = image.sessions.len() - known {
        notes.push(format!(
            "{ended} ended sessions still own ephemeral znodes; the first leader deletes those"
        ));
    }
}

fn check_tree(image: &Image, notes: &mut Vec<String>) -> Result<(), MigrationError> {
    let mut schemes = BTreeSet::new();
    for (path, node) in &image.nodes {
        check_node(image, path, node).map_err(|reason| MigrationError::znode(path, reason))?;
        schemes.extend(node.acl.iter().flat_map(|acl| acl.iter()).map(|entry| &*entry.id.scheme));
    }
    schemes.retain(|scheme| !matches!(*scheme, "world" | "digest" | "ip" | "x509" | "sasl"));
    for scheme in schemes.into_iter().take(10) {
        notes.push(format!("ACLs name the scheme {scheme:?}, which no client can prove here"));
    }
    for session in image.sessions.keys() {
        let mut bytes = 0;
        for path in image.owned_by(*session) {
            if bytes >= EPHEMERAL_PATH_BYTES_MAX {
                let reason = "the paths of its session's ephemeral znodes exceed 16 MiB";
                return Err(MigrationError::znode(path, reason));
            }
            bytes += path.len() as i64;
        }
    }
    Ok(())
}

fn check_node(image: &Image, path: &str, node: &StoredNode) -> Result<(), &'static str> {
    path::validate(path).map_err(|_| "its path is not valid, or longer than 64 KiB")?;
    let parent = image.nodes.get(path::parent(path)).ok_or("its parent is missing")?;
    let acl = node.acl.as_ref().ok_or("neither the snapshot nor a log has its ACL")?;
    let entry_sizes = acl.iter().map(|entry| 12 + entry.id.scheme.len() + entry.id.name.len());
    if parent.stat.lifetime(&image.sessions) == Lifetime::Ephemeral {
        Err("its parent is ephemeral")
    } else if node.stat.owner != 0 && BUILT_IN.contains(&path) {
        Err("it is built in, but not persistent")
    } else if entry_sizes.sum::<usize>() > ACL_BYTES_MAX {
        Err("its ACL is longer than 60 KiB")
    } else if node.data.as_ref().is_some_and(|data| data.len() > REQUEST_BYTES_MAX) {
        Err("its data is longer than 16 MiB")
    } else {
        Ok(())
    }
}

/// The new database. No heartbeat runs on it, so no session expires during the import.
struct Target<'a> {
    database: &'a Database,
    indexes: Indexes,
}

impl Target<'_> {
    fn store(&self, image: Image) -> Result<(), Error> {
        let Image { nodes, sessions, .. } = image;
        let quotas: Vec<String> =
            nodes.keys().filter(|path| path.starts_with(QUOTA_PATH)).cloned().collect();
        self.in_batches(&sessions, |writer, (id, timeout_ms)| {
            writer.open_session(*id, zookeeper_password(*id), (*timeout_ms).max(1)).map(|()| 0)
        })?;
        self.in_batches(nodes, |writer, (path, node)| {
            let znode = node.into_znode(path, &sessions);
            writer.restore(&znode)?;
            let acl: usize = znode.acl.iter().map(acl_bytes).sum();
            Ok(znode.path.len() + acl + znode.data.map_or(0, |data| data.len()))
        })?;
        // ZooKeeper does not log the usage of quotas. It counts again at its start, too.
        self.in_batches(quotas, |writer, path| writer.count_new_quota(&path).map(|()| path.len()))
    }

    /// `store` returns the bytes that an item takes.
    fn in_batches<T>(
        &self,
        items: impl IntoIterator<Item = T>,
        store: impl Fn(&mut TreeWriter<'_>, T) -> Result<usize, Error>,
    ) -> Result<(), Error> {
        let mut items = items.into_iter().peekable();
        while items.peek().is_some() {
            self.write(|writer| {
                let mut bytes = 0;
                while let Some(item) = items.next_if(|_| bytes < BATCH_BYTES) {
                    bytes += ENTRY_BYTES + store(writer, item)?;
                }
                Ok(())
            })?;
        }
        Ok(())
    }

    fn write<R>(
        &self,
        body: impl FnOnce(&mut TreeWriter<'_>) -> Result<R, Error>,
    ) -> Result<R, Error> {
        let mut connection = self.database.connect_internal().map_err(Error::database)?;
        let tx =
            connection.begin(Access::ReadWrite, Isolation::Snapshot).map_err(Error::database)?;
        let result = TreeWriter::run(Tree::new(&tx, &self.indexes), RULES, 0, body)?;
        tx.commit().map_err(Error::database)?;
        Ok(result)
    }
}
