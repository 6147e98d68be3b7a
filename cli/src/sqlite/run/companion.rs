//! The process that stays beside the program.
//!
//! It shows the databases that other machines create or remove, and reports plain databases that a
//! SQLite beyond all guards has written.

use std::collections::BTreeSet;
use std::ffi::OsString;
use std::os::unix::process::CommandExt as _;
use std::process::{self, Command, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use std::{fs, thread};

use quorate_sqlite::Folder;

use super::super::options::Target;
use super::placeholders::{Catalog, Survey};
use super::{folder_of, pass_credentials, place_of};
use crate::failure::Failure;
use crate::output;

/// The shortest pause between two looks at the folder.
const PAUSE: Duration = Duration::from_secs(1);

/// A large folder is looked at so seldom that this takes one part in so many of the time.
const SURVEY_SHARE: u32 = 50;

/// How often it looks for the program's end. Whoever reads standard error waits that long.
const TICK: Duration = Duration::from_millis(50);

/// The most messages that are remembered, so as not to repeat them.
const SAID_MAX: usize = 1000;

struct Companion {
    target: Target,
    folder: Folder,
    said: Mutex<BTreeSet<String>>,
}

/// Starts the companion of this process.
pub(super) fn start(target: &Target, folder: &Folder, again: &[OsString]) -> Result<(), Failure> {
    // The shell ends at once, so the program has no child that it does not know.
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", r#""$@" &"#, "sh"]).args(again);
    shell.args(["sqlite", "companion", &process::id().to_string()]).args(place_of(target));
    shell.args(["--timeout", &target.node.timeout().as_secs().to_string()]);
    shell.arg("--folder").arg(&folder.path).process_group(0);
    pass_credentials(target, &mut shell);
    let ended = shell.stdin(Stdio::null()).stdout(Stdio::null()).status();
    ended
        .map(drop)
        .map_err(|error| Failure::new(format!("cannot start the companion process: {error}")))
}

/// Runs until the process has ended.
pub(in crate::sqlite) fn accompany(target: &Target, process: u32) -> Result<(), Failure> {
    let (target, folder) = (target.clone(), folder_of(target)?);
    let companion = Arc::new(Companion { target, folder, said: Mutex::default() });
    let working = Arc::clone(&companion);
    // In another thread, so that a cluster that does not answer cannot delay the end.
    thread::Builder::new().name("companion".into()).spawn(move || working.work())?;
    while is_running(process) {
        thread::sleep(TICK);
    }
    companion.survey();
    Ok(())
}

/// A process that has ended stays listed until its parent asks, perhaps after our own end.
fn is_running(process: u32) -> bool {
    let status = fs::read(format!("/proc/{process}/stat")).unwrap_or_default();
    let state = status.iter().rposition(|byte| *byte == b')').and_then(|at| status.get(at + 2));
    state.is_some_and(|state| !matches!(state, b'Z' | b'X'))
}

impl Companion {
    fn work(&self) {
        let (mut catalog, mut pause) = (Catalog::new(&self.target), PAUSE);
        loop {
            thread::sleep(pause);
            let began = Instant::now();
            let survey = self.survey();
            pause = PAUSE.max(began.elapsed() * SURVEY_SHARE);
            // The program's own connections report a database that is away.
            if let Ok(names) = catalog.names() {
                survey.update(&self.folder, &names).into_iter().for_each(|line| self.say(line));
            }
        }
    }

    fn survey(&self) -> Survey {
        let survey = Survey::of(&self.folder);
        for path in &survey.plain {
            self.say(format!("error: {}", self.folder.refusal(path)));
        }
        for link in &survey.exits {
            self.say(format!(
                "warning: databases under {} are not replicated, because that symbolic link points \
                 outside --folder. Set --folder to their real location",
                link.display()
            ));
        }
        survey
    }

    fn say(&self, line: String) {
        let mut said = self.said.lock().unwrap_or_else(PoisonError::into_inner);
        if said.len() < SAID_MAX && !said.contains(&line) {
            output::note(&format!("quorate: {line}"));
            said.insert(line);
        }
    }
}
