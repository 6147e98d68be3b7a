//! The task that serves one guest: it admits the guest, passes its requests in, and sends it an
//! image and the commits after that.

use std::collections::BTreeSet;
use std::io;
use std::sync::{Arc, Weak};
use std::task::Waker;
use std::time::{Duration, Instant};

use quorate_engine::{Applier, Tap};
use quorate_schema::{ClassDef, Dictionary};
use tracing::info;

use super::feed::{Feed, TAKES_A_STEP};
use super::pool::{Context, Next, Task};
use super::requests::{Requests, TICK};
use super::{Common, Server, UNSENT_BYTES_MAX, backup, expect_spare_descriptors};
use crate::calls::{Client, random_client_id};
use crate::clients::Node;
use crate::rights::{Caller, UserRole};
use crate::transport::Line;
use crate::wire::guest::{Admitted, FromGuest, FromNode, Standing, Visit, stored_names};
use crate::wire::{
    READS_DEFAULT_NOW, READS_EMPTYINGS, READS_GUEST_CHANGES, READS_GUEST_SCHEMA_CHANGES,
    READS_KEY_SUFFIXES, READS_SCHEMA_FEATURES, WANTS_BACKUP,
};

/// While commits flow the task looks for more after this long, so that the event loop need not wake
/// it for each.
const NAP: Duration = Duration::from_millis(1);

/// A guest that the node has let in, and the node as it was then.
pub(crate) struct Arrival {
    pub(crate) line: Line,
    /// The capabilities in its hello.
    pub(crate) reads: u64,
    /// Distinguishes it from the node's other guests.
    pub(crate) number: u64,
    /// The most bytes of commits that may wait for it.
    pub(crate) queue_bytes: usize,
    /// `None` unless the node holds the state of a cluster.
    pub(crate) cluster_id: Option<u128>,
    pub(crate) standing: Standing,
}

/// Tells whether a guest is still served.
#[derive(Clone, Debug)]
pub(crate) struct Presence(Weak<()>);

/// The node, as the service of one guest needs it.
pub(super) struct Host {
    pub(super) node: Arc<dyn Node>,
    pub(super) applier: Applier,
    /// Wakes the guest's task.
    pub(super) waker: Waker,
    pub(super) queue_bytes: usize,
    pub(super) caller: Caller,
    /// Whether the guest's release reads refusals for lack of rights.
    pub(super) knows_roles: bool,
    /// Whether it reads the schema features of 0.2.
    knows_schema_features: bool,
    /// Whether it reads indexes that end with the record's key, and `uuid` and `decimal`.
    knows_key_suffixes: bool,
    /// Whether it stores the current time for the default `now`.
    pub(super) knows_default_now: bool,
    /// Whether it converts its copy for a schema change.
    pub(super) knows_schema_changes: bool,
    /// Whether it reads write sets that empty a class.
    pub(super) knows_emptyings: bool,
    pub(super) wants_backup: bool,
    _presence: Arc<()>,
}

/// A guest before its first message. The task goes on as a [`Following`].
struct Arriving {
    host: Host,
    arrival: Arrival,
    common: Arc<Common>,
}

struct Following {
    host: Host,
    feed: Feed,
    requests: Requests,
    /// When the last whole message arrived.
    heard_at: Instant,
    /// Last, so that a guest that sees its end has been reported to the services.
    line: Line,
}

enum Stage {
    Arriving(Box<Arriving>),
    Following(Box<Following>),
    /// The guest has left, and its last commits wait for the checker.
    Leaving(Box<Following>),
    Gone,
}

impl Server {
    /// Serves a guest until it goes or the node ends.
    pub(crate) fn add_guest(&self, arrival: Arrival) -> Presence {
        let held = Arc::new(());
        let presence = Presence(Arc::downgrade(&held));
        let common = Arc::clone(&self.common);
        self.pool.add(|waker| {
            let host = Host {
                node: Arc::clone(&common.node),
                applier: common.applier.clone(),
                waker,
                queue_bytes: arrival.queue_bytes,
                caller: arrival.line.caller().clone(),
                knows_roles: arrival.reads & READS_GUEST_CHANGES != 0,
                knows_schema_features: arrival.reads & READS_SCHEMA_FEATURES != 0,
                knows_key_suffixes: arrival.reads & READS_KEY_SUFFIXES != 0,
                knows_default_now: arrival.reads & READS_DEFAULT_NOW != 0,
                knows_schema_changes: arrival.reads & READS_GUEST_SCHEMA_CHANGES != 0,
                knows_emptyings: arrival.reads & READS_EMPTYINGS != 0,
                wants_backup: arrival.reads & WANTS_BACKUP != 0,
                _presence: held,
            };
            Stage::Arriving(Box::new(Arriving { host, arrival, common }))
        });
        presence
    }
}

