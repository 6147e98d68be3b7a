//! Checks that a running node's settings, and the files that they name, would start it again.

use quorate::{Dictionary, DurableError, Key};

use crate::error::Error;
use crate::identity::Identity;
use crate::settings::Settings;
use crate::settings::keys::{FOLDER, NODE_ID, SCHEMA, SECRET_FILE};
use crate::{credentials, options};

/// What the node has read from its files.
#[derive(Default)]
pub(crate) struct InUse {
    pub(crate) secrets: Vec<Vec<u8>>,
    schema: Option<Dictionary>,
}

impl InUse {
    /// Empty if a file came through a pipe, which would block.
    pub(crate) fn read(running: &Settings) -> InUse {
        let newest = running.can_be_read_again().then(|| running.read_again().ok());
        newest.flatten().filter(Settings::can_be_read_again).map_or_else(InUse::default, |it| {
            InUse {
                secrets: credentials::node_secrets(&it),
                schema: options::dictionary(&it, None).ok(),
            }
        })
    }
}

/// `key` is the one with which the node was opened.
pub(crate) fn check(
    running: &Settings,
    identity: &Identity,
    key: Option<&Key>,
    InUse { secrets, schema }: &InUse,
) -> Result<(), Error> {
    let next = running.read_again()?;
    if !next.can_be_read_again() {
        return Ok(());
    }
    let folder = next.own_folder();
    if folder != running.own_folder() && !folder.join("log").exists() {
        let why =
            format!("{} has no data; move the data there before the next start", folder.display());
        return Err(next.refuse(FOLDER.name, why));
    }
    if next.node_id().is_some_and(|id| id != identity.node_id) {
        let why = format!(
            "the data directory belongs to node {}. Set node_id back to that id",
            identity.node_id
        );
        return Err(next.refuse(NODE_ID.name, why));
    }
    let new = options::dictionary(&next, None)?;
    let is_unrelated = |old: &Dictionary| {
        let (mut classes, diff) = (old.live_classes(), old.diff(&new));
        // An older schema starts too, and so may one that leaves whole classes out.
        !diff.is_applicable()
            && !new.diff(old).is_applicable()
            && !old.as_stored().serves(&new.in_words_of(&old.as_stored()))
            && classes.all(|class| new.class_by_name(&class.name).is_some())
    };
    if schema.as_ref().is_some_and(|old| old.name() == new.name() && is_unrelated(old)) {
        let why = "existing records do not fit the changed schema; `quorate schema diff` shows why";
        return Err(next.refuse(SCHEMA.name, why));
    }
    options::cluster(&next, identity)?;
    let keeps_a_secret = credentials::node_secrets(&next).iter().any(|it| secrets.contains(it));
    if identity.nodes.len() > 1 && !secrets.is_empty() && next.has(SECRET_FILE) && !keeps_a_secret {
        let why = "the secret has changed, so the other nodes would reject this node. Restore the \
                   old secret, or set former_secret_file to a file that holds it";
        return Err(next.refuse(SECRET_FILE.name, why));
    }
    let (present, former) = options::keys(&next)?;
    let mismatch = match (key, &present) {
        (None, Some(_)) => DurableError::NotEncrypted,
        (Some(_), None) => DurableError::KeyNeeded,
        (Some(own), Some(named)) if own != named && former.as_ref() != key => {
            DurableError::WrongKey
        }
        _ => return Ok(()),
    };
    options::explain_key(&next, &mismatch).map_or(Ok(()), Err)
}
