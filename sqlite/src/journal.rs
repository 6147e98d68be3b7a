//! SQLite's rollback journal, in memory. SQLite needs it for `ROLLBACK` and savepoints, but never
//! after a crash, since no page is stored before its commit.

use crate::Error;

#[derive(Default)]
pub(crate) struct Journal(pub(crate) Vec<u8>);

impl Journal {
    /// Fills `into`, with zeros beyond the end. Returns false if it reached beyond the end.
    pub(crate) fn read(&self, offset: usize, into: &mut [u8]) -> bool {
        let rest = self.0.get(offset..).unwrap_or_default();
        let length = rest.len().min(into.len());
        into[..length].copy_from_slice(&rest[..length]);
        into[length..].fill(0);
        length == into.len()
    }

    pub(crate) fn write(&mut self, offset: usize, bytes: &[u8]) -> Result<(), Error> {
        let end = offset + bytes.len();
        if let Some(more) = end.checked_sub(self.0.len()) {
            let full = |_| {
                Error::Full("out of memory for the journal. Write less in one transaction".into())
            };
            self.0.try_reserve(more).map_err(full)?;
            self.0.resize(end, 0);
        }
        self.0[offset..end].copy_from_slice(bytes);
        Ok(())
    }

    pub(crate) fn truncate(&mut self, bytes: usize) {
        self.0.truncate(bytes);
        self.0.shrink_to_fit();
    }
}
