//! The classes that hold the files. Their text is a stored format (`engine/log/FORMATS.md`).
//!
//! A file is cut into pages of 4 KiB, whatever SQLite's own page size. A page has eight fields,
//! because the engine sends and logs only the long fields that an update changes.
//!
//! Of a page's records, the one with the greatest generation up to the file's counts. A commit
//! updates that record. A large transaction first *stages* records of the next generation, and
//! commits by raising the file's.
//!
//! Invariant: unless a file is `untidy`, it has at most one record for each page, none of a coming
//! generation, and none beyond its end.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use quorate::schema::FieldId;
use quorate::{
    Database, Dictionary, Handle, Lookup, Record, SchemaChangeError, Transaction, Value,
};

use crate::Error;

pub(crate) const FILE: &str = "quorate_sqlite_file";
pub(crate) const PAGE: &str = "quorate_sqlite_page";
pub(crate) const TICKET: &str = "quorate_sqlite_ticket";

/// The classes that hold all SQLite files. A guest with chosen classes needs them.
pub const CLASSES: [&str; 3] = [FILE, PAGE, TICKET];

const TEXT: &str = "
    class quorate_sqlite_file {
        uint8 id; uint8 bytes; uint8 generation; uint8 stamp; boolean untidy; string name;
        unique hash<name> by_key;
    };
    class quorate_sqlite_page {
        uint8 file; uint4 number; uint8 generation;
        blob s0; blob s1; blob s2; blob s3; blob s4; blob s5; blob s6; blob s7;
        unique tree<file, number, generation desc> by_key;
    };
    class quorate_sqlite_ticket {
        autoid number; uint8 writer; uint8 beats; uint8 answered; string name;
        unique tree<name, writer> by_key;
    };";

pub(crate) const PAGE_BYTES: usize = 4096;
const SECTOR_BYTES: usize = 512;
const SECTORS: [&str; 8] = ["s0", "s1", "s2", "s3", "s4", "s5", "s6", "s7"];
const FIRST_SECTOR: usize = 3;

pub(crate) type Page = Box<[u8; PAGE_BYTES]>;

pub(crate) fn are_in(dictionary: &Dictionary) -> bool {
    dictionary.class_by_name(FILE).is_some()
}

/// Adds the classes, unless they are there.
pub(crate) fn add_to(database: &Database) -> Result<(), Error> {
    loop {
        let from = database.dictionary();
        if are_in(from) {
            return Ok(());
        }
        let to = from.including(TEXT).map_err(|_| foreign())?;
        match database.change_schema(from, &to) {
            Ok(_) => return Ok(()),
            Err(_) if are_in(database.dictionary()) => return Ok(()),
            Err(SchemaChangeError::Stale) if !std::ptr::eq(from, database.dictionary()) => {}
            Err(error) => return Err(error.into()),
        }
    }
}

fn foreign() -> Error {
    let names = CLASSES.join(", ");
    Error::Other(format!(
        "cannot use SQLite files: this schema has changed the classes that store them ({names})"
    ))
}

/// The record of a file. The default stands for a file that does not exist.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Head {
    pub(crate) handle: Option<Handle>,
    pub(crate) id: u64,
    pub(crate) bytes: u64,
    pub(crate) generation: u64,
    /// Differs after each commit, and is 0 for an empty file. It is random, because a count could
    /// come again with other pages after a cluster has lost commits.
    pub(crate) stamp: u64,
    pub(crate) is_untidy: bool,
}

impl Head {
    pub(crate) fn of((handle, record): &(Handle, Record<'_>)) -> Head {
        let [id, bytes, generation, stamp] = numbers(record);
        let is_untidy = record.view().boolean(FieldId(4)) == Some(true);
        Head { handle: Some(*handle), id, bytes, generation, stamp, is_untidy }
    }

    pub(crate) fn pages(&self) -> u64 {
        self.bytes.div_ceil(PAGE_BYTES as u64)
    }

    pub(crate) fn store(&self, tx: &Transaction<'_>, name: &str) -> Result<(), quorate::Error> {
        let values = [
            ("id", self.id.into()),
            ("bytes", self.bytes.into()),
            ("generation", self.generation.into()),
            ("stamp", self.stamp.into()),
            ("untidy", self.is_untidy.into()),
            ("name", name.into()),
        ];
        match self.handle {
            Some(handle) => tx.update_fields(handle, &values[..5]),
            None => tx.insert_values(FILE, &values).map(drop),
        }
    }
}

/// A process's place in the queue of a file's writers: see `tickets`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ticket {
    pub(crate) handle: Handle,
    pub(crate) number: u64,
    pub(crate) writer: u64,
    pub(crate) beats: u64,
    /// The last ticket of the queue at a time when this process was in a transaction.
    pub(crate) answered: u64,
}

