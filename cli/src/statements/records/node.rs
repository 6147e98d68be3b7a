//! The node's side of the steps on records, with the rights that the client would have as a guest.
#![allow(clippy::mem_forget)] // inside of `self_cell!`

use quorate::schema::bytes::{Reader, Writer};
use quorate::schema::{ClassDef, ClassId, FieldDef};
use quorate::{
    Access, Client, CommitError, Connection, Database, Error, Handle, Isolation, ReservedCommit,
    Transaction, UserRole,
};
use self_cell::{MutBorrow, self_cell};
use serde::Serialize;

use super::super::wire::{self, Cause, End, PIECE_BYTES, Problem};
use super::{Batch, Inserted, RecordStep, Table, values};
use crate::inserts::{Fatal, Inserter, is_streamed};

/// The records of a reply end at this size, so that it is usually one piece.
const SCANNED_BYTES: usize = PIECE_BYTES / 4 * 3;

/// The command sends fewer. It limits the memory for the errors of bad rows.
const BATCH_ROWS_MAX: usize = 1 << 15;

/// About the memory of a new record beside its own bytes.
const ROW_BYTES: usize = 128;

/// None once it is committed.
type Begun<'c> = Option<Transaction<'c>>;

self_cell!(
    struct Open {
        owner: MutBorrow<Connection>,
        #[not_covariant]
        dependent: Begun,
    }
);

/// A transaction between two orders. It is paused, so the database can take its snapshot back.
pub(in super::super) struct Held {
    open: Open,
    purpose: Purpose,
}

enum Purpose {
    Scan { class: ClassId, last: Handle },
    Insert { reserved: ReservedCommit, bytes: usize },
}

type Done = Result<(End, Option<Held>), Problem>;

impl Held {
    /// About the memory of its writes.
    pub(in super::super) fn bytes(&self) -> usize {
        if let Purpose::Insert { bytes, .. } = self.purpose { bytes } else { 0 }
    }
}

/// Obeys a step, and writes the tail of the reply. `held` is from the order before.
pub(in super::super) fn obey(
    (database, client): (&Database, &Client),
    (step, tail): (RecordStep, &[u8]),
    held: Option<Held>,
    reply: &mut Writer,
) -> Done {
    match (step, held) {
        (RecordStep::Probe, _) => Ok((End::Done, None)),
        (RecordStep::Count, _) => {
            let (table, _) = wire::decode(tail).ok_or_else(senseless)?;
            let count = Open::begin(database, Access::ReadOnly)?.read(|transaction| {
                transaction.count(&class_of(transaction, client, &table)?.name).map_err(passing)
            })?;
            done(&count, reply, None)
        }
        (RecordStep::Scan, _) => {
            let (table, _) = wire::decode(tail).ok_or_else(senseless)?;
            let mut open = Open::begin(database, Access::ReadOnly)?;
            let class = open.read(|transaction| Ok(class_of(transaction, client, &table)?.id))?;
            scan(open, class, None, reply)
        }
        (RecordStep::ScanOn, Some(Held { open, purpose: Purpose::Scan { class, last } })) => {
            scan(open, class, Some(last), reply)
        }
        (RecordStep::Insert, _) => insert(database, client, tail, reply),
        (
            RecordStep::Commit { ticket },
            Some(Held { open, purpose: Purpose::Insert { reserved, .. } }),
        ) if reserved.id().sequence == ticket => commit(open, reserved, reply),
        _ => Err(senseless()),
    }
}

fn scan(mut open: Open, class: ClassId, after: Option<Handle>, reply: &mut Writer) -> Done {
    let last = open.read(|transaction| {
        let name = &transaction.dictionary().classes()[class.0 as usize].name;
        let mut scan = transaction.scan(name).map_err(passing)?;
        if let Some(after) = after {
            scan = scan.after(after);
        }
        Ok(scan.find_map(|(handle, record)| {
            reply.bytes(record.view().image());
            (reply.len() >= SCANNED_BYTES).then_some(handle)
        }))
    })?;
    Ok(match last {
        Some(last) => (End::More, Some(Held { open, purpose: Purpose::Scan { class, last } })),
        None => (End::Done, None),
    })
}

fn insert(database: &Database, client: &Client, tail: &[u8], reply: &mut Writer) -> Done {
    let (batch, rows): (Batch, _) = wire::decode(tail).ok_or_else(senseless)?;
    if let Err(denied) = client.require(UserRole::Writer) {
        let denied = CommitError::Denied { reason: denied.to_string() };
        let inserted = Inserted { denial: Some(denied.to_string()), ..Inserted::default() };
        return done(&inserted, reply, None);
    }
    let mut open = Open::begin(database, Access::ReadWrite)?;
    let (mut inserted, bytes) = open.read(|transaction| {
        let class = class_of(transaction, client, &batch.table)?;
        let mut bytes = 0;
        Ok((insert_rows(transaction, class, (&batch, rows), &mut bytes)?, bytes))
    })?;
    let has_stopped =
        inserted.failure.is_some() || !(batch.skips_bad_rows || inserted.bad_rows.is_empty());
    if has_stopped || bytes == 0 {
        return done(&inserted, reply, None);
    }
    let reserved = database.reserve_commit().ok_or_else(|| needs_copy("this is no cluster"))?;
    inserted.id = Some((reserved.id().origin, reserved.id().sequence));
    let purpose = Purpose::Insert { reserved, bytes };
    done(&inserted, reply, Some(Held { open, purpose }))
}

