//! Passing the records of a cursor to a closure, leaf by leaf.
//!
//! The result must never differ from that of calling `next` again and again. Leaves are walked only
//! while the transaction has written nothing; from the closure's first write on, each step is an
//! ordinary one.

use std::convert::Infallible;
use std::ops::ControlFlow;

use quorate_schema::Value;

use super::{At, Cursor};
use crate::transaction::Record;
use crate::{Error, Handle};

impl<'t> Cursor<'t> {
    /// Passes the records that [`Cursor::next`] would return to `see`, until `see` breaks or the
    /// range ends. This is the quickest way through many records.
    ///
    /// After a break the cursor is at the last record passed. `see` may write to the transaction:
    /// see [`Cursor`].
    ///
    /// ```
    #[doc = include_str!("../../example.txt")]
    /// use std::ops::ControlFlow;
    /// use quorate::{Access, Isolation, schema::FieldId};
    ///
    /// let tx = con.begin(Access::ReadOnly, Isolation::Snapshot)?;
    /// let mut sum = 0;
    /// let last = tx.cursor("Airport", "by_elevation")?.each(|handle, record| {
    ///     sum += record.view().signed(FieldId(1)).unwrap_or(0);
    ///     if sum < 500 { ControlFlow::Continue(()) } else { ControlFlow::Break(handle) }
    /// });
    /// assert!(last.is_break() && sum == 600);
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    #[inline]
    pub fn each<B>(
        &mut self,
        see: impl FnMut(Handle, Record<'t>) -> ControlFlow<B>,
    ) -> ControlFlow<B> {
        let first = self.step_forward();
        self.each_with(first, see)
    }

    /// [`Cursor::each`], beginning with the record that [`Cursor::seek`] finds. Errors as there.
    #[inline]
    pub fn each_from<B>(
        &mut self,
        values: &[Value],
        see: impl FnMut(Handle, Record<'t>) -> ControlFlow<B>,
    ) -> Result<ControlFlow<B>, Error> {
        let first = self.seek(values)?;
        Ok(self.each_with(first, see))
    }

    /// Passes `see` the record that the cursor has just reached, then the following records.
    #[inline]
    fn each_with<B>(
        &mut self,
        mut found: Option<(Handle, Record<'t>)>,
        mut see: impl FnMut(Handle, Record<'t>) -> ControlFlow<B>,
    ) -> ControlFlow<B> {
        let (transaction, class) = (self.transaction, self.class);
        while let Some((handle, record)) = found {
            see(handle, record)?;
            if let At::Snapshot(entries) = &mut self.at
                && transaction.is_untouched()
            {
                let walked = entries.each(self.high.as_deref(), |id, stored| {
                    let (handle, record) = transaction.in_snapshot(class, id, stored);
                    see(handle, record).map_break(Some)?;
                    match transaction.is_untouched() {
                        true => ControlFlow::Continue(()),
                        false => ControlFlow::Break(None),
                    }
                });
                match walked {
                    ControlFlow::Break(Some(value)) => return ControlFlow::Break(value),
                    ControlFlow::Break(None) => {}
                    ControlFlow::Continue(()) => self.at = At::End,
                }
            }
            found = self.step_forward();
        }
        ControlFlow::Continue(())
    }

    /// [`Iterator::fold`] over the records ahead.
    #[inline]
    pub(super) fn fold<A>(
        &mut self,
        start: A,
        mut step: impl FnMut(A, (Handle, Record<'t>)) -> A,
    ) -> A {
        let mut sum = Some(start);
        let ControlFlow::Continue(()) = self.each::<Infallible>(|handle, record| {
            sum = sum.take().map(|sum| step(sum, (handle, record)));
            ControlFlow::Continue(())
        });
        sum.expect("each step puts a value back")
    }
}
