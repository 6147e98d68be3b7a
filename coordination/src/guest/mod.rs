//! The tree on a guest, which keeps no ledger of its own and never leads.
//!
//! ```text
//!   sessions --signs of life--> relay --question--> host --> the ledger of the visited node
//!   sessions <--doubt, promises-- '<-----answer------'
//! ```
//!
//! To the ledger a guest's session is a client that can move. Writes do not come this way: they are
//! calls, as on a node.
//!
//! Invariants:
//! * A sign of life is in doubt until a ledger that has received it says that it is confirmed.
//! * An answer arrives only with the node's data, so a guest that is behind is in doubt too.
//! * Nothing is sent while no sign is in doubt and no write needs the node's rules.

mod account;
pub(crate) mod host;
mod messages;

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::OnceLock;
use std::task::{Context, Poll};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use quorate::forks::locks::Mutex;
use quorate::{CallError, CallHandle, CallResult, Database};

use self::account::{Account, Sent};
use self::messages::{Answer, Question, SERVICE};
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

/// See the module.
#[derive(Default)]
pub(crate) struct Relay {
    pub(crate) account: Mutex<Account>,
    /// The node's last answer, and when it came.
    told: Mutex<Option<(Answer, Instant)>>,
    thread: OnceLock<Thread>,
}

impl Relay {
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
        let asked = database.ask_service(SERVICE, &Question::default().encode(), limit);
        self.read(asked.wait()).map(drop)
    }

    fn read(&self, result: Result<CallResult, CallError>) -> Result<Answer, CallError> {
        let reason = || "the guest's node takes no signs of life".to_owned();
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
                under_way
                    .push_back((sent, database.ask_service(SERVICE, &question.encode(), LIMIT)));
            }
        }
    }
}
