//! Writing the tree as a snapshot in the format that every ZooKeeper since 3.4 reads.

use std::collections::HashMap;
use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;

use adler2::Adler32;
use quorate::{Access, Database, Isolation, NewFile};

use super::image::StoredStat;
use super::password::zookeeper_password;
use super::snapshot::HEADER;
use super::{EPOCH_FILES, MigrationError, Report, VERSION_FOLDER, new_epoch};
use crate::acl::Acl;
use crate::error::Error;
use crate::path::CONFIG_PATH;
use crate::tree::{Indexes, Tree};
use crate::wire::jute::Writer;
use crate::znode::Lifetime;

/// ZooKeeper's default `jute.maxbuffer`, which also limits the data that it reads from a snapshot.
const JUTE_BYTES: i32 = 0xf_ffff;

/// Writes one consistent state of the znode tree as the directory `version-2` in `data_dir`: a
/// snapshot and the two epoch files, which only this user can read. Blocks until they are on stable
/// storage.
///
/// All sessions are written, so no ephemeral znode ends early. ZooKeeper lets clients resume only
/// the sessions that came from an import, because it derives passwords from ids.
///
/// # Errors
///
/// [`MigrationError::Occupied`], [`MigrationError::Io`]. The directory appears whole or not at all.
pub fn export(database: &Database, data_dir: &Path) -> Result<Report, MigrationError> {
    let indexes = Indexes::of(database)?;
    let mut connection = database.connect_internal().map_err(Error::database)?;
    let tx = connection.begin(Access::ReadOnly, Isolation::Snapshot).map_err(Error::database)?;
    let folder = data_dir.join(VERSION_FOLDER);
    if fs::read_dir(&folder).is_ok_and(|mut entries| entries.next().is_some()) {
        return Err(MigrationError::Occupied { folder });
    }
    let failed = MigrationError::io(data_dir);
    DirBuilder::new().mode(0o700).recursive(true).create(data_dir).map_err(&failed)?;
    let draft = folder.with_extension(format!("partial-{}", std::process::id()));
    DirBuilder::new().mode(0o700).create(&draft).map_err(MigrationError::io(&draft))?;
    let written = write_files(Tree::new(&tx, &indexes), &draft).and_then(|report| {
        fs::rename(&draft, &folder).map_err(MigrationError::io(&folder))?;
        File::open(data_dir).and_then(|opened| opened.sync_all()).map_err(&failed)?;
        Ok(report)
    });
    written.inspect_err(|_| _ = fs::remove_dir_all(&draft))
}

fn write_files(tree: Tree<'_>, folder: &Path) -> Result<Report, MigrationError> {
    let last_zxid = tree.zxid()?;
    let new_zxid = new_epoch(last_zxid)?;
    for path in EPOCH_FILES.map(|name| folder.join(name)) {
        let write =
            |mut file: NewFile| write!(file, "{}", new_zxid >> 32).and_then(|()| file.keep());
        NewFile::create(&path).and_then(write).map_err(MigrationError::io(&path))?;
    }
    let path = folder.join(format!("snapshot.{new_zxid:x}"));
    let failed = MigrationError::io(&path);
    let file = NewFile::create(&path).map_err(&failed)?;
    let mut out = Output { file, pending: Vec::new(), checksum: Adler32::new() };
    let mut notes = Vec::new();
    out.pending.raw(HEADER).long(-1);
    write_sessions(tree, &mut out.pending, &mut notes)?;
    let acls = write_acls(tree, &mut out.pending)?;
    let (mut has_ttl, mut longest) = (false, 0);
    tree.walk("/", |znode| {
        has_ttl |= matches!(znode.lifetime, Lifetime::Ttl(_));
        longest = longest.max(znode.stat.data_length);
        let path = if znode.path == "/" { "" } else { &znode.path };
        // Clients that follow the configuration must not be sent to the old servers.
        let data = if path == CONFIG_PATH { Some(&[][..]) } else { znode.data.as_deref() };
        StoredStat::of(&znode).write(out.pending.text(path).buffer(data).long(acls[&znode.acl]));
        if out.pending.len() < 1 << 16 { Ok(()) } else { out.flush().map_err(&failed) }
    })?;
    out.finish().map_err(&failed)?;
    if has_ttl {
        let note = "start ZooKeeper with extendedTypesEnabled=true, or it deletes all TTL znodes";
        notes.push(note.to_owned());
    }
    if longest > JUTE_BYTES {
        notes.push(format!("start ZooKeeper with a jute.maxbuffer above {longest}"));
    }
    Ok(Report { totals: tree.totals()?, last_zxid, new_zxid, notes })
}

fn write_sessions(tree: Tree<'_>, out: &mut Vec<u8>, notes: &mut Vec<String>) -> Result<(), Error> {
    let sessions: Vec<_> = tree.sessions()?.collect();
    out.list(&sessions, |out, session| out.long(session.id).int(session.timeout_ms));
    let own = sessions.iter().filter(|session| session.password != zookeeper_password(session.id));
    if let count @ 1.. = own.count() {
        notes.push(format!(
            "{count} of {} sessions began on Quorate and cannot be resumed: their clients see an \
             expiry, and their ephemeral znodes stay for one more session timeout",
            sessions.len()
        ));
    }
    Ok(())
}

/// Writes the table of ACLs, and returns the number of each.
fn write_acls(tree: Tree<'_>, out: &mut Vec<u8>) -> Result<HashMap<Vec<Acl>, i64>, Error> {
    let (mut numbers, mut table) = (HashMap::new(), Vec::new());
    tree.walk::<Error>("/", |znode| {
        let next = numbers.len() as i64 + 1;
        numbers.entry(znode.acl).or_insert_with_key(|acl| {
            table.long(next).acl(acl);
            next
        });
        Ok(())
    })?;
    out.int(numbers.len() as i32).raw(&table);
    Ok(numbers)
}

struct Output {
    file: NewFile,
    pending: Vec<u8>,
    checksum: Adler32,
}

impl Output {
    fn flush(&mut self) -> io::Result<()> {
        self.checksum.write_slice(&self.pending);
        self.file.write_all(&self.pending)?;
        self.pending.clear();
        Ok(())
    }

    fn finish(mut self) -> io::Result<()> {
        self.pending.text("/");
        self.flush()?;
        self.pending.long(self.checksum.checksum().into()).text("/");
        self.flush()?;
        self.file.keep()
    }
}
