//! Compiling a statement again once its plan no longer fits the data.

use crate::tables::statistics::follow;
use crate::{Error, Session};

impl Session {
    /// Compiles the current statement again if it was planned for other data than the open
    /// transaction has. A search by a unique key assumes nothing, and pays nothing here.
    #[inline]
    pub(crate) fn follow_data(&mut self, sql: &str) -> Result<(), Error> {
        if !self.cache.current().assumptions.is_empty() && self.has_outdated_plan() {
            self.plan_again(sql)?;
        }
        if !self.cache.current().wide_keys.is_empty()
            && self.drop_unsafe_indexes().inspect_err(|_| self.leave())?
        {
            self.plan_again(sql)?;
        }
        Ok(())
    }

    fn plan_again(&mut self, sql: &str) -> Result<(), Error> {
        self.context.interrupt.begin_long_work()?;
        let decimals = self.cache.current().decimals.clone();
        let prepared = self.compile_and_plan(sql, &decimals, true).inspect_err(|_| self.leave())?;
        let current = self.cache.current_mut();
        (current.action, current.assumptions) = (prepared.action, prepared.assumptions);
        current.wide_keys = prepared.wide_keys;
        current.kept.direct = prepared.kept.direct;
        Ok(())
    }

    fn has_outdated_plan(&self) -> bool {
        // If the snapshot has ended, the statement says so when it uses a table.
        self.context.with_idle(|transaction| transaction.resume());
        let Some(open) = &*self.context.open.borrow() else { return false };
        self.cache.current().assumptions.iter().any(|(table, assumed)| {
            follow(table, open.transaction());
            table.statistics.rows.get() != *assumed
        })
    }
}
