//! The way of changes from an owner to the subscribers of one worker.
//!
//! The worker sends a *wish*: the classes that its subscribers want together. The owner's relay
//! subscribes to those, and each change travels once. A slow worker overflows the relay's queue, as
//! any subscriber, and then all its subscribers get a gap.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::task::{Poll, Waker};

use quorate_schema::bytes::{Malformed, Reader, Writer};
use quorate_schema::{ClassId, Dictionary};

use super::delivery::Poller;
use super::event::{Change, Event, EventKind};
use super::interest::Kinds;
use super::queue::{Limits, Queue, Taken};
use super::{Feed, Interest};
use crate::database::Shared;
use crate::{Attachment, Handle, Index, Workers, dictionary_digest};

/// One message takes no further transaction once it is this long.
const MESSAGE_BYTES: usize = 256 << 10;

/// The most memory that a frozen worker's events take in its owner.
const QUEUE_BYTES_MAX: usize = 256 << 20;

const GAP: u8 = 0;
/// The digest of the dictionary of the events that follow in this message.
const SCHEMA: u8 = 1;
const EVENT: u8 = 2;
const LAST_EVENT: u8 = 3;
/// A flag on the two tags of events.
const EXPIRY: u8 = 4;
/// A schema change: its log index, and the digest and the text of the new dictionary.
const SWITCH: u8 = 8;

/// See the module.
#[derive(Default)]
pub(super) struct Wish {
    pub(super) wants_gap: bool,
    pub(super) limits: Limits,
    /// Names also mean classes that are created later. The empty one means all classes.
    pub(super) names: BTreeSet<(String, Kinds)>,
    /// Numbers also mean classes that the owner's program has renamed.
    pub(super) classes: Vec<(ClassId, Kinds)>,
}

/// The owner's end.
pub struct Relay {
    shared: Arc<Shared>,
    /// The queue of each wish is read to its end before the next. Only the last may be open.
    queues: VecDeque<Arc<Queue>>,
    has_gap: bool,
    /// The address and the digest of the last event's dictionary, which is never freed.
    schema: (usize, u128),
    _poller: Option<Poller>,
}

impl Relay {
    /// A relay that wants nothing yet.
    pub fn new(workers: &Workers) -> Relay {
        let (shared, queues) = (Arc::clone(&workers.database.shared), VecDeque::new());
        Relay { shared, queues, has_gap: false, schema: (0, 0), _poller: None }
    }

    /// Takes an [`Attachment::wish`]. It holds for all changes that are not visible on return.
    ///
    /// # Errors
    ///
    /// If the bytes are no wish, or no thread can be started.
    pub fn want(&mut self, wish: &[u8]) -> Result<(), Malformed> {
        let (wish, shared) = (Wish::decode(wish)?, Arc::clone(&self.shared));
        let mut writer = shared.writer.lock();
        shared.publish(&mut writer);
        self.unsubscribe(&mut writer.feed);
        let known = writer.feed.dictionary().classes();
        let named =
            |(class, kinds): (ClassId, _)| Some((known.get(class.0 as usize)?.name.clone(), kinds));
        let interests =
            wish.classes.into_iter().filter_map(named).chain(wish.names).map(Interest::of_kinds);
        let Some(interest) = interests.reduce(Interest::and) else { return Ok(()) };
        let limits = Limits { bytes: wish.limits.bytes.min(QUEUE_BYTES_MAX), ..wish.limits };
        let queue = Arc::new(Queue::new(limits, false));
        writer.feed.add_relay(interest, Arc::clone(&queue));
        drop(writer);
        self.queues.push_back(queue);
        self.has_gap |= wish.wants_gap;
        let no_thread =
            |_| Malformed { what: "a subscription whose thread cannot be started", offset: 0 };
        self._poller = Some(shared.delivery.attend().map_err(no_thread)?);
        Ok(())
    }

    fn unsubscribe(&self, feed: &mut Feed) {
        if let Some(queue) = self.queues.back() {
            feed.remove(queue);
            queue.close();
        }
    }

    /// The visible log index. The events of all that a worker has seen can be taken on return.
    pub fn settle(&self) -> Index {
        let _writer = (!self.queues.is_empty()).then(|| self.shared.writer.lock());
        Index(self.shared.visible.load(std::sync::atomic::Ordering::Acquire))
    }

    /// A message for [`Attachment::hear`]. If there is none, `waker` is woken for the next.
    pub fn take(&mut self, waker: &Waker) -> Option<Vec<u8>> {
        let (mut to, mut told) = (Writer::new(), 0);
        while let Some(queue) = self.queues.front().filter(|_| !self.has_gap) {
            match queue.poll(waker.clone()) {
                Poll::Pending => break,
                Poll::Ready(None) => drop(self.queues.pop_front()),
                Poll::Ready(Some(Taken::Gap(..))) => self.has_gap = true,
                Poll::Ready(Some(Taken::SchemaChange(change))) => {
                    to.u8(SWITCH);
                    to.u64(change.index.0);
                    to.u128(dictionary_digest(&change.dictionary));
                    to.str(&change.dictionary.to_kept_ddl());
                }
                Poll::Ready(Some(Taken::Event(event))) => {
                    let dictionary = &event.change.dictionary;
                    if self.schema.0 != Arc::as_ptr(dictionary).addr() {
                        self.schema =
                            (Arc::as_ptr(dictionary).addr(), dictionary_digest(dictionary));
                    }
                    if std::mem::replace(&mut told, self.schema.0) != self.schema.0 {
                        to.u8(SCHEMA);
                        to.u128(self.schema.1);
                    }
                    encode(&event, &mut to);
                    if event.is_last && to.len() >= MESSAGE_BYTES {
                        break;
                    }
                }
            }
        }
        if std::mem::take(&mut self.has_gap) {
            to.u8(GAP);
        }
        (!to.is_empty()).then(|| to.finish())
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        if !self.queues.is_empty() {
            self.unsubscribe(&mut self.shared.writer.lock().feed);
        }
    }
}

