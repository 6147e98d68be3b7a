//! Posts: bytes that one node's program sends to another's, past the log and the disks.
//!
//! A post is a node's newest word on a topic, so it replaces an earlier one that still waits on
//! either side, and may be lost. That bounds the memory, and no post ever holds up a link.
//!
//! A post is the payload of a ping. Every release discards the payload of a ping that it cannot
//! read, so no capability is needed.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use quorate_consensus::NodeId;
use quorate_forks::locks::Mutex;
use quorate_schema::bytes::Reader;

use super::link::slot;
use super::{Transport, Waker};
use crate::replica::Channel;
use crate::wire::{FrameWriter, Kind};

/// The most bytes of a post with its topic. Posts share a connection with the heartbeats.
pub(crate) const POST_BYTES_MAX: usize = 1 << 20;

/// The first byte of a ping's payload that is a post.
const POST: u8 = 1;

/// The same for a letter about locks, which is queued like a message and replaces nothing.
pub(super) const LETTER: u8 = 2;

/// The posts that wait to be sent or to be taken.
#[derive(Debug)]
pub(crate) struct Posts {
    waker: Arc<Waker>,
    /// Spares most iterations of the listener the lock.
    has_unsent: AtomicBool,
    unsent: Mutex<BTreeMap<(NodeId, String), Vec<u8>>>,
    /// Only the topics that this node's program has asked for.
    arrived: Mutex<BTreeMap<String, BTreeMap<NodeId, Vec<u8>>>>,
}

impl Posts {
    pub(super) fn new(waker: &Arc<Waker>) -> Arc<Self> {
        let (has_unsent, unsent, arrived) = Default::default();
        Arc::new(Self { waker: Arc::clone(waker), has_unsent, unsent, arrived })
    }

    pub(crate) fn send(&self, to: NodeId, topic: &str, bytes: Vec<u8>) {
        self.unsent.lock().insert((to, topic.to_owned()), bytes);
        if !self.has_unsent.swap(true, Ordering::AcqRel) {
            let _ = self.waker.wake(); // if this fails, the listener's next timer finds the post
        }
    }

    pub(crate) fn take(&self, topic: &str) -> Vec<(NodeId, Vec<u8>)> {
        let mut arrived = self.arrived.lock();
        std::mem::take(arrived.entry(topic.to_owned()).or_default()).into_iter().collect()
    }

    /// Keeps the post in the payload of a ping, if there is one and its topic is wanted.
    pub(super) fn receive(&self, from: NodeId, post: &[u8]) {
        let mut reader = Reader::new(post);
        if let (Ok(POST), Ok(topic), Ok(bytes)) = (reader.u8(), reader.str(), reader.bytes())
            && topic.len() + bytes.len() <= POST_BYTES_MAX
            && let Some(by_node) = self.arrived.lock().get_mut(topic)
        {
            by_node.insert(from, bytes.to_vec());
        }
    }
}

impl Transport {
    pub(crate) fn posts(&self) -> Arc<Posts> {
        Arc::clone(&self.posts)
    }

    /// Queues the waiting posts, except those for a node that is away or is not reading.
    pub(super) fn send_posts(&mut self) {
        if !self.posts.has_unsent.load(Ordering::Acquire) {
            return;
        }
        self.posts.has_unsent.store(false, Ordering::Release);
        let unsent = std::mem::take(&mut *self.posts.unsent.lock());
        for ((to, topic), bytes) in unsent {
            let link = self.links.get(to.0 as usize).filter(|link| link.up);
            let token = link.and_then(|link| link.tokens[slot(Channel::Control)]);
            if let Some(token) = token.filter(|token| self.is_taken_by_socket(*token)) {
                let mut frame = FrameWriter::new();
                frame.writer().u8(POST);
                frame.writer().str(&topic);
                frame.writer().bytes(&bytes);
                self.queue(token, Kind::Ping, frame);
            }
        }
    }
}
