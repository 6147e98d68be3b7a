//! Encryption in an upgrade: this version opens the folders and backups of the released one.
//!
//! | node | released | upgraded |
//! | --- | --- | --- |
//! | 0 | has a key | starts with a new key, and the first as its former key |
//! | 1 | is plain | is encrypted before its start |
//! | 2 | has a key | keeps it |

use std::path::Path;
use std::process::Command;

use quorate_harness::protocol::KeyByte;
use quorate_kit::{Result, Trouble};

use crate::cluster::{ALL, Cluster};
use crate::protocol::{GUESTS, NODES, Order, RecentOrder};

/// The keys of the released nodes.
pub(super) const RELEASED: [Option<KeyByte>; NODES] = [Some(1), None, Some(LAST)];

const UPGRADED: [KeyByte; NODES] = [4, 5, LAST];
const LAST: KeyByte = 3;
const WRONG: KeyByte = 9;

/// Gives a killed node its next key. This version must first refuse a wrong key for its folder.
pub(super) fn change(cluster: &mut Cluster, node: usize) -> Result<()> {
    let (from, to) = (RELEASED[node], UPGRADED[node]);
    let setup = &mut cluster.members[node].setup;
    (setup.key, setup.former_key) = (Some(to), from.filter(|from| *from != to));
    let folder = cluster.folder(node);
    let mut change = |from, to| {
        cluster.tell(
            GUESTS[1],
            &Order::Recent(RecentOrder::ChangeKey { folder: folder.clone(), from, to }),
        )
    };
    if from.is_none() {
        return change(None, to);
    }
    match change(Some(WRONG), WRONG + 1) {
        Err(refusal) if refusal.to_string().contains("WrongKey") => Ok(()),
        other => Err(Trouble::new(format!("a wrong key for node {node} ends with {other:?}"))),
    }
}

/// Only a plain folder may show `text`, which a recent commit wrote. This version must restore a
/// backup of the last node, which is the last to be upgraded.
pub(super) fn check(cluster: &mut Cluster, text: &str) -> Result<()> {
    for node in ALL {
        let folder = cluster.folder(node);
        if cluster.members[node].setup.key.is_none() {
            // This shows that the search can find the text.
            cluster.until(&format!("the plain folder of node {node} lacks `{text}`"), |_| {
                Ok(shows(&folder, text)?.then_some(()))
            })?;
        } else if shows(&folder, text)? {
            return Err(Trouble::new(format!("the folder of node {node} shows `{text}`")));
        }
    }
    let file = cluster.folder(NODES - 1).with_extension("backup");
    let saved: String =
        cluster.ask(NODES - 1, &Order::Recent(RecentOrder::Backup(file.clone())))?;
    if shows(&file, text)? {
        return Err(Trouble::new(format!("the backup shows `{text}`")));
    }
    let found: String = cluster.ask(GUESTS[1], &Order::Recent(RecentOrder::Restore(file, LAST)))?;
    if found != saved {
        return Err(Trouble::new(format!("the state {saved} is restored as {found}")));
    }
    Ok(())
}

/// A running node may remove a file during the search, so grep's errors count as no match.
fn shows(path: &Path, text: &str) -> Result<bool> {
    let status = Command::new("grep").args(["-rqsF", text]).arg(path).status();
    Ok(status.map_err(Trouble::doing("starting grep"))?.success())
}
