//! Standard output for results, with a pager for more than a screenful.

use std::env;
use std::io::{self, BufWriter, Stdout, Write};
use std::process::{Child, Command, Stdio};

const BUFFER_BYTES: usize = 16 << 10;

/// The output of one statement. Dropping it waits until the user has left the pager.
pub(super) enum Screen {
    Direct(BufWriter<Stdout>),
    /// Output is held back until it is known to need more than `room` lines.
    Holding {
        held: Vec<u8>,
        room: usize,
    },
    Paged {
        pager: Child,
        held: Vec<u8>,
    },
}

impl Screen {
    /// With the height of the terminal, long output goes to the pager.
    pub(super) fn new(height: Option<usize>) -> Screen {
        match height {
            Some(height) => Screen::Holding { held: Vec::new(), room: height.saturating_sub(1) },
            None => Screen::Direct(BufWriter::with_capacity(BUFFER_BYTES, io::stdout())),
        }
    }
}

impl Write for Screen {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Screen::Direct(out) => return out.write(bytes),
            Screen::Holding { held, room } => {
                held.extend(bytes);
                *room = room.saturating_sub(bytes.iter().filter(|byte| **byte == b'\n').count());
                if *room == 0 || held.len() > 4 * BUFFER_BYTES {
                    let held = std::mem::take(held);
                    *self = match pager() {
                        Some(pager) => Screen::Paged { pager, held: Vec::new() },
                        None => Screen::new(None),
                    };
                    self.write_all(&held)?;
                    self.flush()?;
                }
            }
            Screen::Paged { held, .. } => {
                held.extend(bytes);
                if held.len() > BUFFER_BYTES {
                    self.flush()?;
                }
            }
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        match self {
            Screen::Direct(out) => out.flush(),
            Screen::Holding { held, .. } => io::stdout().write_all(&std::mem::take(held)),
            Screen::Paged { pager, held } => {
                pager.stdin.as_mut().map_or(Ok(()), |to| to.write_all(&std::mem::take(held)))
            }
        }
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        let _ = self.flush();
        if let Screen::Paged { pager, .. } = self {
            let _ = pager.wait(); // closes its input first
        }
    }
}

/// The user's pager, else `less`. None if it is set to nothing or cannot be started.
fn pager() -> Option<Child> {
    let chosen = env::var("QUORATE_PAGER").or_else(|_| env::var("PAGER"));
    let words = super::script::words(chosen.as_deref().unwrap_or("less")).ok()?;
    let mut command = Command::new(words.first()?);
    // Quit after a short text, pass colours, and leave the text on the screen.
    let flags = env::var("LESS").map_or_else(|_| "FRX".to_owned(), |own| own + " -R");
    command.args(&words[1..]).env("LESS", flags).stdin(Stdio::piped()).spawn().ok()
}
