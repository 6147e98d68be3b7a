//! The part of a process that needs the library of 7988771f or a later one: workers, a SQLite file
//! and keys. No other module may call functions that ba5ed12 lacks.

use std::fs::File;
use std::ops::Range;
use std::path::Path;
use std::thread;
use std::time::Duration;

use quorate::{AttachError, AttachOptions, Backup, Database, Key, Options, RestoreError};
use quorate_harness::protocol::KeyByte;
use quorate_harness::shared_name;
use quorate_kit::{Result, Trouble};
use quorate_sqlite::Files;
use quorate_sqlite::rusqlite::{self, Connection, ErrorCode};
use serde_json::{Value, json};

use crate::protocol::RecentOrder;

/// How long a worker waits for its owner, which may be starting too.
const OWNER_WAIT: Duration = Duration::from_secs(600);

/// How long a writer of the file waits before it tries again without a quorum.
const PAUSE: Duration = Duration::from_millis(20);

/// A row's text follows from its key, and takes more than a page.
const TEXT: &str = "printf('%.*c', 5000 + key, char(65 + key % 26))";

pub(crate) fn obey(database: &Database, order: RecentOrder) -> Result<Value> {
    Ok(match order {
        RecentOrder::MayAttach(node) => match attach(node) {
            Err(AttachError::OtherBuild { .. }) => json!(false),
            attached => attached.map(|_| json!(true)).map_err(Trouble::doing("attaching"))?,
        },
        RecentOrder::WriteFile(keys) => write_file(database, keys).map(|()| Value::Null)?,
        RecentOrder::CheckFile => json!(check_file(database)?),
        RecentOrder::ChangeKey { folder, from, to } => {
            // With the variant's name, by which the conductor knows the reason.
            quorate::change_key(folder, from.map(key).as_ref(), Some(&key(to)))
                .map_err(|error| Trouble::new(format!("changing a key: {error:?}")))?;
            Value::Null
        }
        RecentOrder::Backup(path) => {
            let file = File::create(path).map_err(Trouble::doing("making a backup's file"))?;
            let info = database.backup(file).map_err(Trouble::doing("making a backup"))?;
            json!(info.state_hash.to_string())
        }
        RecentOrder::Restore(path, byte) => json!(restore(&path, &key(byte))?.to_string()),
    })
}

fn attach(node: usize) -> std::result::Result<Database, AttachError> {
    Database::attach(&shared_name(node), AttachOptions::default().with_wait(OWNER_WAIT))
}

fn key(byte: KeyByte) -> Key {
    Key::from_bytes([byte; 32])
}

/// Returns the state hash of the restored database.
fn restore(path: &Path, key: &Key) -> Result<u128> {
    let open = || File::open(path).map_err(Trouble::doing("opening a backup"));
    if !matches!(Backup::read(open()?), Err(RestoreError::KeyNeeded)) {
        return Err(Trouble::new("the backup does not ask for its key"));
    }
    let backup = Backup::read_with_key(open()?, key).map_err(Trouble::doing("reading a backup"))?;
    let restored = Database::restore("kills", backup, Options::default().sweeping(false));
    Ok(restored.map_err(Trouble::doing("restoring"))?.state_hash())
}

fn connect(database: &Database) -> Result<Connection> {
    let files = Files::of(database);
    let vfs = files.vfs().map_err(Trouble::doing("registering"))?;
    Connection::open(format!("file:app?vfs={vfs}&fresh=true")).map_err(explained)
}

/// Each row notes how many it found before it, so two writers with the same turn would show.
fn write_file(database: &Database, keys: Range<u64>) -> Result<()> {
    let connection = connect(database)?;
    for key in keys {
        // The row is there already if an earlier attempt was in doubt.
        let write = format!(
            "BEGIN IMMEDIATE;
             CREATE TABLE IF NOT EXISTS entry (key INTEGER PRIMARY KEY, earlier, text);
             CREATE INDEX IF NOT EXISTS by_earlier ON entry (earlier);
             INSERT OR IGNORE INTO entry
                 SELECT key, (SELECT count(*) FROM entry), {TEXT} FROM (SELECT {key} AS key);
             COMMIT"
        );
        while let Err(error) = connection.execute_batch(&write) {
            let cause = quorate_sqlite::Error::take_last();
            let may_pass = matches!(
                error.sqlite_error_code(),
                Some(ErrorCode::DatabaseBusy | ErrorCode::SystemIoFailure)
            );
            if !may_pass || matches!(cause, Some(quorate_sqlite::Error::Other(_))) {
                return Err(Trouble::new(format!("SQLite ended with: {error} ({cause:?})")));
            }
            if !connection.is_autocommit() {
                connection.execute_batch("ROLLBACK").map_err(explained)?;
            }
            thread::sleep(PAUSE);
        }
    }
    Ok(())
}

/// Returns the number of rows, if the file and all rows are sound.
fn check_file(database: &Database) -> Result<u64> {
    let query = format!(
        "SELECT (SELECT integrity_check FROM pragma_integrity_check),
                count(*), count(DISTINCT earlier), sum(text = {TEXT}) FROM entry"
    );
    let found = connect(database)?.query_row(&query, [], |row| row.try_into());
    let (verdict, rows, turns, whole): (String, u32, u32, u32) = found.map_err(explained)?;
    if verdict != "ok" || turns != rows || whole != rows {
        return Err(Trouble::new(format!(
            "the SQLite file has {rows} rows from {turns} turns, {whole} whole; it is `{verdict}`"
        )));
    }
    Ok(rows.into())
}

fn explained(error: rusqlite::Error) -> Trouble {
    Trouble::new(format!("SQLite ended with: {error} ({:?})", quorate_sqlite::Error::take_last()))
}