impl Ticket {
    fn of((handle, record): (Handle, Record<'_>)) -> Ticket {
        let [number, writer, beats, answered] = numbers(&record);
        Ticket { handle, number, writer, beats, answered }
    }

    /// True if it belongs to whoever holds the file's lock, and not to one process.
    pub(crate) fn is_heritable(&self) -> bool {
        self.writer.is_multiple_of(2)
    }
}

/// The indexes of the classes, each found once by its name.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Indexes {
    file: Lookup,
    page: Lookup,
    ticket: Lookup,
}

impl Indexes {
    /// Also checks the fields, since they are read by position.
    pub(crate) fn of(tx: &Transaction<'_>) -> Result<Indexes, Error> {
        static OURS: LazyLock<Dictionary> = LazyLock::new(|| {
            Dictionary::parse(&format!("declare database d; {TEXT}")).expect("a constant")
        });
        if !are_in(tx.dictionary()) {
            return Err(Error::Removed); // a worker's owner has returned without its data
        }
        for ours in OURS.classes() {
            let theirs = tx.dictionary().class_by_name(&ours.name).ok_or_else(foreign)?;
            let pairs = ours.fields.iter().zip(&theirs.fields);
            if pairs.filter(|(a, b)| a.name == b.name && a.ty == b.ty).count() < ours.fields.len() {
                return Err(foreign());
            }
        }
        let [file, page, ticket] = CLASSES.map(|class| tx.lookup(class, "by_key"));
        Ok(Indexes { file: file?, page: page?, ticket: ticket? })
    }

    pub(crate) fn head(&self, tx: &Transaction<'_>, name: &str) -> Result<Head, quorate::Error> {
        Ok(tx.look_up_by(&self.file, name)?.as_ref().map(Head::of).unwrap_or_default())
    }

    pub(crate) fn ticket(
        &self,
        tx: &Transaction<'_>,
        name: &str,
        writer: u64,
    ) -> Result<Option<Ticket>, quorate::Error> {
        Ok(tx.look_up_by(&self.ticket, (name, writer))?.map(Ticket::of))
    }

    /// The tickets of a file, oldest first.
    pub(crate) fn queue(
        &self,
        tx: &Transaction<'_>,
        name: &str,
    ) -> Result<Vec<Ticket>, quorate::Error> {
        let rows = tx.cursor_of(&self.ticket)?.prefix(&[name.into()])?.rows();
        let mut queue: Vec<Ticket> = rows.map(Ticket::of).collect();
        queue.sort_unstable_by_key(|ticket| ticket.number);
        Ok(queue)
    }

    /// As [`Indexes::queue`], for all files that have tickets.
    pub(crate) fn queues(
        &self,
        tx: &Transaction<'_>,
    ) -> Result<BTreeMap<String, Vec<Ticket>>, quorate::Error> {
        let mut queues = BTreeMap::<String, Vec<Ticket>>::new();
        for found in tx.cursor_of(&self.ticket)?.rows() {
            if let Value::Text(name) = found.1.value("name")? {
                queues.entry(name).or_default().push(Ticket::of(found));
            }
        }
        queues.values_mut().for_each(|queue| queue.sort_unstable_by_key(|ticket| ticket.number));
        Ok(queues)
    }

