//! Events: handlers that run in the writer's transaction, and threads that wait for commits.

use std::collections::HashMap;
use std::ffi::{c_int, c_void};
use std::ptr;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::{Acquire, Relaxed};
use std::time::Instant;

use quorate::forks::locks::{Mutex, RwLock};
use quorate::schema::EventKind;
use quorate::{Interest, Subscription};

use super::codes::{E_TRANSACT, S_EVENT_RELEASED, S_NOTFOUND, S_OK, call, refused};
use super::instances::{GLANCE, Instance, instance_of};
use super::sessions::{Obj, Session, Trans};
use crate::objects::object;
use crate::pointers::null;
use crate::results::{Answer, Failure};

pub(super) const BEFORE: c_int = 0;
pub(super) const AFTER: c_int = 1;
/// In a release, stands for every event.
const ALL: u32 = 0;
const NESTED_MAX: u32 = 16;

type Function = extern "C" fn(Trans, *mut Obj, c_int, *mut c_void) -> c_int;

#[derive(Clone, Copy)]
struct Handler {
    event: u32,
    function: Function,
    context: usize,
    when: c_int,
}

#[derive(Default)]
pub(super) struct Events {
    have_handlers: AtomicBool,
    handlers: Mutex<Vec<Handler>>,
    /// Read while handlers run, so that their removal can wait for them.
    running: RwLock<()>,
    /// How often each event was released.
    releases: Mutex<HashMap<u32, u64>>,
}

/// A connection misses neither a commit nor a release between two of its waits.
pub(super) struct Waits {
    /// Once a release is noticed, with the number of commits to report before it.
    feeds: HashMap<u32, (Feed, Option<usize>)>,
    /// The releases that it knows of.
    releases: HashMap<u32, u64>,
}

struct Feed {
    changes: Subscription,
    /// The opening of the instance whose database it follows.
    opening: u64,
}

impl Waits {
    pub(super) fn new(events: &Events) -> Waits {
        Waits { feeds: HashMap::new(), releases: events.releases.lock().clone() }
    }
}

impl Events {
    #[inline]
    pub(super) fn have_handlers(&self) -> bool {
        self.have_handlers.load(Relaxed)
    }
}

/// `MCO_EVENT_name`, as the generator computes it. A position would change with the schema.
fn id_of(name: &str) -> u32 {
    name.bytes()
        .fold(0x811c_9dc5_u32, |hash, byte| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193))
        >> 2
        | 1 << 30
}

