//! The calls to MPI: all unsafe code of the crate, and no more than those calls need.
//!
//! rsmpi's own wrappers borrow a buffer for as long as a transfer takes, and ignore a call's return
//! code. Here a [`Transfer`] owns its buffer, and every failure is an error.
//!
//! Three facts make this sound. MPI is initialised with `MPI_THREAD_MULTIPLE` before anything here
//! is called ([`Job::enter`]), so any thread may make a call. Once the program finalises MPI,
//! nothing is called any more, even if nodes are still open ([`forget`]). And a buffer stays in
//! place until its transfer is complete, or forever.

#![allow(unsafe_code)]

use std::ffi::{c_char, c_int, c_void};
use std::mem::MaybeUninit;
use std::ptr;

use mpi::ffi;

use super::exchange;
use crate::error::MpiError;

/// The job that this process belongs to, and the communicator that only this library uses.
#[derive(Debug)]
pub(super) struct Job {
    pub(super) rank: u32,
    pub(super) size: u32,
    communicator: ffi::MPI_Comm,
}

// SAFETY: with MPI_THREAD_MULTIPLE handles may be used from any thread.
unsafe impl Send for Job {}

impl Job {
    /// Queries this process's rank, and creates the communicator. Every process of the job must do
    /// so once, and waits for all the others. MPI has a non-blocking variant, but while it is in
    /// progress OpenMPI confuses it with the program's own collective calls.
    pub(super) fn enter() -> Result<Self, MpiError> {
        let (mut provided, mut rank, mut size) = (0, 0, 0);
        // SAFETY: MPI is initialised and not finalised before more is asked of it; the pointers are
        // to variables of the types wanted.
        unsafe {
            if !is_set(ffi::MPI_Initialized) {
                return Err(MpiError::NotInitialized);
            }
            if is_set(ffi::MPI_Finalized) {
                return Err(MpiError::Finalized);
            }
            check("MPI_Query_thread", ffi::MPI_Query_thread(&mut provided))?;
            if provided < ffi::RSMPI_THREAD_MULTIPLE {
                return Err(MpiError::Threads);
            }
            let world = ffi::RSMPI_COMM_WORLD;
            check("MPI_Comm_rank", ffi::MPI_Comm_rank(world, &mut rank))?;
            check("MPI_Comm_size", ffi::MPI_Comm_size(world, &mut size))?;
            // MPI_Finalize first deletes the attributes of this communicator, which calls `forget`.
            let (mut key, nothing) = (0, ptr::null_mut());
            let made = ffi::MPI_Comm_create_keyval(Some(keep), Some(forget), &mut key, nothing);
            check("MPI_Comm_create_keyval", made)?;
            let attached = ffi::MPI_Comm_set_attr(ffi::RSMPI_COMM_SELF, key, nothing);
            check("MPI_Comm_set_attr", attached)?;
            let mut communicator = ffi::RSMPI_COMM_NULL;
            check("MPI_Comm_dup", ffi::MPI_Comm_dup(world, &mut communicator))?;
            // By default an error would end the whole job.
            let set = ffi::MPI_Comm_set_errhandler(communicator, ffi::RSMPI_ERRORS_RETURN);
            check("MPI_Comm_set_errhandler", set)?;
            Ok(Self { rank: rank as u32, size: size as u32, communicator })
        }
    }

    /// Begins to send.
    pub(super) fn send(&self, to: u32, tag: i32, bytes: Vec<u8>) -> Result<Transfer, MpiError> {
        let (mut transfer, count) = Transfer::new(bytes);
        // SAFETY: the buffer has `count` bytes and lives until the transfer is complete.
        let code = unsafe {
            ffi::MPI_Isend(
                transfer.bytes.cast(),
                count,
                ffi::RSMPI_UINT8_T,
                to as c_int,
                tag,
                self.communicator,
                &mut transfer.request,
            )
        };
        check("MPI_Isend", code).map(|()| transfer)
    }

    /// Begins to receive the next message, if one has come: returns the sender's rank, the tag and
    /// the transfer.
    pub(super) fn receive(&self) -> Result<Option<(u32, i32, Transfer)>, MpiError> {
        let (mut is_there, mut count) = (0, 0);
        let mut status = MaybeUninit::<ffi::MPI_Status>::uninit();
        // SAFETY: the status is read only if a message is there, for then MPI has written it; the
        // buffer has as many bytes as the message, and lives until the transfer is complete.
        unsafe {
            let (any, tag, own) = (ffi::RSMPI_ANY_SOURCE, ffi::RSMPI_ANY_TAG, self.communicator);
            let mut message = ffi::RSMPI_MESSAGE_NULL;
            let there = &mut is_there;
            let probed = ffi::MPI_Improbe(any, tag, own, there, &mut message, status.as_mut_ptr());
            check("MPI_Improbe", probed)?;
            if is_there == 0 {
                return Ok(None);
            }
            let status = status.assume_init();
            let counted = ffi::MPI_Get_count(&status, ffi::RSMPI_UINT8_T, &mut count);
            check("MPI_Get_count", counted)?;
            let (mut transfer, count) = Transfer::new(vec![0; count as usize]);
            let received = ffi::MPI_Imrecv(
                transfer.bytes.cast(),
                count,
                ffi::RSMPI_UINT8_T,
                &mut message,
                &mut transfer.request,
            );
            check("MPI_Imrecv", received)?;
            Ok(Some((status.MPI_SOURCE as u32, status.MPI_TAG, transfer)))
        }
    }
}

