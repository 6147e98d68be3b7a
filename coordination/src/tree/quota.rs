//! Quotas, which clients declare as ordinary znodes.
//!
//! The limits of `/a` are the data of `/zookeeper/quota/a/zookeeper_limits`. The tree keeps the
//! usage in its sibling `zookeeper_stats`, without a new version or an event, as ZooKeeper does.

use tracing::warn;

use super::records::Node;
use super::writer::TreeWriter;
use crate::error::{Error, ErrorCode};
use crate::path::QUOTA_PATH;

const LIMITS: &str = "/zookeeper_limits";
pub(super) const USAGE: &str = "/zookeeper_stats";

/// The subtree that a znode named `leaf` under `/zookeeper/quota` speaks of.
fn subject<'p>(path: &'p str, leaf: &str) -> Option<&'p str> {
    path.strip_prefix(QUOTA_PATH)?.strip_suffix(leaf).filter(|top| top.starts_with('/'))
}

pub(super) fn declares_quota(path: &str) -> bool {
    subject(path, LIMITS).is_some()
}

/// A figure of a text like `count=5,bytes=-1=;byteHardLimit=100`. A negative one is no limit.
fn figure(node: &Node<'_>, name: &str) -> Option<i64> {
    let text = std::str::from_utf8(node.data()?).ok()?;
    let value = text.split([',', ';']).find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
    value?.trim_end_matches('=').parse().ok().filter(|figure| *figure >= 0)
}

fn usage_after(usage: &Node<'_>, name: &str, change: i64) -> i64 {
    figure(usage, name).unwrap_or(0).saturating_add(change)
}

impl<'t> TreeWriter<'t> {
    /// The limits and the usage of the innermost quota around `path`.
    fn quota(&self, path: &str) -> Result<Option<(Node<'t>, Node<'t>)>, Error> {
        if self.head.totals.quotas == 0 || path.starts_with(QUOTA_PATH) {
            return Ok(None);
        }
        let (mut place, mut innermost) = (QUOTA_PATH.to_owned(), None);
        for name in path.split('/').skip(1) {
            place.extend(["/", name]);
            if self.find(&place)?.is_none() {
                break;
            }
            if let Some(limits) = self.find(&format!("{place}{LIMITS}"))? {
                innermost = Some(limits).zip(self.find(&format!("{place}{USAGE}"))?);
            }
        }
        Ok(innermost)
    }

    /// Refuses growth into the last part of the memory.
    pub(super) fn expect_memory(&self, path: &str) -> Result<(), Error> {
        if self.rules.is_full { Err(ErrorCode::QuotaExceeded.at(path)) } else { Ok(()) }
    }

    /// Refuses growth beyond a hard limit.
    pub(super) fn expect_room(&self, path: &str, znodes: i64, bytes: i64) -> Result<(), Error> {
        let Some((limits, usage)) = self.quota(path)? else { return Ok(()) };
        let measures = [("count", "countHardLimit", znodes), ("bytes", "byteHardLimit", bytes)];
        for (name, hard_name, change) in measures {
            let hard = figure(&limits, hard_name);
            let Some(limit) = hard.or_else(|| figure(&limits, name)) else { continue };
            if change == 0 || usage_after(&usage, name, change) <= limit {
                continue;
            }
            if hard.is_some() && self.rules.enforces_quotas {
                return Err(ErrorCode::QuotaExceeded.at(path));
            }
            if usage_after(&usage, name, 0) <= limit {
                warn!(quota = ?limits.path(), limit, "a subtree has exceeded its quota of {name}");
            }
        }
        Ok(())
    }

    pub(super) fn charge_quota(
        &mut self,
        path: &str,
        znodes: i64,
        bytes: i64,
    ) -> Result<(), Error> {
        let Some((_, usage)) = self.quota(path)? else { return Ok(()) };
        let count = usage_after(&usage, "count", znodes);
        self.store_usage(&usage, count, usage_after(&usage, "bytes", bytes))
    }

    /// If `path` is a `zookeeper_stats`, fills it with the present usage of its subtree.
    pub(crate) fn count_new_quota(&mut self, path: &str) -> Result<(), Error> {
        let Some(top) = subject(path, USAGE) else { return Ok(()) };
        let (mut count, mut bytes) = (0, 0);
        if let Some(top) = self.find(top)? {
            self.each_node::<Error>(&top, &mut |node| {
                count += 1;
                bytes += i64::from(node.own.data_length);
                Ok(())
            })?;
        }
        self.effort += 4 * count as usize;
        self.find(path)?.map_or(Ok(()), |usage| self.store_usage(&usage, count, bytes))
    }

    fn store_usage(&mut self, usage: &Node<'_>, count: i64, bytes: i64) -> Result<(), Error> {
        let text = format!("count={count},bytes={bytes}");
        self.head.totals.data_bytes += text.len() as i64 - i64::from(usage.own.data_length);
        self.update(usage, &[("data", text.into_bytes().into())])
    }
}
