//! The process that stays beside the program. It has four threads, so that none waits for another:
//!
//! - The guard looks for plain databases that a SQLite beyond the preloaded library has written.
//! - One shows the databases that other machines create or remove.
//! - One warns of `bypasses` of the hook.
//! - The `service` does the program's file operations.

use std::collections::{BTreeSet, VecDeque};
use std::ffi::OsString;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use std::process::{self, Command};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, SyncSender};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use quorate_sqlite::Folder;

use super::super::options::Target;
use super::bypasses::{self, Announced, Deed, Watch};
use super::catalog::Catalog;
use super::copying::{self, Copies, Sized};
use super::moving::Moves;
use super::placeholders::Survey;
use super::service::Service;
use super::uploads::Uploads;
use super::{launch, place_of, processes};
use crate::failure::Failure;
use crate::output;

/// The shortest pause between two looks at the folder, and between two updates of it.
const PAUSE: Duration = Duration::from_secs(1);

/// The pause between two looks with `--strict`.
const STRICT_PAUSE: Duration = Duration::from_millis(100);

/// A large folder is looked at so seldom that this takes one part in so many of the time.
const SURVEY_SHARE: u32 = 50;

/// How often it looks for the program's end. Whoever reads standard error waits that long.
const TICK: Duration = Duration::from_millis(50);

/// How long the last warnings may wait for a cluster that does not answer.
const LAST_WORDS: Duration = Duration::from_secs(2);

/// So many uploads get a warning, since the application's users decide how many there are.
const UPLOADS_SAID_MAX: usize = 10;

/// The most messages that are remembered, so as not to repeat them.
const SAID_MAX: usize = 1000;

struct Companion {
    folder: Folder,
    catalog: Catalog,
    is_strict: bool,
    /// As of the last update.
    names: Mutex<BTreeSet<String>>,
    /// See [`Moves::turn`].
    turn: Mutex<()>,
    vacated: Mutex<VecDeque<String>>,
    sized: Mutex<VecDeque<Sized>>,
    announced: Announced,
    uploads: Uploads,
    said: Mutex<BTreeSet<String>>,
}

/// The command that starts the companion of this process. It needs the program's settings.
pub(super) fn command(target: &Target, folder: &Folder, again: &[OsString]) -> Command {
    let mut command = Command::new(again.first().cloned().unwrap_or_default());
    command.args(again.iter().skip(1));
    command.args(["sqlite", "companion", &process::id().to_string()]).args(place_of(target));
    command.args(["--timeout", &target.node.timeout().as_secs().to_string()]);
    command.arg("--folder").arg(&folder.path);
    command
}

/// Runs until the process has ended.
pub(in crate::sqlite) fn accompany(target: &Target, process: u32) -> Result<(), Failure> {
    let unstarted = || Failure::new("only `quorate sqlite run` starts the companion");
    let token = Folder::setting("token").ok_or_else(unstarted)?;
    let [listener, inotify, watched] = launch::passed().ok_or_else(unstarted)?;
    let listener = UnixListener::from(listener);
    let options = Folder::setting("options").unwrap_or_default();
    let allows_delete = Folder::setting("allow_delete").is_some();
    let companion = Arc::new(Companion {
        // The program may have moved the folder already, so its path is not resolved again.
        folder: Folder { path: target.folder.clone(), options },
        catalog: Catalog::new(target, allows_delete),
        is_strict: Folder::setting("strict").is_some(),
        names: Mutex::default(),
        turn: Mutex::default(),
        vacated: Mutex::default(),
        sized: Mutex::default(),
        announced: Announced::default(),
        uploads: Uploads::default(),
        said: Mutex::default(),
    });
    // None is joined, so that a cluster that does not answer cannot delay the end.
    let (surveys, surveyed) = mpsc::sync_channel(0);
    let updating = Arc::clone(&companion);
    thread::Builder::new().name("placeholders".into()).spawn(move || updating.update(&surveyed))?;
    let (serving, timeout, own_token) =
        (Arc::clone(&companion), target.node.timeout(), token.clone());
    thread::Builder::new().name("service".into()).spawn(move || {
        let Companion { catalog, folder, turn, vacated, sized, announced, uploads, .. } = &*serving;
        let keeps_copies = Folder::setting("keep_no_copies").is_none();
        let is_allowed = allows_delete;
        let moves = Moves { catalog, folder, is_allowed, keeps_copies, timeout, turn, vacated };
        let copies = Copies::new(catalog, folder, sized);
        Service { token: own_token, copies, moves, announced, uploads }.serve(&listener);
    })?;
    let (placeholders, found) = mpsc::sync_channel(1);
    let (is_watching, watch_ends) = mpsc::channel::<()>();
    let watching = Arc::clone(&companion);
    thread::Builder::new().name("bypasses".into()).spawn(move || {
        if let Some(watch) = Watch::take_over([inotify, watched]) {
            watching.watch(watch, &found);
        }
        drop(is_watching);
    })?;
    if !companion.guard(process, &surveys, placeholders) {
        processes::stop(process, &token);
    }
    let _ = watch_ends.recv_timeout(LAST_WORDS);
    Ok(())
}