/// Runs the handlers for a change. They may use the session, so the caller must not hold it.
pub(super) fn announce(object: Obj, change: EventKind, when: c_int) -> Answer {
    let (instance, class, t) = object.with(|session, tx| {
        session.writing(tx)?.drafts.record(tx, object.handle())?;
        if session.handlers == NESTED_MAX {
            return Err(refused(E_TRANSACT, "event handlers are nested too deeply"));
        }
        session.handlers += 1;
        Ok((Arc::clone(&session.instance), object.class(tx), session.trans()))
    })?;
    let _running = instance.events.running.read();
    let handlers = instance.events.handlers.lock().clone();
    let result = class.events.iter().try_for_each(|event| {
        let kind = match (event.kind, change) {
            (EventKind::New, EventKind::New) => 0,
            (EventKind::Field(_), _) if event.kind == change => 1,
            (EventKind::Delete, EventKind::Delete) => 2,
            (EventKind::Update, EventKind::Field(_)) => 3,
            _ => return Ok(()),
        };
        for handler in
            handlers.iter().filter(|it| (it.event, it.when) == (id_of(&event.name), when))
        {
            let code = (handler.function)(t, &mut { object }, kind, handler.context as *mut c_void);
            if code != S_OK {
                let text = format!("the handler of `{}` returned {code}. Roll back", event.name);
                return Err(Failure::new(if code > 0 { code } else { E_TRANSACT }, text));
            }
        }
        Ok(())
    });
    t.session(|session| {
        session.handlers -= 1;
        result.inspect_err(|why| session.spoil(why)).map(|()| S_OK)
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_register(
    t: Trans,
    event: u32,
    function: Option<Function>,
    context: *mut c_void,
    when: c_int,
) -> c_int {
    call(|| {
        let (function, context) = (function.ok_or_else(|| null("handler"))?, context as usize);
        if !matches!(when, BEFORE | AFTER) {
            return Err(Failure::value("`when` must be MCO_BEFORE_UPDATE or MCO_AFTER_UPDATE"));
        }
        t.with(|session, tx| {
            session.writing(tx)?;
            let events = &session.instance.events;
            let mut all = events.handlers.lock();
            // A transaction that runs again after a conflict registers again.
            if !all.iter().any(|it| {
                (it.event, it.context, it.when) == (event, context, when)
                    && ptr::fn_addr_eq(it.function, function)
            }) {
                all.push(Handler { event, function, context, when });
            }
            events.have_handlers.store(true, Relaxed);
            Ok(S_OK)
        })
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_unregister(
    t: Trans,
    event: u32,
    function: Option<Function>,
) -> c_int {
    call(|| {
        let function = function.ok_or_else(|| null("handler"))?;
        t.with(|session, tx| {
            session.writing(tx)?;
            let events = &session.instance.events;
            // A waiting writer would keep out the handlers that a running handler causes.
            let _idle = (session.handlers == 0).then(|| {
                loop {
                    match events.running.try_write() {
                        Some(idle) => break idle,
                        None => std::thread::park_timeout(std::time::Duration::from_micros(100)),
                    }
                }
            });
            let mut all = events.handlers.lock();
            let before = all.len();
            all.retain(|it| it.event != event || !ptr::fn_addr_eq(it.function, function));
            events.have_handlers.store(!all.is_empty(), Relaxed);
            Ok(if all.len() < before { S_OK } else { S_NOTFOUND })
        })
    })
}

fn subscribe(instance: &Instance, id: u32) -> Answer<Feed> {
    let opening = instance.opening.load(Acquire);
    let database = instance.database()?;
    for class in database.dictionary().classes() {
        let Some(event) = class.events.iter().find(|it| id_of(&it.name) == id) else { continue };
        let all = Interest::class(&class.name);
        let changes = database.subscribe(match event.kind {
            EventKind::New => all.inserts(),
            EventKind::Update => all.updates(),
            EventKind::Delete => all.deletes(),
            EventKind::Field(field) => all.updates_of(&[&class.fields[field.0 as usize].name]),
        })?;
        return Ok(Feed { changes, opening });
    }
    Err(Failure::value(format_args!("there is no event {id}"))
        .advise("Pass one of the generated MCO_EVENT_ constants"))
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_async_event_wait(db: *mut Session, event: u32) -> c_int {
    call(|| {
        // SAFETY: the rules.
        let (instance, db) = unsafe { (instance_of(db)?, object(db)?) };
        let counts =
            |all: &HashMap<u32, u64>| [ALL, event].map(|id| (id, all.get(&id).map_or(0, |it| *it)));
        let (feed, known) = db.with(|session| {
            session.expect_idle()?;
            Ok((session.waits.feeds.remove(&event), counts(&session.waits.releases)))
        })?;
        let (mut feed, mut owed) = match feed {
            Some((feed, owed)) if owed.is_some() || !feed.changes.is_ended() => (feed, owed),
            _ => (subscribe(&instance, event)?, None),
        };
        let mut noticed = None;
        let mut commits = 0;
        let (result, known) = loop {
            // Read first, so that a release does not overtake the commit before it.
            let releases = counts(&instance.events.releases.lock());
            if let Some(left) = owed {
                owed = left.checked_sub(1);
                break if left == 0 { (S_EVENT_RELEASED, releases) } else { (S_OK, known) };
            }
            // Commits may never pause, so a release waits only for those that are under way.
            noticed = noticed.or_else(|| (releases != known).then(Instant::now));
            match feed
                .changes
                .next_timeout(noticed.map_or(GLANCE, |at| GLANCE.saturating_sub(at.elapsed())))
            {
                Some(Ok(change)) => commits += usize::from(change.is_last()),
                Some(Err(_)) => {
                    feed = subscribe(&instance, event)?;
                    commits += 1;
                }
                None if noticed.is_some() || feed.changes.is_ended() => owed = Some(commits),
                // The node has detached or attached, and the new database may have had the event.
                None if feed.opening != instance.opening.load(Acquire) => {
                    feed = subscribe(&instance, event)?;
                    commits += 1;
                }
                None => {}
            }
            if commits > 0 && noticed.is_none() {
                break (S_OK, known);
            }
        };
        db.with(|session| {
            session.waits.releases.extend(known);
            session.waits.feeds.insert(event, (feed, owed));
            Ok(result)
        })
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn quorate_mco_async_event_release(db: *mut Session, event: u32) -> c_int {
    let release = |session: &mut Session| {
        *session.instance.events.releases.lock().entry(event).or_default() += 1;
        *session.waits.releases.entry(event).or_default() += 1;
        Ok(S_OK)
    };
    // SAFETY: the rules.
    call(|| unsafe { object(db) }?.with(release))
}
