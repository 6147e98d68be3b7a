//! Guests: databases that copy a cluster through one of its nodes, and are no members.
//!
//! ```text
//!   program's threads --commits, questions--> desk --> follower <--line--> a node
//!   program's threads <--transactions--- engine <--applies--'  '--> search: another node
//! ```
//!
//! The follower is one thread. It owns the connection and is the engine's applier. The program's
//! threads read the engine like any database, and leave requests for the node at the desk.
//!
//! Invariants:
//!
//! * the guest's state is one that the cluster had, in its chosen classes, and never goes back;
//! * an answer of the node is passed on only when the guest has caught up with the node's state at
//!   the time of the answer;
//! * a commit is sent once. If its answer is lost, the next node is asked for its outcome.
//!
//! The node's side is `runtime::guests`, and the messages are in `wire::guest`.

mod copy;
mod desk;
mod error;
mod follower;
mod options;
mod questions;
mod search;
mod status;

use std::sync::Arc;
use std::thread;

use quorate_schema::Dictionary;

use crate::database::Database;
use crate::transport::Watch;
use crate::wire::guest::Visit;
use desk::Desk;
use follower::Follower;

pub use error::GuestError;
pub use options::GuestOptions;
pub use status::GuestStatus;

/// Keeps a visit going: it ends when the last database and connection of the guest are dropped.
pub(crate) struct Guest {
    pub(crate) desk: Arc<Desk>,
    /// A forked child has no follower to wait for.
    process: u32,
}

impl Database {
    /// Opens a copy of a running cluster's database as a guest of the node at `address`
    /// (`host:port`, `[ipv6]:port` or `unix:/path`). Name and schema come from the node.
    ///
    /// Blocks until the data is here, for as long as more of it arrives. From then on a thread
    /// follows the cluster's commits and schema changes, and moves to another node if this one
    /// fails. Transactions read the copy; commits travel through the node and are certified like
    /// any other. A guest is no member: it has no node id and no vote, and runs no procedures.
    ///
    /// The copy may lag, as a node's does. [`Database::guest_status`] tells how old it can be, and
    /// [`Connection::fresh`](crate::Connection::fresh) waits for newer data.
    ///
    /// ```no_run
    /// use quorate_cluster::{Database, GuestOptions};
    ///
    /// let db = Database::visit("127.0.0.1:7000", GuestOptions::default().with_read_only(true))?;
    /// println!("{}", db.dictionary().to_ddl());
    /// db.backup(std::fs::File::create("shop.backup")?)?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    ///
    /// # Errors
    ///
    /// [`GuestError`]; nothing was opened.
    pub fn visit(address: &str, options: GuestOptions) -> Result<Database, GuestError> {
        let visit = Visit { classes: options.classes.clone(), ..Visit::default() };
        let found = search::first(address, &options, &visit)?;
        let broken = |why| GuestError::Broken { addr: found.address.clone(), why };
        let dictionary = copy::parse(&found.admitted.ddl).map_err(|why| broken(why.to_string()))?;
        let (watch, waker) = Watch::new().map_err(GuestError::Io)?;
        let desk = Arc::new(Desk::new(waker, &options));
        let (name, params) = (&found.admitted.name, options.database.clone());
        let chosen = options.classes.as_ref().map(|names| chosen(&dictionary, names));
        let engine = quorate_engine::Database::open_with(name, dictionary, params, desk.clone())?;
        if let Some(chosen) = chosen {
            engine.applier().choose(chosen);
        }
        let (reached, canceller) = (found.address.clone(), options.canceller.clone());
        let follower = Follower::new(engine.applier(), Arc::clone(&desk), watch, address, options);
        let follow = move || follower.run(found);
        thread::Builder::new()
            .name("quorate-guest".into())
            .spawn(follow)
            .map_err(GuestError::Io)?;
        let guest = Arc::new(Guest { desk, process: std::process::id() });
        guest.desk.await_first_image(reached, canceller.as_ref())?;
        Ok(Database::of_guest(engine, guest))
    }

    /// True if it was opened by [`Database::visit`].
    pub fn is_guest(&self) -> bool {
        self.guest().is_some()
    }

    /// Which node a guest follows and how old its data can be; `None` if the database is not a
    /// guest. Sends no message and never blocks.
    pub fn guest_status(&self) -> Option<GuestStatus> {
        Some(self.guest()?.desk.status(self.visible_index()))
    }
}

/// The replicated classes among `names`, each once.
fn chosen(dictionary: &Dictionary, names: &[String]) -> Vec<String> {
    let replicated = dictionary.classes().iter().filter(|class| !class.local);
    replicated.map(|class| class.name.clone()).filter(|name| names.contains(name)).collect()
}

impl Drop for Guest {
    fn drop(&mut self) {
        if self.process == std::process::id() {
            self.desk.leave();
        }
    }
}