/// A message on its way, and its bytes.
///
/// Invariant: while `request` is not null, MPI may read and write the bytes, and no other code
/// does.
#[derive(Debug)]
pub(super) struct Transfer {
    bytes: *mut u8,
    length: usize,
    request: ffi::MPI_Request,
}

// SAFETY: it owns its bytes, and with MPI_THREAD_MULTIPLE any thread may ask for a request.
unsafe impl Send for Transfer {}

impl Transfer {
    fn new(bytes: Vec<u8>) -> (Self, c_int) {
        let count = c_int::try_from(bytes.len()).expect("messages are far shorter than 2 GiB");
        let length = bytes.len();
        let bytes = Box::into_raw(bytes.into_boxed_slice()).cast();
        // SAFETY: a constant of the library.
        let request = unsafe { ffi::RSMPI_REQUEST_NULL };
        (Self { bytes, length, request }, count)
    }

    /// Whether the transfer is complete. The test also lets MPI make progress on it.
    pub(super) fn is_complete(&mut self) -> Result<bool, MpiError> {
        // SAFETY: the request is this one's own; a null one is complete.
        unsafe { test(&mut self.request) }
    }

    /// Borrows the bytes of a complete transfer.
    pub(super) fn bytes(&self) -> &[u8] {
        // SAFETY: nothing writes to a buffer whose transfer is complete.
        unsafe {
            assert!(self.request == ffi::RSMPI_REQUEST_NULL, "asked for once it is complete");
            std::slice::from_raw_parts(self.bytes, self.length)
        }
    }

    /// Takes the bytes of a complete transfer.
    pub(super) fn into_bytes(mut self) -> Vec<u8> {
        self.take().expect("asked for once it is complete").into_vec()
    }

    /// Takes the bytes, unless MPI still uses them.
    fn take(&mut self) -> Option<Box<[u8]>> {
        // SAFETY: the bytes came from a box of that length, which is made again once at most.
        unsafe {
            if self.bytes.is_null() || self.request != ffi::RSMPI_REQUEST_NULL {
                return None;
            }
            let bytes = std::mem::replace(&mut self.bytes, ptr::null_mut());
            Some(Box::from_raw(ptr::slice_from_raw_parts_mut(bytes, self.length)))
        }
    }
}

impl Drop for Transfer {
    /// Leaks the bytes of an incomplete transfer, because a send cannot be taken back.
    fn drop(&mut self) {
        drop(self.take());
    }
}

/// MPI asks whether a copy of the communicator has the attachment too: no.
unsafe extern "C" fn keep(
    _communicator: ffi::MPI_Comm,
    _key: c_int,
    _nothing: *mut c_void,
    _value: *mut c_void,
    _copy: *mut c_void,
    is_copied: *mut c_int,
) -> c_int {
    // SAFETY: MPI gives a place for the answer.
    unsafe { *is_copied = 0 };
    ffi::MPI_SUCCESS as c_int
}

/// Called when the program finalises MPI.
unsafe extern "C" fn forget(
    _communicator: ffi::MPI_Comm,
    _key: c_int,
    _value: *mut c_void,
    _nothing: *mut c_void,
) -> c_int {
    exchange::end();
    ffi::MPI_SUCCESS as c_int
}

/// # Safety
///
/// `ask` writes a number and needs nothing else.
unsafe fn is_set(ask: unsafe extern "C" fn(*mut c_int) -> c_int) -> bool {
    let mut flag = 0;
    // SAFETY: as the caller says. Neither question can fail.
    unsafe { ask(&mut flag) };
    flag != 0
}

/// # Safety
///
/// The request is null, or no other thread uses it.
unsafe fn test(request: &mut ffi::MPI_Request) -> Result<bool, MpiError> {
    let mut flag = 0;
    // SAFETY: as the caller says; the status may be left out.
    let code = unsafe { ffi::MPI_Test(request, &mut flag, ffi::RSMPI_STATUS_IGNORE) };
    check("MPI_Test", code)?;
    Ok(flag != 0)
}

fn check(call: &'static str, code: c_int) -> Result<(), MpiError> {
    if code == ffi::MPI_SUCCESS as c_int {
        return Ok(());
    }
    let mut text = [0_u8; ffi::MPI_MAX_ERROR_STRING as usize + 1];
    let mut length = 0;
    let start: *mut c_void = text.as_mut_ptr().cast();
    // SAFETY: the text has room for the longest one.
    let told = unsafe { ffi::MPI_Error_string(code, start.cast::<c_char>(), &mut length) };
    let length = if told == ffi::MPI_SUCCESS as c_int { length as usize } else { 0 };
    let why = String::from_utf8_lossy(&text[..length.min(text.len())]).into_owned();
    Err(MpiError::Call { call, why })
}