    /// The record that counts for a page. SQLite leaves some pages unwritten.
    fn page<'t>(
        &self,
        tx: &'t Transaction<'_>,
        head: &Head,
        number: u64,
    ) -> Result<Option<(Handle, Record<'t>)>, quorate::Error> {
        let key = [head.id, number, head.generation].map(Value::from);
        let found = tx.cursor_of(&self.page)?.seek(&key)?;
        Ok(found.filter(|(_, record)| numbers(record) == [head.id, number]))
    }

    /// Copies bytes of a page, from the offset `at` on.
    pub(crate) fn read(
        &self,
        tx: &Transaction<'_>,
        head: &Head,
        (number, at): (u64, usize),
        into: &mut [u8],
    ) -> Result<(), quorate::Error> {
        let found = self.page(tx, head, number)?;
        for (position, at, part) in pieces(at as u64, into.len(), SECTOR_BYTES) {
            let stored = found.as_ref().map(|(_, record)| sector(record, position as usize));
            match stored.and_then(|stored| stored.get(at..at + part.len())) {
                Some(bytes) => into[part].copy_from_slice(bytes),
                None => into[part].fill(0),
            }
        }
        Ok(())
    }

    /// Stores a page. While `is_staging`, records before the generation of `head` stay as they are.
    pub(crate) fn write(
        &self,
        tx: &Transaction<'_>,
        head: &Head,
        (number, page): (u64, &Page),
        is_staging: bool,
    ) -> Result<(), quorate::Error> {
        // With `secure_delete`, dropping a table zeroes its pages, which must not need their room.
        let length = if page.iter().all(|byte| *byte == 0) { 0 } else { SECTOR_BYTES };
        let sectors = || page.chunks(SECTOR_BYTES).map(|sector| &sector[..length]).enumerate();
        let field = |(at, bytes): (usize, &[u8])| (SECTORS[at], Value::Bytes(bytes.to_vec()));
        if let Some((handle, record)) = self.page(tx, head, number)? {
            let mut changed =
                sectors().filter(|(at, bytes)| sector(&record, *at) != *bytes).peekable();
            if changed.peek().is_none() {
                return Ok(());
            } else if !is_staging || numbers::<3>(&record)[2] == head.generation {
                return tx.update_fields(handle, &changed.map(field).collect::<Vec<_>>());
            }
        }
        let key = [("file", head.id), ("number", number), ("generation", head.generation)];
        let key = key.into_iter().map(|(name, number)| (name, number.into()));
        tx.insert_values(PAGE, &key.chain(sectors().map(field)).collect::<Vec<_>>()).map(drop)
    }

    /// The number of a file's page records, whether they count or not.
    pub(crate) fn count_pages(
        &self,
        tx: &Transaction<'_>,
        head: &Head,
    ) -> Result<usize, quorate::Error> {
        Ok(tx.cursor_of(&self.page)?.prefix(&[head.id.into()])?.rows().count())
    }

    /// Deletes up to `most` records that do not count, from the page `from` on. Returns the page at
    /// which to go on.
    pub(crate) fn sweep(
        &self,
        tx: &Transaction<'_>,
        head: &Head,
        from: u64,
        most: u64,
    ) -> Result<Option<u64>, quorate::Error> {
        let mut cursor = tx.cursor_of(&self.page)?.prefix(&[head.id.into()])?;
        let (mut found, mut kept) = (cursor.seek(&[head.id.into(), from.into()])?, None);
        let mut doomed = Vec::new();
        while let Some((handle, record)) = found.as_ref().filter(|_| (doomed.len() as u64) < most) {
            let [_, number, generation] = numbers(record);
            if number < head.pages() && generation <= head.generation && kept != Some(number) {
                kept = Some(number);
            } else {
                doomed.push(*handle);
            }
            found = cursor.next();
        }
        doomed.into_iter().try_for_each(|handle| tx.delete(handle))?;
        Ok(found.map(|(_, record)| numbers::<2>(&record)[1]))
    }
}

/// Cuts `length` bytes from `offset` on at the borders of units. Gives each piece's unit, its
/// offset there, and its place among the bytes.
pub(crate) fn pieces(
    offset: u64,
    length: usize,
    unit: usize,
) -> impl Iterator<Item = (u64, usize, std::ops::Range<usize>)> {
    let mut done = 0;
    std::iter::from_fn(move || {
        let (start, place) = (done, offset + done as u64);
        let at = (place % unit as u64) as usize;
        done = length.min(done + unit - at);
        (start < length).then_some((place / unit as u64, at, start..done))
    })
}

fn numbers<const N: usize>(record: &Record<'_>) -> [u64; N] {
    let view = record.view();
    std::array::from_fn(|at| view.unsigned(FieldId(at as u32)).unwrap_or_default())
}

fn sector<'r>(record: &'r Record<'_>, at: usize) -> &'r [u8] {
    record.view().bytes(FieldId((FIRST_SECTOR + at) as u32)).unwrap_or_default()
}

/// The writer of a new [heritable](Ticket::is_heritable) ticket. It is not 0.
pub(crate) fn random_heritable() -> Result<u64, Error> {
    Ok(random()? << 1)
}

/// An odd number that no other process draws.
pub(crate) fn random() -> Result<u64, Error> {
    let bits = getrandom::u64()
        .map_err(|error| Error::Other(format!("cannot generate a random id: {error}")))?;
    Ok(bits | 1)
}