impl std::fmt::Debug for Relay {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Relay").finish_non_exhaustive()
    }
}

impl Attachment {
    /// The next message for [`Relay::want`], if there is one.
    pub fn wish(&self) -> Option<Vec<u8>> {
        self.database.shared.writer.lock().feed.take_wish().map(|wish| wish.encode())
    }

    /// Gives a gap to the subscribers that lack events of the newest version. Call it while there
    /// is no owner to send them.
    pub fn miss_events(&self) {
        let shared = &self.database.shared;
        let feed = &mut shared.writer.lock().feed;
        if feed.may_lack(&shared.newest().meta) {
            shared.skip_events(feed);
        }
    }

    /// Passes a message of [`Relay::take`] on to the subscribers.
    ///
    /// # Errors
    ///
    /// If the bytes are no such message.
    pub fn hear(&self, message: &[u8]) -> Result<(), Malformed> {
        let (shared, mut from, mut known) = (&self.database.shared, Reader::new(message), None);
        let feed = &mut shared.writer.lock().feed;
        while from.remaining() > 0 {
            match from.u8()? {
                GAP => shared.skip_events(feed),
                SCHEMA => known = shared.dictionaries.with_digest(from.u128()?),
                SWITCH => {
                    let (index, digest) = (Index(from.u64()?), from.u128()?);
                    let parsed = Dictionary::parse_kept(from.str()?);
                    let parsed = parsed.map_err(|_| from.malformed("an invalid schema"))?;
                    let id = shared.dictionaries.learn(digest, || parsed);
                    feed.hear_switch(index, &shared.dictionaries.of(id).dictionary);
                }
                tag => {
                    let dictionary = known.map_or(feed.dictionary(), |it| &it.dictionary);
                    let change = decode(&mut from, Arc::clone(dictionary), tag & EXPIRY != 0)?;
                    // The events of a schema that this worker never saw precede its subscribers.
                    if known.is_some() {
                        feed.hear(change, tag & !EXPIRY == LAST_EVENT);
                    }
                }
            }
        }
        feed.reach(Index(0));
        Ok(())
    }
}

impl Shared {
    pub(crate) fn skip_events(&self, feed: &mut Feed) {
        let root = self.newest().meta;
        feed.skip_to(&root, &self.dictionaries.of(root.dictionary).dictionary);
    }
}

fn encode(Event { change, is_last }: &Event, to: &mut Writer) {
    let tag = if *is_last { LAST_EVENT } else { EVENT };
    to.u8(if change.is_expiry { tag | EXPIRY } else { tag });
    to.u64(change.index.0);
    to.u64(change.local_index.unwrap_or_default().0);
    to.u32(change.position);
    to.u32(change.handle.class.0);
    to.u64(change.handle.id);
    to.u64(change.handle.creation);
    for image in [&change.before, &change.after] {
        to.u8(image.is_some().into());
        image.iter().for_each(|image| to.bytes(image));
    }
}

fn decode(
    from: &mut Reader<'_>,
    dictionary: Arc<Dictionary>,
    is_expiry: bool,
) -> Result<Change, Malformed> {
    let (index, local_index) = (Index(from.u64()?), Some(Index(from.u64()?)).filter(|it| it.0 > 0));
    let position = from.u32()?;
    let handle = Handle { class: ClassId(from.u32()?), id: from.u64()?, creation: from.u64()? };
    let mut image = || (from.u8()? != 0).then(|| from.bytes().map(Box::from)).transpose();
    let (before, after) = (image()?, image()?);
    let kind = match (&before, &after) {
        (None, None) => return Err(from.malformed("an event without a record")),
        (None, Some(_)) => EventKind::Inserted,
        (Some(_), Some(_)) => EventKind::Updated,
        (Some(_), None) => EventKind::Deleted,
    };
    Ok(Change { dictionary, index, local_index, position, kind, is_expiry, handle, before, after })
}

impl Wish {
    fn encode(&self) -> Vec<u8> {
        let mut to = Writer::new();
        to.u8(self.wants_gap.into());
        to.u64(self.limits.events as u64);
        to.u64(self.limits.bytes as u64);
        to.u32(self.names.len() as u32);
        for (name, kinds) in &self.names {
            to.str(name);
            to.raw(&kinds.map(u8::from));
        }
        to.u32(self.classes.len() as u32);
        for (class, kinds) in &self.classes {
            to.u32(class.0);
            to.raw(&kinds.map(u8::from));
        }
        to.finish()
    }

    fn decode(bytes: &[u8]) -> Result<Wish, Malformed> {
        let mut from = Reader::new(bytes);
        Ok(Wish {
            wants_gap: from.u8()? != 0,
            limits: Limits { events: from.u64()? as usize, bytes: from.u64()? as usize },
            names: (0..from.count(4)?)
                .map(|_| Ok((from.str()?.to_owned(), kinds(&mut from)?)))
                .collect::<Result<_, _>>()?,
            classes: (0..from.count(4)?)
                .map(|_| Ok((ClassId(from.u32()?), kinds(&mut from)?)))
                .collect::<Result<_, _>>()?,
        })
    }
}

fn kinds(from: &mut Reader<'_>) -> Result<Kinds, Malformed> {
    Ok([from.u8()?, from.u8()?, from.u8()?].map(|byte| byte != 0))
}
