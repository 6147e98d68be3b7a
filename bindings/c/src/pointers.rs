//! The caller's memory. Each function is safe under the crate's rules, and its result is valid
//! until the call from C returns. `what` names the argument in an error.

use std::ffi::{CStr, OsStr, c_char};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::ptr::NonNull;

use crate::results::{Answer, Failure, QUORATE_TOO_LARGE};

/// More than any record, call or statement takes. It catches a negative number cast to `size_t`.
const BYTES_MAX: usize = i32::MAX as usize;

#[cold]
pub(crate) fn null(what: &str) -> Failure {
    Failure::misuse(format_args!("`{what}` is a null pointer"))
}

#[inline(always)]
pub(crate) unsafe fn given<'a, T>(pointer: *const T, what: &str) -> Answer<&'a T> {
    // SAFETY: the rules.
    unsafe { pointer.as_ref() }.ok_or_else(|| null(what))
}

/// An empty array may be null.
#[inline(always)]
pub(crate) unsafe fn array<'a, T>(start: *const T, count: usize, what: &str) -> Answer<&'a [T]> {
    if count == 0 {
        return Ok(&[]);
    }
    check_array(start, count, what)?;
    // SAFETY: the rules.
    Ok(unsafe { std::slice::from_raw_parts(start, count) })
}

#[inline(always)]
fn check_array<T>(start: *const T, count: usize, what: &str) -> Answer<()> {
    if count > BYTES_MAX / size_of::<T>() {
        return Err(too_large(what, count));
    }
    if start.is_null() && count > 0 { Err(null(what)) } else { Ok(()) }
}

#[cold]
fn too_large(what: &str, count: usize) -> Failure {
    let text = format!("`{what}` has the size {count}, which is over 2 GiB; nothing was changed");
    Failure::new(QUORATE_TOO_LARGE, text)
}

/// Text that ends with a zero.
#[inline]
pub(crate) unsafe fn string<'a>(start: *const c_char, what: &str) -> Answer<&'a str> {
    if start.is_null() {
        return Err(null(what));
    }
    // SAFETY: the rules.
    utf8(unsafe { CStr::from_ptr(start) }.to_bytes(), what)
}

/// A path, which need not be UTF-8.
pub(crate) unsafe fn file_name<'a>(start: *const c_char, what: &str) -> Answer<&'a Path> {
    if start.is_null() {
        return Err(null(what));
    }
    // SAFETY: the rules.
    Ok(OsStr::from_bytes(unsafe { CStr::from_ptr(start) }.to_bytes()).as_ref())
}

#[inline]
pub(crate) fn utf8<'a>(bytes: &'a [u8], what: &str) -> Answer<&'a str> {
    // For short text, such as a field's name, this is several times as fast as the full check.
    if bytes.is_ascii() {
        // SAFETY: ASCII is UTF-8.
        return Ok(unsafe { std::str::from_utf8_unchecked(bytes) });
    }
    std::str::from_utf8(bytes).map_err(|error| {
        Failure::value(format_args!("`{what}` is not UTF-8 at byte {}", error.valid_up_to()))
    })
}

#[inline(always)]
pub(crate) fn expect_flags(flags: u32, known: u32) -> Answer<()> {
    match flags & !known {
        0 => Ok(()),
        other => {
            Err(Failure::misuse(format_args!("this function does not accept the flag {other:#x}")))
        }
    }
}

/// A place for a result. It may be uninitialised, and may overlap the call's input.
pub(crate) struct Out<T>(Option<NonNull<T>>);

impl<T: Copy> Out<T> {
    #[inline(always)]
    pub(crate) unsafe fn new(pointer: *mut T, what: &str) -> Answer<Self> {
        let out = Out(NonNull::new(pointer));
        out.expect(what).map(|()| out)
    }

    #[inline(always)]
    pub(crate) fn expect(&self, what: &str) -> Answer<()> {
        self.0.map(drop).ok_or_else(|| null(what))
    }

    /// Null means that the caller does not want the result.
    #[inline(always)]
    pub(crate) unsafe fn optional(pointer: *mut T) -> Self {
        Out(NonNull::new(pointer))
    }

    pub(crate) unsafe fn array(
        start: *mut T,
        count: usize,
        what: &str,
    ) -> Answer<impl Iterator<Item = Self>> {
        check_array(start, count, what)?;
        Ok((0..count).map(move |at| Out(NonNull::new(start.wrapping_add(at)))))
    }

    #[inline(always)]
    pub(crate) fn set(&self, value: T) {
        if let Some(place) = self.0 {
            // SAFETY: the promise of its maker.
            unsafe { place.write(value) };
        }
    }
}
