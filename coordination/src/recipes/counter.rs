//! A counter: a number in one znode, changed by a write that names the version it has read.

use super::place::{Place, if_exists};
use super::wait::Deadline;
use crate::{Error, ErrorCode, Session};

/// A shared integer, stored as decimal text.
///
/// # When the session expires
///
/// The value stays. Create the counter again on a new session.
#[derive(Clone, Debug)]
pub struct Counter {
    place: Place,
    default: i64,
    is_curator: bool,
}

settings!(Counter: acl);

impl Counter {
    /// The counter at `path`. The first change creates the path.
    pub fn new(session: &Session, path: &str) -> Self {
        Self { place: Place::new(session, path), default: 0, is_curator: false }
    }

    /// Sets the value of a counter that was never changed. The default is 0.
    #[must_use]
    pub fn default_value(self, default: i64) -> Self {
        Self { default, ..self }
    }

    /// Stores four big-endian bytes, as Curator's `SharedCount` does. The range is that of `i32`.
    #[must_use]
    pub fn support_curator(self) -> Self {
        Self { is_curator: true, ..self }
    }

    /// The value, with every change that any session has completed.
    pub fn value(&self) -> Result<i64, Error> {
        let deadline = self.place.soon();
        self.place.sync(deadline)?;
        Ok(self.read(deadline)?.map_or(self.default, |(value, _)| value))
    }

    /// Adds `amount`, which may be negative, and returns the new value. It never adds twice.
    ///
    /// # Errors
    ///
    /// [`Error::InDoubt`] if the answer was lost and the znode cannot tell whether the amount was
    /// added. [`Error::Recipe`] if the data is not an integer, or the sum is out of range.
    pub fn add(&self, amount: i64) -> Result<i64, Error> {
        let place = &self.place;
        loop {
            // Each lost race is the progress of another session, so it does not use up the limit.
            let deadline = place.soon();
            let Some((old, version)) = self.read(deadline)? else {
                place.ensure(deadline)?;
                continue;
            };
            let (new, data) = self.sum(old, amount)?;
            match place.write_once(deadline, |it| it.set(&place.path, Some(&data), version)) {
                Ok(Some(_)) => return Ok(new),
                Ok(None) if self.has_missed(new, version) => {}
                Ok(None) => return Err(place.in_doubt()),
                Err(error) => match error.code() {
                    Some(ErrorCode::BadVersion | ErrorCode::NoNode) => {}
                    _ => return Err(error),
                },
            }
        }
    }

    /// Whether a write in doubt was certainly not done. The expected value at the next version
    /// proves nothing, since another session may have added the same amount.
    fn has_missed(&self, written: i64, version: i32) -> bool {
        let deadline = self.place.soon();
        let Ok(Some((value, now))) = self.place.sync(deadline).and_then(|()| self.read(deadline))
        else {
            return false;
        };
        now == version || (now == version.wrapping_add(1) && value != written)
    }

    /// The value and its version.
    fn read(&self, deadline: Deadline) -> Result<Option<(i64, i32)>, Error> {
        let place = &self.place;
        let Some((data, stat)) = place.retry(deadline, |it| if_exists(it.get(&place.path)))? else {
            return Ok(None);
        };
        let value = match data.as_deref().unwrap_or_default() {
            [] => Some(self.default),
            data if self.is_curator => data.try_into().ok().map(|it| i32::from_be_bytes(it).into()),
            data => str::from_utf8(data).ok().and_then(|text| text.trim().parse().ok()),
        };
        let reason =
            "the data is not an integer in the counter's format. Use another path or format";
        Ok(Some((value.ok_or_else(|| place.unusable(reason))?, stat.version)))
    }

    fn sum(&self, old: i64, amount: i64) -> Result<(i64, Vec<u8>), Error> {
        let encoded = old.checked_add(amount).and_then(|new| match self.is_curator {
            true => Some((new, i32::try_from(new).ok()?.to_be_bytes().to_vec())),
            false => Some((new, new.to_string().into_bytes())),
        });
        let reason = || format!("the sum of {old} and {amount} is out of the counter's range");
        encoded.ok_or_else(|| self.place.unusable(reason()))
    }
}
