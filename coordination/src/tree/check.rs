//! The tree's check of its own invariants.

use std::collections::BTreeMap;

use super::classes::numbers;
use super::quota::declares_quota;
use super::read::Tree;
use super::records::{Node, Totals};
use crate::error::Error;
use crate::path;
use crate::znode::Lifetime;

fn expect(holds: bool, subject: &str) -> Result<(), Error> {
    holds.then_some(()).ok_or_else(|| Error::Damaged(format!("records of {subject:?} disagree")))
}

impl Tree<'_> {
    /// Compares all records of the znode tree with each other. Takes time linear in its size.
    ///
    /// # Errors
    ///
    /// [`Error::Damaged`] names the first contradiction.
    pub fn check(&self) -> Result<(), Error> {
        let (mut totals, mut acls) = (Totals::default(), BTreeMap::new());
        let (mut families, mut mortals) = (0, 0);
        for node in self.tx.scan("ZkNode")?.map(Node::stored) {
            self.check_node(&node)?;
            totals.znodes += 1;
            totals.data_bytes += node.path().len() as i64 + i64::from(node.own.data_length);
            totals.ephemerals += i64::from(node.lifetime == Lifetime::Ephemeral);
            totals.quotas += i64::from(declares_quota(node.path()));
            families += usize::from(node.has_family);
            mortals +=
                usize::from(!matches!(node.lifetime, Lifetime::Persistent | Lifetime::Ephemeral));
            if node.acl > 0 {
                *acls.entry(i64::from(node.acl)).or_insert(0) += 1;
            }
        }
        for session in self.sessions()? {
            totals.sessions += 1;
            let listed = self.ephemerals(session.id, "")?.len() as i64;
            expect(listed == session.ephemerals, "ZkSession")?;
        }
        let uses = self.tx.scan("ZkAclUse")?.map(|(_, record)| numbers::<2>(&record, 0).into());
        expect(uses.collect::<BTreeMap<i64, i64>>() == acls, "ZkAclUse")?;
        for (class, count) in [
            ("ZkFamily", families),
            ("ZkMortal", mortals),
            ("ZkAcl", acls.len()),
            ("ZkEphemeral", totals.ephemerals as usize),
        ] {
            expect(self.tx.scan(class)?.count() == count, class)?;
        }
        expect(totals == self.totals()?, "ZkHead")
    }

    fn check_node(&self, node: &Node<'_>) -> Result<(), Error> {
        let (path, stat) = (node.path(), self.stat(node)?);
        let mut children = 0;
        self.each_child(node, |_| children += 1)?;
        self.acl_list(node.acl)?;
        expect(children == stat.num_children, path)?;
        expect(self.find(path::parent(path))?.is_some_and(|parent| parent.has_family), path)?;
        if node.lifetime == Lifetime::Ephemeral {
            let key = [stat.ephemeral_owner.into(), path.into()];
            expect(self.tx.look_up(&self.indexes.ephemeral, &key)?.is_some(), path)?;
            expect(self.session(stat.ephemeral_owner)?.is_some() && children == 0, path)?;
        }
        Ok(())
    }
}