impl Companion {
    /// Returns true when the process has ended, or false as soon as it must be stopped.
    fn guard(
        &self,
        process: u32,
        surveys: &SyncSender<Survey>,
        placeholders: SyncSender<Vec<PathBuf>>,
    ) -> bool {
        let mut said_uploads = BTreeSet::new();
        let mut due = Instant::now();
        loop {
            thread::sleep(TICK);
            copying::forget_old(&self.sized);
            let (has_ended, began) = (!processes::is_running(process), Instant::now());
            if began < due && !has_ended {
                continue;
            }
            let survey = self.survey(&mut said_uploads, has_ended);
            if self.is_strict && !survey.plain.is_empty() {
                return false;
            } else if has_ended {
                return true;
            }
            let pause = if self.is_strict { STRICT_PAUSE } else { PAUSE };
            due = Instant::now() + pause.max(survey.cost * SURVEY_SHARE);
            // A later one will do if a thread is busy.
            let _ = placeholders.try_send(survey.placeholders());
            let _ = surveys.try_send(survey);
        }
    }

    fn update(&self, surveyed: &Receiver<Survey>) {
        while let Ok(survey) = surveyed.recv() {
            let turn = self.turn.lock().unwrap_or_else(PoisonError::into_inner);
            // The program's own connections report a database that is away.
            if let Ok(names) = self.catalog.names() {
                let vacated = self.vacated.lock().unwrap_or_else(PoisonError::into_inner).clone();
                let warnings = survey.update(&self.folder, &names, &Vec::from(vacated));
                warnings.into_iter().for_each(|line| self.say(line));
                *self.names.lock().unwrap_or_else(PoisonError::into_inner) = names;
            }
            drop(turn);
            thread::sleep(PAUSE * 4 / 5); // until just before the next survey
        }
    }

    /// Runs until the guard stops sending the placeholders that it has found.
    fn watch(&self, mut watch: Watch, found: &Receiver<Vec<PathBuf>>) {
        let Companion { folder, catalog, announced, .. } = self;
        loop {
            let received = found.recv_timeout(TICK);
            let has_ended = received == Err(RecvTimeoutError::Disconnected);
            watch.look(folder);
            if let Ok(Err(error)) = received.map(|paths| watch.follow(folder, &paths)) {
                self.say(bypasses::unwatched(&error));
            }
            for (deed, path) in watch.take_deeds(folder, announced, has_ended) {
                // Any command in this folder removes the placeholder of a database that has gone.
                let has_gone = || {
                    folder.name_of(&path).is_ok_and(|it| matches!(catalog.version(&it), Ok(None)))
                };
                if deed == Deed::Read || !has_gone() {
                    self.say(deed.warning(folder, &path));
                }
            }
            if has_ended {
                return;
            }
        }
    }

    fn survey(&self, said_uploads: &mut BTreeSet<PathBuf>, has_ended: bool) -> Survey {
        let survey = Survey::of(&self.folder, &self.uploads);
        let names = self.names.lock().unwrap_or_else(PoisonError::into_inner);
        let vacated = self.vacated.lock().unwrap_or_else(PoisonError::into_inner);
        let is_known = |name: String| names.contains(&name) || vacated.contains(&name);
        let is_in_the_way = |path: &&PathBuf| self.folder.name_of(path).is_ok_and(is_known);
        // A copy stops nothing, but the program may have meant to restore it.
        for path in survey.plain.iter().chain(survey.copies.iter().filter(is_in_the_way)) {
            let replaces = self.folder.name_of(path).is_ok_and(|name| names.contains(&name));
            let stops = self.is_strict && !has_ended && survey.plain.binary_search(path).is_ok();
            let outcome = if stops { "stopping the application: " } else { "" };
            self.say(format!("error: {outcome}{}", self.folder.refusal(path, replaces)));
        }
        for path in &survey.uploads {
            if said_uploads.len() < UPLOADS_SAID_MAX && said_uploads.insert(path.clone()) {
                let replaces = self.folder.name_of(path).is_ok_and(|name| names.contains(&name));
                self.say(upload_warning(&self.folder, path, replaces));
            }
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

/// `replaces` if a replicated database has the file's name.
fn upload_warning(folder: &Folder, path: &Path, replaces: bool) -> String {
    // The application's users may choose the name, with line breaks.
    let shown = quorate::printable(&path.to_string_lossy()).to_string();
    let fact = format!(
        "warning: {shown} is a plain SQLite database that a program stored as an ordinary file. It \
         is not replicated, and SQLite cannot open it there"
    );
    match folder.import_command(path, replaces) {
        Ok(command) => format!("{fact}. If the application needs that, import it:\n  {command}"),
        Err(_) => fact,
    }
}
