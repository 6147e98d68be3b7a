//! The entries of a queue: children named `entry-PRIORITY-SEQUENCE`, and their order.

use std::collections::VecDeque;
use std::sync::Arc;

use quorate::forks::locks::Mutex;

use super::place::{Place, if_exists, sequence_number};
use super::wait::Deadline;
use crate::{CreateMode, Error, Op, Stat};

/// The priority of an entry that was put without one. Lower numbers come first.
pub const DEFAULT_PRIORITY: u16 = 100;

/// The highest number of a priority. Its entries come last.
pub const PRIORITY_MAX: u16 = 999;

/// Appends all values or none.
pub(super) fn put(place: &Place, values: &[&[u8]], priority: u16) -> Result<(), Error> {
    if priority > PRIORITY_MAX {
        return Err(place.unusable(format!("the priority {priority} is above {PRIORITY_MAX}")));
    }
    let (path, deadline) = (place.child(&format!("entry-{priority:03}-")), place.soon());
    let mode = CreateMode::PERSISTENT.sequential();
    let ops = Vec::from_iter(values.iter().map(|it| Op::create(&path, Some(it), &place.acl, mode)));
    place.keep(deadline)?;
    loop {
        match if_exists(place.write_once(deadline, |session| session.multi(&ops)))? {
            Some(Some(_)) => return Ok(()),
            // Names have no random part, and a consumer may have taken the entry already.
            Some(None) => return Err(place.in_doubt()),
            None => place.ensure(deadline)?,
        }
    }
}

pub(super) fn count(place: &Place) -> Result<usize, Error> {
    let deadline = place.soon();
    place.sync(deadline)?;
    Ok(place.children(deadline)?.iter().filter_map(|name| rank(name)).count())
}

/// The sorted names of the entries. They are listed again only after an entry was added, so that
/// emptying a queue takes linear time and a more urgent entry still comes first.
#[derive(Clone, Debug, Default)]
pub(super) struct Listing(Arc<Mutex<Listed>>);

#[derive(Debug, Default)]
struct Listed {
    additions: Option<(i64, i32)>,
    names: VecDeque<String>,
}

impl Listing {
    /// The first entry that `is_free` accepts. It may be gone already.
    pub(super) fn first(
        &self,
        place: &Place,
        deadline: Deadline,
        is_free: impl Fn(&str) -> bool,
    ) -> Result<Option<String>, Error> {
        let Some(stat) = place.retry(deadline, |it| it.exists(&place.path))? else {
            return Ok(None);
        };
        let mut listed = self.0.lock();
        if listed.additions != Some(additions(&stat)) {
            drop(listed);
            let read = place.retry(deadline, |it| if_exists(it.children(&place.path)))?;
            let Some((names, stat)) = read else { return Ok(None) };
            listed = self.0.lock();
            *listed = Listed { additions: Some(additions(&stat)), names: in_order(names) };
        }
        Ok(listed.names.iter().find(|name| is_free(name)).cloned())
    }

    /// Notes that an entry is gone.
    pub(super) fn forget(&self, name: &str) {
        let names = &mut self.0.lock().names;
        if let Some(index) = names.iter().position(|listed| listed == name) {
            names.remove(index);
        }
    }
}

/// Changes with each new child, but not with a deletion, which raises `cversion` and lowers
/// `num_children`.
fn additions(stat: &Stat) -> (i64, i32) {
    (stat.czxid, stat.cversion.wrapping_add(stat.num_children))
}

fn rank(name: &str) -> Option<(u16, i32)> {
    let (priority, digits) = name.strip_prefix("entry-")?.split_once('-')?;
    Some((priority.parse().ok()?, sequence_number(digits)?))
}

fn in_order(names: Vec<String>) -> VecDeque<String> {
    let mut ranked = Vec::from_iter(names.into_iter().filter_map(|it| Some((rank(&it)?, it))));
    let any = ranked.first().map_or(0, |((_, number), _)| *number);
    ranked.sort_by_key(|((priority, number), _)| (*priority, number.wrapping_sub(any)));
    ranked.into_iter().map(|(_, name)| name).collect()
}