/// Adds the memory of the new records to `bytes`.
fn insert_rows<'c>(
    transaction: &Transaction<'c>,
    class: &'c ClassDef,
    (batch, rows): (&Batch, &[u8]),
    bytes: &mut usize,
) -> Result<Inserted, Problem> {
    let fields = batch.fields.iter().map(|field| class.fields.get(*field as usize));
    let fields: Vec<&FieldDef> = fields.collect::<Option<_>>().ok_or_else(senseless)?;
    let mut inserter = Inserter::new(transaction, &class.name, &fields).map_err(passing)?;
    let (mut from, mut inserted) = (Reader::new(rows), Inserted::default());
    for at in 0..BATCH_ROWS_MAX {
        if from.remaining() == 0 {
            return Ok(inserted);
        }
        let row = values::read_row(&mut from, fields.len()).map_err(needs_copy)?;
        let names = fields.iter().map(|field| field.name.as_str());
        match inserter.insert(names.zip(row).collect()) {
            Ok(Ok(handle)) => {
                let record = transaction.record(handle).map_err(passing)?;
                *bytes += ROW_BYTES + record.map_or(0, |record| record.view().image().len());
            }
            Ok(Err(bad_row)) => {
                inserted.bad_rows.push((at, bad_row));
                if !batch.skips_bad_rows {
                    return Ok(inserted);
                }
            }
            Err(Fatal::Engine(Error::Commit(error))) if is_passing(&error) => {
                return Err(passing(error));
            }
            Err(why) => return Ok(Inserted { failure: Some((at, why.to_string())), ..inserted }),
        }
    }
    Err(needs_copy("the batch has too many rows"))
}

fn commit(mut open: Open, reserved: ReservedCommit, reply: &mut Writer) -> Done {
    let committed = open.with_dependent_mut(|_, begun| begun.take().map(|it| reserved.commit(it)));
    match committed.ok_or_else(senseless)? {
        Ok(_) => done(&None::<String>, reply, None),
        Err(error) if is_passing(&error) => Err(passing(error)),
        Err(error) => done(&Some(error.to_string()), reply, None),
    }
}

/// True if the command may go on, perhaps at another node. It asks for a commit's outcome first.
fn is_passing(error: &CommitError) -> bool {
    use CommitError::{Fenced, InDoubt, NotListening, SnapshotEnded, Stopped};
    matches!(error, InDoubt(_) | Fenced(_) | SnapshotEnded | Stopped | NotListening)
}

/// The class that the command means, unless the client may not use it here.
fn class_of<'c>(
    transaction: &Transaction<'c>,
    client: &Client,
    table: &Table,
) -> Result<&'c ClassDef, Problem> {
    let dictionary = transaction.dictionary();
    if quorate::dictionary_digest(dictionary) != table.schema_digest {
        return Err(passing("the schema has changed"));
    }
    let class = dictionary.classes().get(table.class as usize).ok_or_else(senseless)?;
    let is_open = client.may_read(&class.name) && class.name != quorate::REVOKED_CLASS;
    if !is_open || !is_streamed(dictionary, class) {
        return Err(needs_copy("the node does not offer this table"));
    }
    Ok(class)
}

impl Open {
    fn begin(database: &Database, access: Access) -> Result<Open, Problem> {
        let connection = database.connect_internal().map_err(passing)?;
        Open::try_new(MutBorrow::new(connection), |connection| {
            let begun = connection.borrow_mut().begin(access, Isolation::Snapshot);
            let mut transaction = begun.map_err(passing)?;
            transaction.lift_time_limit();
            Ok(Some(transaction))
        })
    }

    /// Lends the transaction, and pauses it afterwards.
    fn read<R>(
        &mut self,
        work: impl FnOnce(&Transaction<'_>) -> Result<R, Problem>,
    ) -> Result<R, Problem> {
        self.with_dependent_mut(|_, begun| {
            let transaction = begun.as_mut().ok_or_else(senseless)?;
            transaction.resume().map_err(passing)?;
            let result = work(transaction);
            transaction.pause();
            result
        })
    }
}

fn done(head: &impl Serialize, reply: &mut Writer, held: Option<Held>) -> Done {
    reply.raw(&wire::encode(head, &[]));
    Ok((End::Done, held))
}

fn senseless() -> Problem {
    Problem::new(Cause::Other, "nothing was done: invalid request")
}

fn passing(why: impl ToString) -> Problem {
    Problem::new(Cause::Passing, why.to_string())
}

fn needs_copy(why: impl ToString) -> Problem {
    Problem::new(Cause::NeedsCopy, why.to_string())
}
