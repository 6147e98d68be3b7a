//! What the holder of a file's lock leaves to the next one.

use std::time::Duration;

use quorate::Index;

/// After a process without the leader's lock has written, the others leave no ticket standing for
/// so long. That process would have to wait out its silence.
pub(crate) const MIXED: Duration = Duration::from_secs(300);

/// The default stands for no baton.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Baton {
    /// The writer in the ticket that stands ready, under which no commit is pending.
    pub(crate) writer: Option<u64>,
    /// All commits under that ticket are visible at this log index.
    pub(crate) index: Index,
    /// The end of [`MIXED`], in milliseconds since the Unix epoch. Only speed depends on it.
    pub(crate) mixed_until_ms: u64,
}

impl Baton {
    pub(crate) fn encode(&self) -> Vec<u8> {
        [self.writer.unwrap_or(0), self.index.0, self.mixed_until_ms].map(u64::to_le_bytes).concat()
    }

    pub(crate) fn decode(bytes: &[u8]) -> Baton {
        let [writer, index, mixed_until_ms, ..] = *bytes.as_chunks::<8>().0 else {
            return Baton::default();
        };
        Baton {
            writer: Some(u64::from_le_bytes(writer)).filter(|writer| *writer != 0),
            index: Index(u64::from_le_bytes(index)),
            mixed_until_ms: u64::from_le_bytes(mixed_until_ms),
        }
    }
}
