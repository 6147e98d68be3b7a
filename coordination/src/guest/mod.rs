//! The tree on a guest, which keeps no ledger of its own and never leads.
//!
//! ```text
//!   sessions --signs of life--> relay --question--> host --> the ledger of the visited node
//!   sessions <--doubt, promises-- '<-----answer------'
//! ```
//!
//! To the ledger a guest's session is a client that can move. Writes do not come this way: they are
//! calls, as on a node. Each question also claims the guest's sessions, which the node ends when
//! the guest has ended: see [`departures`].
//!
//! Invariants:
//! * A sign of life is in doubt until a ledger that has received it says that it is confirmed.
//! * An answer arrives only with the node's data, so a guest that is behind is in doubt too.
//! * A session is claimed before the program can use it, and again before it counts as resumed.
//! * Nothing is sent while no sign is in doubt, no claim changes, and no write needs the rules.

mod account;
pub(crate) mod departures;
pub(crate) mod host;
mod messages;

use std::collections::{BTreeMap, VecDeque};
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use quorate::forks::locks::Mutex;
use quorate::{CallError, CallHandle, CallResult, Database};

use self::account::{Account, Sent};
use self::messages::{Answer, Claim, Question, SERVICE};
use crate::heartbeat::thread_waker;
use crate::liveness::Sign;
use crate::tree::Rules;

/// How long a question waits for its answer.
pub(crate) const LIMIT: Duration = Duration::from_secs(3);

/// The pause between questions while answers are late. Signs of life must go on then, since the
/// guest may be receiving a large image.
const LATE_PAUSE: Duration = Duration::from_millis(250);

/// The node's rules say whether its memory is full, so a write asks for them again after this time.
const RULES_AGE_MAX: Duration = Duration::from_secs(1);

/// The most claims in a question, which take a quarter of its room. Each session has a thread.
const CLAIMS_MAX: usize = 1 << 14;

/// Carries a guest's heartbeats and claims to its node.
#[derive(Default)]
pub(crate) struct Relay {
    pub(crate) account: Mutex<Account>,
    /// The owner number of each session. All relays of a database share this, since the node keeps
    /// only the database's newest claims.
    claims: Arc<Mutex<BTreeMap<i64, i64>>>,
    /// The node's last answer, and when it came.
    told: Mutex<Option<(Answer, Instant)>>,
    thread: OnceLock<Thread>,
}

impl Relay {
    /// `twin` is another relay of the same database.
    pub(crate) fn beside(twin: Option<&Relay>) -> Self {
        let claims = twin.map(|twin| Arc::clone(&twin.claims)).unwrap_or_default();
        Self { claims, ..Self::default() }
    }

    /// The node learns of this with the next question.
    pub(crate) fn claim(&self, session: i64, owner: i64) {
        self.claims.lock().insert(session, owner);
    }

    /// Undoes [`Relay::claim`].
    pub(crate) fn disclaim(&self, session: i64) {
        self.claims.lock().remove(&session);
    }

    /// Sends the claims now, without waiting.
    pub(crate) fn send_claims(&self, database: &Database, limit: Duration) -> CallHandle {
        self.ask(database, Question::default(), limit)
    }

    /// Sends the claims now, and waits for the node's rules.
    pub(crate) fn meet_node(&self, database: &Database, limit: Duration) -> Result<(), CallError> {
        self.read(self.send_claims(database, limit).wait()).map(drop)
    }

    fn ask(&self, database: &Database, mut question: Question, limit: Duration) -> CallHandle {
        // Held until the question is queued, so that older claims never follow newer ones.
        let claims = self.claims.lock();
        let claim = |(&session, &owner)| Claim { session, owner };
        question.claims = claims.iter().take(CLAIMS_MAX).map(claim).collect();
        database.ask_service(SERVICE, &question.encode(), limit)
    }

    pub(crate) fn hear(&self, signs: impl IntoIterator<Item = (i64, Sign)>) {
        let mut account = self.account.lock();
        let was_idle = account.doubt_since().is_none();
        for (session, _) in signs.into_iter().filter(|(_, sign)| *sign != Sign::Left) {
            account.hear(session, Instant::now());
        }
        if was_idle
            && account.doubt_since().is_some()
            && let Some(thread) = self.thread.get()
        {
            thread.unpark();
        }
    }

    /// A node does not count a sign's wait for its next heartbeat either: the leader allows for it.
    pub(crate) fn unconfirmed_for(&self) -> Duration {
        let waited = self.account.lock().doubt_since().map(|since| since.elapsed());
        waited.unwrap_or_default().saturating_sub(self.heartbeat().unwrap_or_default())
    }

    pub(crate) fn rules(&self) -> Option<Rules> {
        self.told.lock().map(|(answer, _)| answer.rules)
    }

    pub(crate) fn heartbeat(&self) -> Option<Duration> {
        self.told.lock().map(|(answer, _)| Duration::from_millis(answer.heartbeat_ms))
    }

    /// Asks the node for its rules and waits for them, unless they are recent.
    pub(crate) fn learn_rules(
        &self,
        database: &Database,
        limit: Duration,
    ) -> Result<(), CallError> {
        if self.told.lock().is_some_and(|(_, at)| at.elapsed() < RULES_AGE_MAX) {
            return Ok(());
        }
        self.meet_node(database, limit)
    }

    fn read(&self, result: Result<CallResult, CallError>) -> Result<Answer, CallError> {
        let reason = || "the guest's node does not accept session heartbeats".to_owned();
        let answer = Answer::decode(&result?.bytes);
        let answer = answer.map_err(|_| CallError::NoQuorum { reason: reason() })?;
        *self.told.lock() = Some((answer, Instant::now()));
        Ok(answer)
    }

    /// The work of a guest's heartbeat thread.
    pub(crate) fn run(&self, database: &Database, is_stopped: impl Fn() -> bool) {
        self.thread.get_or_init(thread::current);
        let (waker, mut asked_at) = (thread_waker(), Instant::now());
        let mut under_way = VecDeque::<(Sent, CallHandle)>::new();
        while !is_stopped() {
            while let Some((sent, handle)) = under_way.front_mut()
                && let Poll::Ready(result) = Pin::new(handle).poll(&mut Context::from_waker(&waker))
            {
                let answer = self.read(result).ok();
                self.account.lock().settle(*sent, answer.map(|answer| answer.receipt));
                under_way.pop_front();
            }
            let heartbeat = self.heartbeat().filter(|_| under_way.is_empty());
            let pause = heartbeat.map_or(LATE_PAUSE, |heartbeat| heartbeat / 2);
            if self.account.lock().doubt_since().is_none() {
                thread::park();
            } else if let Some(left) = pause.checked_sub(asked_at.elapsed()) {
                thread::park_timeout(left);
            } else {
                asked_at = Instant::now();
                let (sent, question) = self.account.lock().next_question(asked_at);
                under_way.push_back((sent, self.ask(database, question, LIMIT)));
            }
        }
    }
}