impl Presence {
    pub(crate) fn is_here(&self) -> bool {
        self.0.strong_count() > 0
    }
}

impl Task for Stage {
    fn step(&mut self, context: &Context<'_>) -> Next {
        let next;
        (*self, next) = match std::mem::replace(self, Self::Gone) {
            Self::Arriving(arriving) => {
                let from = arriving.host.caller.address.clone();
                arriving.step(context).unwrap_or_else(|why| {
                    info!(from, %why, "a guest disconnected");
                    (Self::Gone, Next::Never)
                })
            }
            Self::Following(mut following) => match following.step(context) {
                Ok(next) => (Self::Following(following), next),
                Err(why) => {
                    following.requests.look_for_goodbye(&mut following.line, &why);
                    info!(from = following.host.caller.address, %why, "a guest disconnected");
                    (Self::Leaving(following), Next::Again)
                }
            },
            Self::Leaving(left) if !left.requests.backlog.is_empty() => {
                (Self::Leaving(left), Next::After(TICK))
            }
            Self::Leaving(_) | Self::Gone => (Self::Gone, Next::Never),
        };
        next
    }
}

impl Arriving {
    fn step(mut self: Box<Self>, context: &Context<'_>) -> io::Result<(Stage, Next)> {
        let line = &mut self.arrival.line;
        line.flush()?;
        context.watch(line)?;
        let visit = match line.next_payload()?.map(FromGuest::decode) {
            Some(Ok(FromGuest::Visit(visit))) => visit,
            Some(_) => return Err(io::Error::other("its first message is not a guest handshake")),
            None => {
                let next = if line.read()? { Next::Again } else { Next::After(TICK) };
                return Ok((Stage::Arriving(self), next));
            }
        };
        let Self { host, arrival, common } = *self;
        let Arrival { mut line, number, cluster_id, standing, .. } = arrival;
        let answer = match expect_spare_descriptors(line.descriptor()) {
            Err(why) => FromNode::Unable(why),
            _ => admit(&host, &visit, (cluster_id, standing)),
        };
        if let (FromNode::Admitted(admitted), true) = (&answer, host.wants_backup) {
            context.unwatch(&mut line)?;
            backup::start(host, line, admitted.clone())?;
            return Ok((Stage::Gone, Next::Never));
        }
        line.send(answer.encode())?;
        let FromNode::Admitted(Admitted { classes, .. }) = answer else {
            line.flush()?;
            return Err(io::Error::other("this node cannot serve it"));
        };
        let client = Client::guest(random_client_id(), &host.caller);
        let mut requests =
            Requests::new(common, host.caller.clone(), client, number, host.waker.clone());
        requests.knows_key_suffixes = host.knows_key_suffixes;
        let feed = Feed::new(classes);
        let following = Following { host, feed, requests, heard_at: Instant::now(), line };
        Ok((Stage::Following(Box::new(following)), Next::Again))
    }
}

impl Following {
    fn step(&mut self, context: &Context<'_>) -> io::Result<Next> {
        // Checked first, so that the answers and commits of a node that has ended are still sent.
        let has_ended = self.host.node.has_ended();
        let has_read = self.read()?;
        // A guest that reads no answers runs into the limit of requests.
        if self.line.unsent_bytes() < UNSENT_BYTES_MAX {
            for answer in self.requests.answers() {
                let answer = if self.host.knows_roles { answer } else { answer.without_roles() };
                self.line.send(answer.encode())?;
            }
        }
        let taken = self.feed.send(&self.host, &mut self.line)?;
        let was_full = self.line.unsent_bytes() >= UNSENT_BYTES_MAX;
        self.line.flush()?;
        context.watch(&mut self.line)?;
        let is_full = self.line.unsent_bytes() >= UNSENT_BYTES_MAX;
        Ok(match &self.feed.tap {
            _ if has_ended => Next::Never,
            _ if has_read || !is_full && (was_full || taken == TAKES_A_STEP) => Next::Again,
            _ if taken > 0 => Next::After(NAP),
            None => Next::After(10 * NAP),
            Some(tap) if is_full || tap.await_more() => Next::After(TICK),
            Some(_) => Next::Again,
        })
    }

    /// True if more may have arrived.
    fn read(&mut self) -> io::Result<bool> {
        if self.requests.backlog.is_full() {
            self.line.excuse_silence();
            return Ok(false);
        }
        let has_read = self.line.read()?;
        while let Some(payload) = self.line.next_payload()? {
            self.requests.hear(FromGuest::decode(payload).map_err(io::Error::other)?)?;
            self.heard_at = Instant::now();
        }
        // A long message delays the guest's pings.
        if has_read && self.heard_at.elapsed() >= TICK {
            self.heard_at = Instant::now();
            self.line.send(FromNode::Receiving.encode())?;
        }
        Ok(has_read)
    }
}

