//! The thread that serves one guest: admits it, and sends it an image and the commits after that.

use std::io;
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use quorate_engine::Applier;
use quorate_forks::Thread;
use quorate_forks::locks::{Mutex, MutexGuard};
use quorate_schema::Dictionary;
use tracing::info;

use super::super::Shared;
use super::backup;
use super::feed::{Feed, PAUSE, TAKES_A_TURN, TOO_OLD};
use super::requests::Requests;
use crate::procedure::{Budget, Procedures};
use crate::rights::{AUDIT, Caller, UserRole};
use crate::transport::{Line, Waker, Watch};
use crate::wire::guest::{Admitted, FromGuest, FromNode, Standing, Visit, stored_names};

/// Nothing more is queued for the socket while this many bytes wait for it.
pub(crate) const UNSENT_BYTES_MAX: usize = 1 << 20;

/// The longest wait, after which silence is noticed.
pub(super) const TICK: Duration = Duration::from_millis(500);

/// While commits flow the thread looks for more after this long, so that the listener need not wake
/// it for each.
const NAP: Duration = Duration::from_millis(1);

/// The node, as the thread of one guest needs it.
pub(crate) struct Host {
    pub(super) shared: Arc<Shared>,
    pub(super) applier: Applier,
    pub(super) procedures: Arc<Procedures>,
    pub(super) budget: Arc<Budget>,
    /// Wakes this thread.
    pub(super) waker: Arc<Waker>,
    pub(super) queue_bytes: usize,
    /// Distinguishes this guest from the node's other guests.
    pub(super) number: u64,
    pub(super) caller: Caller,
    /// Whether the guest's release reads refusals for lack of rights.
    pub(super) knows_roles: bool,
    /// Whether it reads schemas with new words.
    pub(super) knows_words: bool,
    pub(super) wants_backup: bool,
}

impl Host {
    /// The node for the process with this id, which has all rights of the node's program.
    pub(crate) fn of_worker(
        (shared, procedures, budget): (Arc<Shared>, Arc<Procedures>, Arc<Budget>),
        applier: Applier,
        waker: Arc<Waker>,
        process: u32,
    ) -> Self {
        let caller = Caller::new("a worker", &format!("process {process}"), UserRole::Operator);
        let (queue_bytes, number, knows_roles, wants_backup) = (0, 0, true, false);
        Self {
            shared,
            applier,
            procedures,
            budget,
            waker,
            queue_bytes,
            number,
            caller,
            knows_roles,
            knows_words: true,
            wants_backup,
        }
    }

    /// Logs something that the guest has done or tried, with its name.
    pub(super) fn audit(&self, what: &str) {
        let Caller { name, address: from, role, serial, .. } = &self.caller;
        info!(target: AUDIT, caller = %name, from, %role, serial, "{what}");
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
            _ if self.wants_backup => "all, as a backup does",
            (Some(names), None) => names.iter().find(is_closed)?,
            // These guests would take the other classes for empty.
            (None, holds) if holds.is_some() || !self.knows_roles => "all",
            _ => return None,
        };
        let why = format!("the certificate allows to read {listed}, and not {wanted}");
        self.audit(&format!("refused a guest: {why}"));
        Some(if self.knows_roles { FromNode::Denied(why) } else { FromNode::Unable(why) })
    }
}

/// Serves a guest until it goes or the node ends. `arrival` is the node's cluster, if it holds its
/// state, and its standing when the guest came.
pub(super) fn serve(host: &Host, mut line: Line, watch: Watch, arrival: (Option<u128>, Standing)) {
    let from = line.whence();
    if let Err(why) = run(host, &mut line, watch, arrival) {
        info!(from, %why, "a guest is gone");
    }
}

fn run(
    host: &Host,
    line: &mut Line,
    mut watch: Watch,
    arrival: (Option<u128>, Standing),
) -> io::Result<()> {
    watch.add(line)?;
    let answer = admit(host, &first_message(line, &mut watch)?, arrival);
    let answer = match answer {
        FromNode::Admitted(admitted) if host.wants_backup => {
            return backup::send(host, line, &mut watch, admitted);
        }
        other => other,
    };
    line.send(answer.encode())?;
    let FromNode::Admitted(Admitted { classes, .. }) = answer else {
        line.flush()?;
        return Err(io::Error::other("this node cannot serve it"));
    };
    let feed = Feed::new(classes);
    let line = Mutex::new(line);
    thread::scope(|scope| {
        let (_is_serving, has_ended) = mpsc::channel();
        let signs = Thread::named("quorate-signs");
        signs.spawn_scoped(scope, || give_signs(&line, has_ended))?;
        follow(host, line.lock(), watch, feed)
    })
}

