//! `PRAGMA journal_mode`, answered as on a plain file although there is never a WAL.
//!
//! A VFS can answer a pragma itself, but SQLite then names the column after the answer. So SQLite
//! has to give the answer. It knows the modes with a rollback journal. It says `wal` only between
//! a switch to that mode and the next transaction, which finds no WAL and switches back.
//!
//! So while SQLite prepares the pragma, a nested statement makes that switch. The switch writes the
//! file's header. If the stored mode has to change, that is a real commit, as on a plain file.
//! Otherwise it takes no lock and is dropped.
//!
//! Where no statement can be nested, or the switch fails, the VFS answers after all: within a
//! transaction, for an attached or read-only file, and under a VFS that wraps this one.

use std::ffi::CStr;

use crate::locks::Main;

/// SQLite takes the first of these that begins with the pragma's value.
const MODES: [&str; 6] = ["delete", "persist", "off", "truncate", "memory", "wal"];

/// What the nested switch does with its write.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Switch {
    Pretend,
    Store { is_wal: bool },
}

/// The connection that prepares the pragma. Its statements call the file, so none may run while
/// the file is borrowed.
pub(crate) trait Asker {
    fn with<R>(&mut self, act: impl FnOnce(&mut Main) -> R) -> Option<R>;

    /// True if the file is its main one, and it is in no transaction.
    fn can_nest(&mut self) -> bool;

    /// Runs a statement, for which the file seems to support a WAL. Returns whether it succeeded.
    fn run(&mut self, sql: &CStr) -> bool;
}

/// The VFS's answer, unless it is left to SQLite.
pub(crate) fn answer(asker: &mut impl Asker, value: Option<&[u8]>) -> Option<&'static str> {
    if asker.with(|main| main.switch.is_some())? {
        return None; // the nested statement itself
    }
    let start = value.map(<[u8]>::to_ascii_lowercase);
    let asked =
        start.and_then(|it| MODES.into_iter().find(|mode| mode.as_bytes().starts_with(&it)));
    let is_idle = asker.with(|main| main.is_idle())?;
    if let Some(word) = asker.with(|main| main.journal_word)?.filter(|_| asked.is_none()) {
        return Some(word);
    }
    // The read brings the newest state, and ends the effect of an earlier switch.
    let can_nest = is_idle && asker.can_nest() && asker.run(c"PRAGMA main.schema_version");
    // None if the header has no room for the mode.
    let stored = asker.with(|main| main.look(|file| file.stored_wal()).unwrap_or(None))?;
    let is_wal = asked.map_or(stored == Some(true), |mode| mode == "wal");
    let may_store = stored.is_some() && asker.with(|main| !main.link.has_doubt())?;
    let is_settled = match (stored == Some(true), is_wal) {
        (false, false) => true,
        (true, true) => can_nest && switch(asker, Switch::Pretend),
        _ => can_nest && may_store && switch(asker, Switch::Store { is_wal }),
    };
    // SQLite keeps its journal even for `off`, so that a failed statement is rolled back.
    let word = asked.or(Some("wal")).filter(|mode| !is_settled || *mode == "off");
    let is_stored = is_wal && stored == Some(true);
    asker.with(|main| main.journal_word = word.filter(|_| !is_stored));
    word
}

fn switch(asker: &mut impl Asker, switch: Switch) -> bool {
    asker.with(|main| main.set_switch(Some(switch)));
    let is_done = asker.run(c"PRAGMA main.journal_mode = WAL");
    asker.with(|main| main.set_switch(None));
    is_done
}
