//! The objects behind C's opaque pointers.
//!
//! A `*mut Con` really points at a [`Shell`], which owns the `Con`. Shells are never freed, and a
//! closed one rests long before it serves again. So a closed object, one of another kind and one of
//! the parent process are errors, and an inline getter may always look at a shell's stamp.

use std::collections::VecDeque;
use std::mem::ManuallyDrop;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release};
use std::sync::atomic::{AtomicPtr, AtomicU64};
use std::sync::{Arc, Mutex, MutexGuard};
use std::{ptr, thread};

use quorate::forks;

use crate::border::{border, prepare};
use crate::pointers::{Out, given};
use crate::results::{Answer, Failure, QUORATE_FORKED, QUORATE_INTERNAL, QUORATE_OK};

/// This many later objects are closed before a shell serves again.
const RESTING: usize = 1024;

/// The bit of a tag that is set during a call.
const BUSY: u64 = 1 << 31;
const CLOSED: u64 = 0;

static SPARE: Mutex<VecDeque<&'static Shell>> = Mutex::new(VecDeque::new());

pub(crate) trait Object: Sized {
    /// Its type in C. The four letters after `quorate_` differ from those of all other objects.
    const NAME: &'static str;

    /// It holds no thread and no descriptor, so a forked child may use its copy.
    const SURVIVES_FORK: bool = false;

    /// A call has panicked while it used the object.
    fn after_panic(&mut self, _: &Failure) {}
}

/// On cache lines of its own, because each call writes it.
#[derive(Default)]
#[repr(C, align(128))]
pub(crate) struct Shell {
    /// First, for `quorate_in_place`. It only grows, also from one object to the next.
    stamp: AtomicU64,
    /// The object's kind in the high half, and its process's depth of forks in the low half.
    tag: AtomicU64,
    /// From `Arc::into_raw`. Only [`shared`] makes clones.
    object: AtomicPtr<()>,
}

impl Shell {
    #[inline(always)]
    pub(crate) fn stamp(&self) -> u64 {
        self.stamp.load(Relaxed)
    }

    /// Makes all earlier stamps old, and returns the new one.
    #[inline(always)]
    pub(crate) fn advance(&self) -> u64 {
        let next = self.stamp() + 1;
        self.stamp.store(next, Relaxed);
        next
    }

    #[inline(always)]
    pub(crate) fn pointer<T>(&self) -> *mut T {
        ptr::from_ref(self).cast_mut().cast()
    }
}

#[inline(always)]
fn tag_of<T: Object>() -> u64 {
    let kind = const {
        let name = T::NAME.as_bytes();
        let (mut kind, mut at) = (0, 8);
        while at < name.len() && at < 12 {
            (kind, at) = (kind << 8 | name[at] as u64, at + 1);
        }
        kind << 32
    };
    if T::SURVIVES_FORK { kind } else { kind | u64::from(forks::depth()) }
}

#[cold]
fn refusal<T: Object>(found: u64) -> Failure {
    let name = T::NAME;
    match found ^ tag_of::<T>() {
        BUSY => Failure::misuse(format_args!("another call is using this {name}")),
        difference if difference >> 32 == 0 => {
            let advice = "nothing was changed. Open or attach the database in this process";
            Failure::new(
                QUORATE_FORKED,
                format!("this {name} belongs to the parent process; {advice}"),
            )
        }
        _ => Failure::misuse(format_args!("this {name} is closed or invalid")),
    }
}

/// `None` in a child that was forked while another thread held the lock.
fn spare() -> Option<MutexGuard<'static, VecDeque<&'static Shell>>> {
    (0..1000).find_map(|_| SPARE.try_lock().inspect_err(|_| thread::yield_now()).ok())
}

