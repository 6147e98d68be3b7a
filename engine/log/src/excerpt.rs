//! Reading a part of a log in another thread, so that a slow read holds up no write.

use std::collections::BTreeMap;

use crate::batch::entry_at;
use crate::disk::File;
use crate::log::{read_batch, unseal};
use crate::recovery::Span;
use crate::{LogError, Sealer};

/// Some batches of a log that were not read yet: see [`Log::excerpt`](crate::Log::excerpt).
#[derive(Debug)]
pub struct Excerpt {
    pub(crate) key: u64,
    pub(crate) sealer: Option<Sealer>,
    pub(crate) files: BTreeMap<u32, Box<dyn File>>,
    pub(crate) spans: Vec<Span>,
}

impl Excerpt {
    /// Reads the batches, and gives `take` the log index, term and bytes of each of their entries.
    ///
    /// # Errors
    ///
    /// The disk fails, a batch is damaged, or the log has released it and reused its room since.
    pub fn read(mut self, mut take: impl FnMut(u64, u64, &[u8])) -> Result<(), LogError> {
        for span in &self.spans {
            let (header, mut body) = read_batch(&*self.files[&span.place.file], self.key, span)?;
            match &mut self.sealer {
                Some(sealer) => unseal(sealer, self.key, (&header, span), &mut body)?,
                None if header.is_sealed => return Err(LogError::KeyNeeded),
                None => {}
            }
            let mut at = 0;
            for index in span.first..span.end() {
                let (term, bytes) = entry_at(&body, at).ok_or_else(|| span.damaged())?;
                at = bytes.end;
                take(index, term, &body[bytes]);
            }
        }
        Ok(())
    }
}