impl Host {
    /// A new tap, with the schema in the form that the guest's release reads.
    pub(super) fn fit_tap(&self, mut tap: Tap) -> Tap {
        if !self.knows_key_suffixes {
            tap.leave_out_key_suffixes();
        }
        tap
    }

    /// Refuses a schema that is too new for the guest's release.
    pub(super) fn expect_readable(&self, dictionary: &Dictionary) -> Result<(), String> {
        let feature = if dictionary.has_new_words() && !self.knows_schema_features {
            "expiry rules or nocase, vector, prefix or spatial indexes"
        } else if dictionary.has_text_types() && !self.knows_key_suffixes {
            "the type uuid or decimal"
        } else {
            return Ok(());
        };
        Err(format!(
            "its schema uses {feature}, which the guest's release cannot read. Upgrade the guest"
        ))
    }

    /// The stored names of the classes that the guest may read, among those that it has chosen;
    /// `None` for all. Rights go by present names, which a schema change can pass to other classes.
    pub(super) fn readable(
        &self,
        dictionary: &Dictionary,
        chosen: Option<&[String]>,
    ) -> Option<Vec<String>> {
        let Some(listed) = &self.caller.classes else { return chosen.map(<[_]>::to_vec) };
        let mut names = stored_names(dictionary, listed);
        names.retain(|name| chosen.is_none_or(|chosen| chosen.contains(name)));
        Some(names)
    }

    /// The refusal of a visit that asks for more than the certificate lists.
    fn denial(&self, visit: &Visit, dictionary: &Dictionary) -> Option<FromNode> {
        let listed = self.caller.classes.as_ref()?.join(", ");
        let is_closed = |name: &&String| {
            dictionary.class_by_name(name).is_some() && !self.caller.may_read(name)
        };
        let wanted = match (&visit.classes, visit.holds) {
            _ if self.wants_backup => "all classes, which a backup needs",
            (Some(names), None) => names.iter().find(is_closed)?,
            // These guests would take the other classes for empty.
            (None, holds) if holds.is_some() || !self.knows_roles => "all classes",
            _ => return None,
        };
        let why = format!("the certificate allows reading only {listed}, not {wanted}");
        self.caller.audit(&format!("refused a guest: {why}"));
        Some(if self.knows_roles { FromNode::Denied(why) } else { FromNode::Unable(why) })
    }
}

fn admit(host: &Host, visit: &Visit, (cluster_id, standing): (Option<u128>, Standing)) -> FromNode {
    let unable = |why: &str| FromNode::Unable(why.to_owned());
    let Some(cluster_id) = cluster_id else {
        return unable("it does not have the cluster's data yet");
    };
    // It may have missed a revocation, or not know that its log's last one is committed. Operators
    // still need its data, to save a cluster that does not come back.
    let Caller { role, serial, .. } = &host.caller;
    if host.node.is_opening() && serial.is_some() && *role < UserRole::Operator {
        return unable(
            "it is still catching up after starting, and serves only operators until then",
        );
    }
    match (visit.holds, &standing.trouble) {
        (Some((other, _)), _) if other != cluster_id => {
            return unable("it belongs to a different cluster than the guest's data");
        }
        (Some((_, index)), _) if index > host.applier.applied() => {
            return unable("its data is older than the guest's");
        }
        (_, Some(trouble)) if visit.needs_current => return unable(trouble),
        _ => {}
    }
    let dictionary = host.applier.dictionary();
    if let Some(denial) = host.denial(visit, dictionary) {
        return denial;
    }
    if let Err(why) = host.expect_readable(dictionary) {
        return unable(&why);
    }
    let classes = match &visit.classes {
        Some(names) if visit.holds.is_none() => {
            let known: Vec<_> = dictionary.live_classes().map(|it| it.name.clone()).collect();
            let stored = dictionary.as_stored();
            let find = |name: &String| {
                let is_it = |class: &&ClassDef| class.name == *name;
                let class =
                    dictionary.live_classes().find(is_it).or(stored.live_classes().find(is_it));
                class.map(|it| it.id).ok_or_else(|| name.clone())
            };
            match names.iter().map(find).collect::<Result<BTreeSet<_>, _>>() {
                Ok(ids) => Some(
                    ids.iter().map(|id| stored.classes()[id.0 as usize].name.clone()).collect(),
                ),
                Err(name) => return FromNode::UnknownClass { name, known },
            }
        }
        classes => classes.clone(),
    };
    let classes = host.readable(dictionary, classes.as_deref());
    let name = host.applier.database().name().to_owned();
    let ddl = match host.knows_key_suffixes {
        true => dictionary.to_kept_ddl(),
        false => dictionary.without_key_suffixes().to_kept_ddl(),
    };
    FromNode::Admitted(Admitted { cluster_id, name, ddl, classes, standing })
}