/// Gives a new object to C.
pub(crate) fn create<T: Object>(make: impl FnOnce(&'static Shell) -> T) -> *mut T {
    prepare();
    let rested = spare().filter(|all| all.len() > RESTING).and_then(|mut all| all.pop_front());
    let shell = rested.unwrap_or_else(|| Box::leak(Box::default()));
    shell.object.store(Arc::into_raw(Arc::new(make(shell))).cast_mut().cast(), Relaxed);
    shell.tag.store(tag_of::<T>(), Release);
    shell.pointer()
}

/// An opaque pointer that came from C.
pub(crate) struct Given<T>(&'static Shell, std::marker::PhantomData<fn() -> T>);

/// # Safety
///
/// The crate's rules. Each kind of object is reached either by `with` or by `shared`.
#[inline(always)]
pub(crate) unsafe fn object<T: Object>(pointer: *const T) -> Answer<Given<T>> {
    // SAFETY: it came from `create`, and shells live for ever.
    Ok(Given(unsafe { given(pointer.cast(), T::NAME) }?, std::marker::PhantomData))
}

/// Only a panic drops it.
struct Call<'a, T: Object> {
    shell: &'a Shell,
    tag: u64,
    object: &'a mut T,
}

impl<T: Object> Drop for Call<'_, T> {
    #[inline(always)]
    fn drop(&mut self) {
        self.object.after_panic(&Failure::new(QUORATE_INTERNAL, "a bug in Quorate"));
        self.shell.tag.store(self.tag, Release);
    }
}

impl<T: Object> Given<T> {
    /// Uses an object that is for one thread at a time. A callback that comes back to it is
    /// refused. A second thread mostly is, but an atomic exchange would cost too much.
    #[inline(always)]
    pub(crate) fn with<R>(&self, body: impl FnOnce(&mut T) -> Answer<R>) -> Answer<R> {
        let (shell, tag) = (self.0, self.0.tag.load(Acquire));
        if tag != tag_of::<T>() {
            return Err(refusal::<T>(tag));
        }
        shell.tag.store(tag | BUSY, Relaxed);
        // SAFETY: the tag says that it is a `T`, and that no other call is using it.
        let object = unsafe { &mut *shell.object.load(Relaxed).cast::<T>() };
        let call = Call { shell, tag, object };
        let answer = body(call.object);
        let _returned = ManuallyDrop::new(call);
        shell.tag.store(tag, Release);
        answer
    }

    /// Closes an object of [`Given::with`].
    pub(crate) fn close(&self) -> Answer<T> {
        self.lock().map_err(refusal::<T>)?;
        Ok(Arc::into_inner(self.empty()).expect("only shared objects have clones"))
    }

    fn lock(&self) -> Result<u64, u64> {
        self.0.tag.compare_exchange(tag_of::<T>(), tag_of::<T>() | BUSY, Acquire, Relaxed)
    }

    /// The caller has locked the shell.
    fn empty(&self) -> Arc<T> {
        // SAFETY: it is a `T` from `create`, and the shell forgets it.
        let object = unsafe { Arc::from_raw(self.0.object.swap(ptr::null_mut(), Relaxed).cast()) };
        self.0.advance();
        self.0.tag.store(CLOSED, Release);
        if let Some(mut all) = spare() {
            all.push_back(self.0);
        }
        object
    }
}

impl<T: Object + Send + Sync> Given<T> {
    /// An object that is for all threads. It outlives a `close_shared` of another thread.
    pub(crate) fn shared(&self) -> Answer<Arc<T>> {
        let tag = self.wait_for_lock()?;
        let object = self.0.object.load(Relaxed).cast::<T>();
        // SAFETY: it is a `T` from `create`, whose count the locked shell still has.
        let clone = unsafe {
            Arc::increment_strong_count(object);
            Arc::from_raw(object)
        };
        self.0.tag.store(tag, Release);
        Ok(clone)
    }

    pub(crate) fn close_shared(&self) -> Answer<Arc<T>> {
        self.wait_for_lock().map(|_| self.empty())
    }

    fn wait_for_lock(&self) -> Answer<u64> {
        loop {
            match self.lock() {
                // A yield would not let a holder with a lower real-time priority run.
                Err(tag) if tag == tag_of::<T>() | BUSY => {
                    thread::sleep(std::time::Duration::from_micros(1));
                }
                ended => return ended.map_err(refusal::<T>),
            }
        }
    }
}

/// The body of a function that gives a new object, or a null pointer after an error.
pub(crate) unsafe fn making<T>(
    place: *mut *mut T,
    make: impl FnOnce() -> Answer<*mut T>,
) -> std::ffi::c_int {
    border(|| {
        // SAFETY: the rules.
        let place = unsafe { Out::new(place, "output argument") }?;
        place.set(ptr::null_mut());
        place.set(make()?);
        Ok(QUORATE_OK)
    })
}
