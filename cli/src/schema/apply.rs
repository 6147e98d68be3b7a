//! `quorate schema apply`: changes a running database so that it has all that a schema declares.

use std::ffi::OsString;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::{Duration, Instant};

use quorate::schema::SchemaPlan;
use quorate::{Database, SchemaChangeError};
use quorate_sql::{Planned, SchemaApply};

use super::wanted::Wanted;
use crate::failure::{Failure, USAGE, status};
use crate::output;
use crate::source::{self, Node};
use crate::terminal::fitted;

/// How often the plan is made again because another change came first.
const PLANS_MAX: usize = 5;

/// The time between two lines of progress.
const PROGRESS_PERIOD: Duration = Duration::from_secs(5);

/// Options of `quorate schema apply`.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct ApplyOptions {
    /// A schema file, or the result of quorate.schema(...) in a Python module, such as
    /// app.models:schema
    #[arg(value_name = "SCHEMA")]
    schema: OsString,

    /// Show the changes and check the records, but change nothing
    #[arg(long)]
    dry_run: bool,

    /// A running database that the current user shares on this machine, as with `quorate serve
    /// --share`
    #[arg(long, value_name = "NAME", conflicts_with = "node")]
    attach: Option<String>,

    #[command(flatten)]
    node: Node,
}

/// `program` starts this command again, and tells which Python it belongs to.
pub(super) fn apply(options: &ApplyOptions, program: &[OsString]) -> u8 {
    if options.attach.is_none() && options.node.named().is_none() {
        return source::unnamed("--node ADDR or --attach NAME");
    }
    let mut wanted = match Wanted::read(&options.schema, program) {
        Ok(wanted) => wanted,
        Err(why) => {
            output::note(&why);
            return USAGE;
        }
    };
    let database = match open(options, Vec::new()) {
        Ok(database) => database,
        Err(failure) => return failure.show(),
    };
    wanted.fit_to(database.dictionary(), &options.schema, program);
    status(change(&database, &wanted, options))
}

/// A guest copies only the records of these classes.
fn open(options: &ApplyOptions, classes: Vec<String>) -> Result<Database, Failure> {
    let database = match (&options.attach, source::address(&options.node)) {
        (Some(name), _) => source::attach(name, &options.node, options.dry_run)?,
        (None, address) => {
            let guest = options.node.guest_options()?.with_classes(classes);
            let address = address.expect("the caller has checked that a node is named");
            Database::visit(&address, guest.with_read_only(options.dry_run))
                .map_err(Failure::new)?
        }
    };
    source::catch_up(&database).inspect(|why| source::warn_of_lag(why));
    Ok(database)
}

fn change(database: &Database, wanted: &Wanted, options: &ApplyOptions) -> Result<(), Failure> {
    let mut run = SchemaApply::new(wanted.schema.clone(), &wanted.text, options.dry_run);
    let records = |classes| match options.attach {
        Some(_) => Ok(database.clone()),
        None => open(options, classes).map_err(|failure| failure.message),
    };
    for _ in 0..PLANS_MAX {
        let from = database.dictionary();
        let plan = show(run.plan(from, &records), wanted)?;
        if !plan.has_changes() {
            return Ok(());
        }
        if options.dry_run {
            output::line("\nNothing was changed. Run it without --dry-run to make these changes.");
            return Ok(());
        }
        let start = Instant::now();
        match with_progress(start, || run.apply(database, from, &plan)) {
            Ok(true) => {
                let seconds = start.elapsed().as_secs_f64();
                output::line(&format!("\nThe schema was changed in {seconds:.1} s."));
                return Ok(());
            }
            Ok(false) => output::note("note: that was refused, so the change is planned again"),
            Err(SchemaChangeError::Stale) => {
                output::note("note: another change came first, so the schemas are compared again");
                source::catch_up(database);
            }
            Err(error) => return Err(failure(&error)),
        }
    }
    Err(failure(&SchemaChangeError::Stale))
}

/// Prints the difference, and fails if it is refused.
fn show(planned: Planned, wanted: &Wanted) -> Result<SchemaPlan, Failure> {
    let Planned { plan, warnings, refusal, .. } = planned;
    for warning in warnings {
        output::note(&fitted(&format!("warning: {warning}")));
    }
    if !plan.diff.is_applicable() {
        output::line(&plan.diff.to_string());
        let advice = plan.advice_for_python().filter(|_| wanted.is_python);
        let advice = advice.unwrap_or("Fix the lines marked `!`");
        return Err(Failure::new(format!(
            "the schema was not changed: the database cannot take it. {advice}"
        )));
    }
    match plan.has_changes() {
        true => output::line(&plan.diff.to_string()),
        false => output::line("The database already has this schema."),
    }
    refusal.map_or(Ok(plan), |refusal| Err(failure(&refusal)))
}

fn with_progress<R>(start: Instant, work: impl FnOnce() -> R) -> R {
    let (running, ended) = mpsc::channel::<()>();
    thread::scope(|scope| {
        scope.spawn(move || {
            while ended.recv_timeout(PROGRESS_PERIOD) == Err(RecvTimeoutError::Timeout) {
                output::note(&format!(
                    "the nodes are converting records and building indexes, for {} s so far. \
                     Commits continue",
                    start.elapsed().as_secs()
                ));
            }
        });
        let _running = running;
        work()
    })
}

fn failure(error: &SchemaChangeError) -> Failure {
    Failure {
        is_in_doubt: matches!(error, SchemaChangeError::InDoubt { .. }),
        is_passing: matches!(
            error,
            SchemaChangeError::Stale | SchemaChangeError::Unavailable { .. }
        ),
        ..Failure::new(error)
    }
}
