//! The program's functions for reading and writing a stream.
//!
//! Long work runs in a thread of ours, but these functions may rely on the thread that called us:
//! on its thread-local data, its locks or its signals. So that thread runs them on request.

use std::ffi::c_void;
use std::io::{self, Read, Write};
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread;

use quorate::forks::Thread;

use crate::border::{no_thread, panicked, prepare};
use crate::results::Answer;

/// The most bytes of one call of the program's function.
const CALL_BYTES_MAX: usize = 1 << 20;

/// A function that keeps returning 1 counts items, not bytes. It would write each buffer again
/// and again, a byte shorter each time.
const SINGLE_BYTES_MAX: u32 = 4;

/// `mco_stream_write`.
pub(super) type WriteFunction = unsafe extern "C" fn(*mut c_void, *const c_void, usize) -> isize;
/// `mco_stream_read`.
pub(super) type ReadFunction = unsafe extern "C" fn(*mut c_void, *mut c_void, usize) -> isize;

/// The stream, as our thread sees it. It either reads or writes, as the program's function does.
pub(super) struct Stream {
    buffers: Sender<Vec<u8>>,
    /// Each buffer comes back with the function's result.
    results: Receiver<(Vec<u8>, isize)>,
    /// How many writes in a row have taken one byte of many.
    single_bytes: u32,
}

/// Runs `work` in a thread of ours, and meanwhile `function` here, for each read or write.
pub(super) fn with_stream<T: Send>(
    mut function: impl FnMut(&mut [u8]) -> isize,
    work: impl FnOnce(Stream) -> Answer<T> + Send,
) -> Answer<T> {
    prepare();
    let (buffers, requests) = mpsc::channel::<Vec<u8>>();
    let (answers, results) = mpsc::channel();
    let work = move || work(Stream { buffers, results, single_bytes: 0 });
    thread::scope(|scope| {
        let thread =
            Thread::named("quorate-helper").spawn_scoped(scope, work).map_err(no_thread)?;
        let mut failure = None;
        for mut buffer in requests {
            // A buffered writer tries again when it is dropped. The program must not see that.
            let result = failure.unwrap_or_else(|| function(&mut buffer));
            failure = count_of(result, buffer.len()).is_none_or(|it| it == 0).then_some(result);
            let _ = answers.send((buffer, result)); // only a panic takes the receiver away
        }
        thread.join().unwrap_or_else(|panic| Err(panicked(&*panic)))
    })
}

/// None if the function has failed, or claims more bytes than it was asked for.
fn count_of(result: isize, asked: usize) -> Option<usize> {
    usize::try_from(result).ok().filter(|count| *count <= asked)
}

impl Stream {
    /// Returns the part of the buffer that the function has read or written.
    fn call(&self, buffer: Vec<u8>) -> io::Result<Vec<u8>> {
        self.buffers.send(buffer).map_err(io::Error::other)?;
        let (mut buffer, result) = self.results.recv().map_err(io::Error::other)?;
        let asked = buffer.len();
        let failed = || io::Error::other(format!("it returned {result} for {asked} bytes"));
        buffer.truncate(count_of(result, asked).ok_or_else(failed)?);
        Ok(buffer)
    }
}

impl Read for Stream {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        if to.is_empty() {
            return Ok(0);
        }
        let read = self.call(vec![0; to.len().min(CALL_BYTES_MAX)])?;
        to[..read.len()].copy_from_slice(&read);
        Ok(read.len())
    }
}

impl Write for Stream {
    fn write(&mut self, from: &[u8]) -> io::Result<usize> {
        if from.is_empty() {
            return Ok(0);
        }
        let written = self.call(from[..from.len().min(CALL_BYTES_MAX)].to_vec())?.len();
        self.single_bytes = if written == 1 && from.len() > 1 { self.single_bytes + 1 } else { 0 };
        match written {
            0 => Err(io::Error::other("it wrote 0 bytes")),
            _ if self.single_bytes >= SINGLE_BYTES_MAX => Err(io::Error::other(
                "it keeps returning 1, but must return the number of bytes, as fwrite(from, 1, \
                 size, file) does",
            )),
            written => Ok(written),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
