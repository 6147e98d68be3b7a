//! Lets callbacks run side by side under no lock, until their removal.

use std::cell::RefCell;
use std::ffi::c_void;
use std::sync::{Arc, Condvar, Mutex};

use crate::border::lock;

thread_local! {
    /// The gates of the callbacks that this thread is in.
    static ENTERED: RefCell<Vec<Gate>> = const { RefCell::new(Vec::new()) };
}

/// The program's pointer for its callback.
#[derive(Clone, Copy)]
pub(crate) struct Context(usize);

impl Context {
    pub(crate) fn new(pointer: *mut c_void) -> Context {
        Context(pointer.expose_provenance())
    }

    pub(crate) fn pointer(self) -> *mut c_void {
        std::ptr::with_exposed_provenance_mut(self.0)
    }
}

#[derive(Clone, Default)]
pub(crate) struct Gate(Arc<(Mutex<State>, Condvar)>);

#[derive(Default)]
struct State {
    is_shut: bool,
    running: usize,
    /// The running callbacks that are shutting some gate.
    shutting: usize,
}

pub(crate) fn is_in_callback() -> bool {
    ENTERED.try_with(|all| !all.borrow().is_empty()).unwrap_or(false)
}

impl Gate {
    /// Runs `callback`, which calls C and so does not unwind, unless the gate is shut.
    pub(crate) fn pass<R>(&self, callback: impl FnOnce() -> R) -> Option<R> {
        self.change(|state| (!state.is_shut).then(|| state.running += 1))?;
        // The list is gone in a handler of `atexit`.
        let _ = ENTERED.try_with(|all| all.borrow_mut().push(self.clone()));
        let result = callback();
        let _ = ENTERED.try_with(|all| all.borrow_mut().pop());
        self.change(|state| state.running -= 1);
        Some(result)
    }

    /// Waits for the callbacks that run. A callback does not wait for itself, nor for another that
    /// is in here, because that may be waiting for it.
    pub(crate) fn shut(&self) {
        let own = ENTERED.try_with(|all| all.borrow().clone()).unwrap_or_default();
        self.change(|state| state.is_shut = true);
        own.iter().for_each(|gate| gate.change(|state| state.shutting += 1));
        let is_used = |it: &mut State| it.running > if own.is_empty() { 0 } else { it.shutting };
        drop(self.0.1.wait_while(lock(&self.0.0), is_used));
        own.iter().for_each(|gate| gate.change(|state| state.shutting -= 1));
    }

    fn change<R>(&self, change: impl FnOnce(&mut State) -> R) -> R {
        let mut state = lock(&self.0.0);
        let result = change(&mut state);
        if state.is_shut {
            self.0.1.notify_all();
        }
        result
    }
}
