//! A member's disk: its data directory, and the power cuts that take unsynced changes from it. It
//! does not decide when a process dies.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex};

use nix::unistd::Pid;
use quorate_harness::{Member, Tracer};
use quorate_kit::{Random, Result, Trouble};

use crate::copy::Copy;
use crate::follow::follow;
use crate::ledger::{Ledger, lock};
use crate::node::Writers;
use crate::record::Record;

/// See the module.
#[derive(Debug)]
pub struct Disk {
    /// The data directory.
    pub folder: PathBuf,
    /// The data directory as the last start found it, for debugging a failure.
    before: Copy,
    /// The changes that a power cut could lose; `None` without power cuts. The tracer holds the
    /// lock while a process runs.
    record: Option<Arc<Mutex<Record>>>,
}

impl Disk {
    /// Makes the directories `disk` and `attic` in `parent`, each with this suffix.
    ///
    /// # Errors
    ///
    /// If the file system fails.
    pub fn new(parent: &Path, suffix: &str, has_cuts: bool) -> Result<Disk> {
        let [disk, attic] = ["disk", "attic"].map(|name| parent.join(format!("{name}{suffix}")));
        for folder in [&disk, &attic] {
            fs::create_dir(folder).map_err(Trouble::doing("making a folder"))?;
        }
        let record = has_cuts.then(|| Arc::new(Mutex::new(Record::new(&disk, &attic))));
        Ok(Disk { folder: disk.join("database"), before: Copy::default(), record })
    }

    /// Whether the power can go, and so the disk's processes are traced.
    pub fn has_cuts(&self) -> bool {
        self.record.is_some()
    }

    /// Starts the member's process. With power cuts, it is killed after `calls` disk changes.
    ///
    /// # Errors
    ///
    /// If it cannot be started or traced.
    pub fn start(&mut self, member: &mut Member<Writers>, calls: u64) -> Result<()> {
        self.before = Copy::of(&self.folder)?;
        let tracer = self.record.clone().map(|record| {
            let must_end = lock(&record).end_after(calls);
            let follow = move |id, attached: &dyn Fn()| {
                follow(Pid::from_raw(id as i32), &mut lock(&record), attached)
            };
            Tracer { must_end, follow: Box::new(follow) }
        });
        member.start_by(Command::new(&member.program), tracer)
    }

    /// Kills the member's process and counts that.
    ///
    /// # Errors
    ///
    /// If the system refuses, or the record is not whole.
    pub fn kill(&self, member: &mut Member<Writers>, ledger: &Mutex<Ledger>) -> Result<()> {
        member.kill()?;
        let mut record = self.record.as_deref().map(lock);
        lock(ledger).bury(record.as_deref_mut());
        Ok(())
    }

    /// After a kill, cuts the power two times out of three, if it can go. Returns whether it did.
    ///
    /// # Errors
    ///
    /// If the file system fails.
    pub fn maybe_cut(&self, random: &mut Random, ledger: &Mutex<Ledger>) -> Result<bool> {
        let Some(record) = self.record.as_ref().filter(|_| random.below(3) > 0) else {
            return Ok(false);
        };
        let lost = lock(record).cut(random).map_err(Trouble::doing("cutting the power"))?;
        lock(ledger).cut(lost);
        Ok(true)
    }

    /// After a kill, takes all that was not synced. The next process is not traced.
    ///
    /// # Errors
    ///
    /// If the file system fails.
    pub fn cut_all(&mut self, random: &mut Random, ledger: &Mutex<Ledger>) -> Result<()> {
        let record = self.record.take().expect("the power goes");
        let lost = lock(&record).cut_all(random).map_err(Trouble::doing("cutting the power"))?;
        lock(ledger).cut(lost);
        Ok(())
    }

    /// Writes the files that the last process found to `before`, beside the data directory.
    ///
    /// # Errors
    ///
    /// If the file system fails.
    pub fn keep_before(&self) -> Result<()> {
        self.before.write(&self.folder.with_file_name("before"))
    }
}
