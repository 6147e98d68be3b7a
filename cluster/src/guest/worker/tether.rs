//! The worker's thread: it sends the desk's questions, brings answers and events, and attaches
//! again when the owner returns. No read waits for it.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use quorate_engine::{Attachment, Index, memory_layout};
use quorate_forks::{receive_descriptors, send_descriptors};
use tracing::{info, warn};

use super::super::desk::millis;
use super::super::follower::{PATIENCE, PING, TICK};
use super::super::questions::Questions;
use super::Errands;
use crate::place::{self, AttachError};
use crate::text::printable;
use crate::transport::{Channel, Line, Watch};
use crate::wire::guest::worker::{GREETING, Offer, decoded};
use crate::wire::guest::{FromGuest, FromNode};

/// The pause between two looks for an owner.
pub(super) const PAUSE: Duration = Duration::from_millis(50);

/// An owner of the same build that has made its offer.
pub(super) struct Met {
    channel: Channel,
    path: PathBuf,
    pub(super) offer: Offer,
    asked_at: Instant,
}

impl Met {
    pub(super) fn find(name: &str, limit: Duration) -> Result<Self, AttachError> {
        let (asked_at, (mut channel, path)) = (Instant::now(), place::find(name, limit)?);
        let greeting = channel.receive()?;
        let build = greeting.strip_prefix(GREETING).map(String::from_utf8_lossy);
        if build.as_deref() != Some(&memory_layout()) {
            return Err(AttachError::other_build(build.map(|text| printable(&text).into_owned())));
        }
        let (offer, _) = decoded(&channel.receive()?).map_err(io::Error::other)?;
        Ok(Self { channel, path, offer, asked_at })
    }
}

/// See the module.
pub(super) struct Tether {
    name: String,
    attachment: Attachment,
    errands: Arc<Errands>,
    watch: Watch,
    questions: Questions,
    line: Option<Line>,
    /// The cluster whose data the worker shows.
    cluster_id: Option<u128>,
    /// The `Piece`s since the last message that took them.
    pieces: Vec<u8>,
    start: Instant,
    /// When to ping, or to look for an owner.
    due_at: Instant,
}

impl Tether {
    pub(super) fn new(
        name: &str,
        attachment: Attachment,
        errands: Arc<Errands>,
        watch: Watch,
    ) -> Self {
        let (mut questions, now) = (Questions::default(), Instant::now());
        (questions.node_takes_changes, questions.node_takes_calls) = (true, true);
        questions.calls_are_unnamed = errands.is_alone;
        let (name, line, cluster_id, pieces) = (name.to_owned(), None, None, Vec::new());
        Self {
            name,
            attachment,
            errands,
            watch,
            questions,
            line,
            cluster_id,
            pieces,
            start: now,
            due_at: now,
        }
    }

    pub(super) fn adopt(&mut self, met: Met) -> Result<(), AttachError> {
        let Met { channel, path, offer, asked_at } = met;
        let (cluster_id, node) = offer.node.unzip();
        if node.is_none() != self.errands.is_alone {
            let why = "one owner was a node and the other is alone; start the worker again";
            return Err(io::Error::other(why).into());
        }
        if node.is_some() && cluster_id == self.cluster_id && offer.index < self.visible() {
            let why = "the owner's data is older than the worker's; if its folder was put back, \
                       start the worker again";
            return Err(io::Error::other(why).into());
        }
        let mut door = None;
        self.attachment.follow(|own| {
            send_descriptors(channel.socket(), 0, &own)?;
            let (_, mut files) = receive_descriptors(channel.socket(), false)?;
            door = files.pop();
            Ok(files)
        })?;
        self.cluster_id = cluster_id;
        let mut line = channel.into_line()?;
        line.send(FromGuest::Identify(self.errands.desk.client_id.0).encode())?;
        self.watch.add(&mut line)?;
        self.errands.set_door(door.map(|door| (door, offer.names_commits)));
        (self.line, self.due_at) = (Some(line), asked_at);
        self.errands.desk.announce(|state| {
            (state.node, state.address) = (node, format!("unix:{}", path.display()));
            state.trouble = (!offer.is_current).then(|| "the owner is not up to date".to_owned());
            state.confirmed_at = state.confirmed_at.max(offer.is_current.then_some(asked_at));
            state.images += 1;
        });
        Ok(())
    }

    fn visible(&self) -> Index {
        self.attachment.database().visible_index()
    }

