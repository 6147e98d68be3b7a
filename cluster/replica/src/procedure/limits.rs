//! The size limit of one call, and the limit on all calls that no thread waits for.
//!
//! A raised size limit travels as a suffix of the procedure's name, so requests have one form in
//! all releases. A leader that does not know the suffix gets the bare name. If the arguments are
//! too long for that leader it gets a name that no procedure has instead: the call then fails
//! through the log, exactly once, and the caller's node turns the failure into `TooLarge`.

use std::collections::BTreeMap;
use std::sync::Arc;

use quorate_forks::locks::Mutex;

use super::{
    ARGUMENTS, CALL_BYTES_CEILING, CALL_BYTES_MAX, CallError, CallOptions, CallRequest, QueueId,
};

/// The longest name of a procedure, bytes.
const NAME_BYTES_MAX: usize = 255;

/// Between a name and its call's limit.
const LIMIT: &str = "\0max_bytes=";

/// Before the length of arguments that were not sent.
const UNSENT: &str = "\0unsent_bytes=";

/// The most calls under way by `call_async`: half the refusals that a leader remembers of a node.
const CALLS_MAX: usize = 8_192;

/// Each queue may use this fraction of a budget even if a stuck queue has used up all of it.
const RESERVE: usize = 16;

/// No application's call has this name, as [`CallRequest::new`] would add a limit to it.
const CLOCK_RESET: &str = "\0reset the clock";

impl CallRequest {
    /// The call by which an operator lets the log's time go back. It runs no procedure.
    #[doc(hidden)]
    pub fn clock_reset() -> Self {
        Self { low_water: 1, run_limit_ms: 1_000, name: CLOCK_RESET.to_owned(), args: Vec::new() }
    }

    #[doc(hidden)]
    pub fn is_clock_reset(&self) -> bool {
        self.name == CLOCK_RESET
    }

    /// A request whose low water is still to be set. Sizes are checked before anything is copied.
    #[doc(hidden)]
    pub fn new(name: &str, args: &[u8], options: CallOptions) -> Result<Self, CallError> {
        let limit = options.max_bytes.unwrap_or(CALL_BYTES_MAX).min(CALL_BYTES_CEILING);
        at_most(ARGUMENTS, name.len(), NAME_BYTES_MAX)?;
        at_most(ARGUMENTS, args.len(), limit)?;
        let is_bare = limit == CALL_BYTES_MAX && !name.contains('\0');
        let name = if is_bare { name.to_owned() } else { format!("{name}{LIMIT}{limit}") };
        Ok(Self { low_water: 1, run_limit_ms: options.run_limit_ms(), name, args: args.to_vec() })
    }

    /// The procedure's name, and the most bytes of arguments and answer.
    #[doc(hidden)]
    pub fn name_and_limit(&self) -> (&str, usize) {
        let split = self.name.rfind('\0').and_then(|at| {
            let (name, suffix) = self.name.split_at(at);
            let digits = suffix.strip_prefix(LIMIT).filter(|digits| digits.len() <= 10)?;
            Some((name, digits.parse::<usize>().ok()?.min(CALL_BYTES_CEILING)))
        });
        split.unwrap_or((&self.name, CALL_BYTES_MAX))
    }

    /// Refuses a request that is too large to travel.
    #[doc(hidden)]
    pub fn check(&self) -> Result<(), CallError> {
        let (name, limit) = self.name_and_limit();
        at_most(ARGUMENTS, name.len(), NAME_BYTES_MAX)?;
        at_most(ARGUMENTS, self.args.len(), limit)
    }

    /// The request for a leader that knows no limit but [`CALL_BYTES_MAX`].
    pub(crate) fn for_first_release(&self) -> Self {
        let (name, args) = match self.args.len() {
            ..=CALL_BYTES_MAX => (self.name_and_limit().0.to_owned(), self.args.clone()),
            bytes => (format!("{UNSENT}{bytes}"), Vec::new()),
        };
        Self { name, args, ..*self }
    }
}

impl CallError {
    /// Translates an error from the log into the error that the caller gets.
    pub(crate) fn for_caller(self) -> Self {
        let Self::UnknownProcedure { name } = &self else { return self };
        let bytes = name.strip_prefix(UNSENT).and_then(|bytes| bytes.parse().ok());
        bytes.and_then(|bytes| at_most(ARGUMENTS, bytes, CALL_BYTES_MAX).err()).unwrap_or(self)
    }
}