/// The guest's thread leaves the line while it takes a request. That may take long, for a large
/// commit or behind one, and the guest must not take its node for dead meanwhile.
fn give_signs(line: &Mutex<&mut Line>, has_ended: mpsc::Receiver<()>) {
    while has_ended.recv_timeout(TICK) == Err(mpsc::RecvTimeoutError::Timeout) {
        if let Some(mut line) = line.try_lock() {
            // The guest's thread meets the same error.
            let _ = line.send(FromNode::Receiving.encode()).and_then(|()| line.flush());
        }
    }
}

/// Passes requests in, and answers and commits out, until the guest goes or the node ends.
fn follow(
    host: &Host,
    mut line: MutexGuard<'_, &mut Line>,
    mut watch: Watch,
    mut feed: Feed,
) -> io::Result<()> {
    let mut requests = Requests::new(host);
    let mut heard_at = Instant::now();
    loop {
        // Checked first, so that the answers and commits of a node that has ended are still sent.
        let has_ended = host.shared.ended().is_some();
        let has_read = line.read()?;
        while let Some(payload) = line.next_payload()? {
            let message = FromGuest::decode(payload).map_err(io::Error::other)?;
            MutexGuard::unlocked(&mut line, || requests.hear(message))?;
            heard_at = Instant::now();
        }
        if has_read && heard_at.elapsed() >= TICK {
            heard_at = Instant::now();
            line.send(FromNode::Receiving.encode())?;
        }
        requests.answer(&mut line)?;
        let taken = feed.send(host, &mut line)?;
        let was_full = line.unsent_bytes() >= UNSENT_BYTES_MAX;
        line.flush()?;
        if has_ended {
            return Ok(());
        }
        let is_full = line.unsent_bytes() >= UNSENT_BYTES_MAX;
        let timeout = match &feed.tap {
            _ if has_read || !is_full && (was_full || taken == TAKES_A_TURN) => Duration::ZERO,
            _ if taken > 0 || requests.waits_for_room() => NAP,
            None => PAUSE,
            Some(tap) if is_full || tap.await_more() => TICK,
            Some(_) => Duration::ZERO,
        };
        watch.wait(timeout)?;
    }
}

fn first_message(line: &mut Line, watch: &mut Watch) -> io::Result<Visit> {
    loop {
        line.flush()?;
        match line.next_payload()?.map(FromGuest::decode) {
            Some(Ok(FromGuest::Visit(visit))) => return Ok(visit),
            Some(_) => return Err(io::Error::other("its first message is no visit")),
            None if line.read()? => {}
            None => watch.wait(TICK)?,
        }
    }
}

fn admit(host: &Host, visit: &Visit, (cluster_id, standing): (Option<u128>, Standing)) -> FromNode {
    let unable = |why: &str| FromNode::Unable(why.to_owned());
    let Some(cluster_id) = cluster_id else {
        return unable("it does not hold the state of a cluster yet");
    };
    // It may have missed a revocation, or not know that its log's last one is committed. Operators
    // still need its data, to save a cluster that does not come back.
    let Caller { role, serial, .. } = &host.caller;
    if host.shared.is_parked() && serial.is_some() && *role < UserRole::Operator {
        return unable(
            "it has not caught up since its start, and serves only operators until then",
        );
    }
    match (visit.holds, &standing.trouble) {
        (Some((other, _)), _) if other != cluster_id => {
            return unable("it belongs to another cluster than the one whose data the guest has");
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
    if dictionary.has_new_words() && !host.knows_words {
        return unable(TOO_OLD);
    }
    let classes = match &visit.classes {
        Some(names) if visit.holds.is_none() => {
            let known: Vec<_> = dictionary.live_classes().map(|it| it.name.clone()).collect();
            if let Some(name) = names.iter().find(|name| !known.contains(name)) {
                return FromNode::UnknownClass { name: name.clone(), known };
            }
            Some(stored_names(dictionary, names))
        }
        classes => classes.clone(),
    };
    let classes = host.readable(dictionary, classes.as_deref());
    let (name, ddl) = (host.applier.database().name().to_owned(), dictionary.to_kept_ddl());
    FromNode::Admitted(Admitted { cluster_id, name, ddl, classes, standing })
}