    /// Runs until the worker is dropped.
    pub(super) fn run(mut self) {
        loop {
            let mut state = self.errands.desk.state();
            if state.is_leaving {
                drop(state);
                if let Some(line) = &mut self.line {
                    // If it is lost, the owner waits for the end of this process.
                    let _ = line.send(FromGuest::Goodbye.encode()).and_then(|()| line.flush());
                }
                return;
            }
            state.questions.drain(..).for_each(|question| self.questions.add(question));
            drop(state);
            let has_more = match self.line.take() {
                Some(line) => self.talk(line).inspect_err(|why| self.lose(why)).unwrap_or(true),
                None => self.look_for_owner(),
            };
            let now = Instant::now();
            let due = self.questions.next_deadline().map(|deadline| deadline.min(now + TICK));
            let left = due.unwrap_or(self.due_at).min(self.due_at).saturating_duration_since(now);
            if !has_more && let Err(error) = self.watch.wait(left) {
                return warn!(%error, "the worker cannot wait for its owner, and commits no longer");
            }
        }
    }

    /// One turn with the owner. True if more may have arrived.
    fn talk(&mut self, mut line: Line) -> io::Result<bool> {
        line.excuse_silence(); // on one machine a dead process closes its socket
        let read = line.read();
        while let Some(payload) = line.next_payload()? {
            self.hear(FromNode::decode(payload).map_err(io::Error::other)?)?;
        }
        let (has_read, now) = (read?, Instant::now());
        if has_read {
            self.questions.await_changes_until(now + self.errands.desk.timeout.max(PATIENCE));
        }
        self.settle(false);
        if now >= self.due_at {
            self.due_at = now + PING;
            self.attachment.tidy();
            if line.unsent_bytes() == 0 {
                line.send(FromGuest::Ping(millis(now - self.start)).encode())?;
            }
        }
        // Before the questions: a new subscriber asks one, to know that its wish has arrived.
        if let Some(wish) = self.attachment.wish() {
            line.send(FromGuest::Wish(wish.into()).encode())?;
        }
        self.questions.send(&mut line, now)?;
        line.flush()?;
        self.line = Some(line);
        Ok(has_read)
    }

    fn hear(&mut self, message: FromNode) -> io::Result<()> {
        let mut pieces = || std::mem::take(&mut self.pieces);
        match message {
            FromNode::Events => self.attachment.hear(&pieces()).map_err(io::Error::other)?,
            FromNode::Numbers(id) => self.attachment.take_numbers(id, &pieces()),
            FromNode::Piece(piece) => self.pieces.extend_from_slice(&piece),
            FromNode::Receiving => self.questions.excuse(Instant::now()),
            // All that the owner had when it answered is visible here.
            FromNode::Answer { token, answer, .. } => {
                self.questions.answered(token, Index(0), answer)
            }
            FromNode::Pong(at_ms, standing) => {
                let asked_at = self.start + Duration::from_millis(at_ms).min(self.start.elapsed());
                let mut state = self.errands.desk.state();
                state.confirmed_at =
                    state.confirmed_at.max(standing.trouble.is_none().then_some(asked_at));
                state.trouble = standing.trouble;
            }
            _ => return Err(io::Error::other("a message for a guest with a copy")),
        }
        Ok(())
    }

    fn settle(&mut self, is_stranded: bool) {
        let trouble = self.errands.desk.state().trouble.clone();
        self.questions.settle(self.visible(), trouble.as_deref(), is_stranded);
    }

    fn lose(&mut self, why: &io::Error) {
        info!(name = self.name, %why, "the worker lost its owner, and waits for its return");
        self.errands.desk.announce(|state| {
            (state.node, state.trouble) = (None, Some(format!("the worker lost its owner: {why}")));
        });
        self.errands.set_door(None);
        self.pieces.clear();
        self.due_at = Instant::now() + PAUSE;
        self.questions.lost(Instant::now());
    }

    /// True if it has found one.
    fn look_for_owner(&mut self) -> bool {
        if Instant::now() >= self.due_at {
            self.due_at = Instant::now() + PAUSE;
            let Err(why) = Met::find(&self.name, PATIENCE).and_then(|met| self.adopt(met)) else {
                info!(name = self.name, "the worker has attached again");
                return true;
            };
            self.errands.desk.state().trouble = Some(format!("the worker lost its owner: {why}"));
            self.attachment.tidy();
        }
        self.attachment.miss_events();
        self.settle(true);
        false
    }
}

/// Even after a panic no thread is left waiting, and the data is not reported as current.
impl Drop for Tether {
    fn drop(&mut self) {
        const WHY: &str = "the worker is attached no longer";
        self.line = None;
        self.errands.set_door(None);
        self.errands.desk.announce(|state| {
            state.questions.drain(..).for_each(|question| self.questions.add(question));
            (state.node, state.trouble, state.has_ended) = (None, Some(WHY.to_owned()), true);
        });
        self.questions.give_up(Index(0), WHY);
    }
}