/// Fails with [`CallError::TooLarge`] if this part of a call is over the limit.
pub fn at_most(what: &'static str, bytes: usize, limit: usize) -> Result<(), CallError> {
    if bytes <= limit {
        return Ok(());
    }
    Err(CallError::TooLarge { what, bytes: bytes as u64, limit_bytes: limit as u64 })
}

/// Counts the calls under way by `call_async`, which cannot wait for room.
#[derive(Debug)]
pub struct Budget {
    limit_bytes: usize,
    /// Calls, and the bytes of their arguments.
    used: Mutex<BTreeMap<QueueId, (usize, usize)>>,
}

/// One call's part of a [`Budget`], until it is dropped.
#[derive(Debug)]
pub struct Permit {
    budget: Arc<Budget>,
    queue: QueueId,
    bytes: usize,
}

impl Budget {
    /// Room for calls whose arguments have this many bytes together.
    pub fn new(limit_bytes: usize) -> Arc<Self> {
        Arc::new(Self { limit_bytes, used: Mutex::default() })
    }

    /// The only call of a queue always fits.
    pub fn take(self: &Arc<Self>, queue: QueueId, bytes: usize) -> Result<Permit, CallError> {
        let fits = |(calls, used): (usize, usize), fraction: usize| {
            calls < CALLS_MAX / fraction && used + bytes <= self.limit_bytes / fraction
        };
        let mut used = self.used.lock();
        let all = used.values().fold((0, 0), |all, one| (all.0 + one.0, all.1 + one.1));
        let own = used.entry(queue).or_default();
        if own.0 > 0 && !fits(all, 1) && !fits(*own, RESERVE) {
            return Err(CallError::Busy { calls: all.0 as u64, bytes: all.1 as u64 });
        }
        *own = (own.0 + 1, own.1 + bytes);
        Ok(Permit { budget: Arc::clone(self), queue, bytes })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut used = self.budget.used.lock();
        used.entry(self.queue).and_modify(|own| *own = (own.0 - 1, own.1 - self.bytes));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::procedure::CallError::{Busy, UnknownProcedure};

    #[test]
    fn an_older_leader_gets_only_requests_within_its_limits() {
        let raised = CallOptions::default().max_bytes(usize::MAX);
        let plain = CallRequest::new("p", b"a", CallOptions::default()).unwrap();
        assert_eq!(plain.name, "p");
        let small = CallRequest::new("p", b"a", raised).unwrap();
        assert_eq!(small.name_and_limit(), ("p", CALL_BYTES_CEILING));
        assert_eq!(small.for_first_release(), plain);
        let args = vec![0; CALL_BYTES_MAX + 1];
        let sent = CallRequest::new("p", &args, raised).unwrap().for_first_release();
        assert!(sent.args.is_empty());
        let refused = CallRequest::new("p", &args, CallOptions::default()).unwrap_err();
        assert_eq!(UnknownProcedure { name: sent.name }.for_caller(), refused);
    }

    #[test]
    fn a_name_cannot_raise_the_limit() {
        let name = format!("p{LIMIT}9999999");
        let request = CallRequest::new(&name, b"", CallOptions::default()).unwrap();
        assert_eq!(request.name_and_limit(), (&*name, CALL_BYTES_MAX));
        let padded = format!("p{LIMIT}{}", "0".repeat(300));
        assert!(CallRequest { name: padded, ..request }.check().is_err());
    }

    #[test]
    fn a_budget_bounds_calls_and_bytes_but_admits_a_lone_call() {
        let budget = Budget::new(10);
        let lone = budget.take(QueueId(0), 11).unwrap();
        assert_eq!(budget.take(QueueId(0), 0).unwrap_err(), Busy { calls: 1, bytes: 11 });
        drop(lone);
        let many: Vec<Permit> = std::iter::from_fn(|| budget.take(QueueId(0), 0).ok()).collect();
        assert_eq!(many.len(), CALLS_MAX);
        let other: Vec<Permit> = std::iter::from_fn(|| budget.take(QueueId(1), 0).ok()).collect();
        assert_eq!(other.len(), CALLS_MAX / RESERVE);
    }
}
