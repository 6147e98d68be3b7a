//! The database of a console, and the copy that a guest without records fetches when it needs one.

use std::cell::OnceCell;

use quorate::{Database, Freshness};

use super::file;
use crate::failure::Failure;
use crate::source::{self, FRESH_LIMIT, Opened, Source};
use crate::{sqlite, statements};

pub(super) struct Target {
    /// With `remote`, a guest that holds only the schema.
    pub(super) opened: Opened,
    /// Set if statements run at the node.
    pub(super) remote: Option<Remote>,
}

pub(super) struct Remote {
    pub(super) node: source::Node,
    /// The only classes that the user's certificate lists.
    pub(super) classes: Option<Vec<String>>,
    copy: OnceCell<Opened>,
}

impl Target {
    pub(super) fn open(source: &Source, file: Option<&str>) -> Result<Target, Failure> {
        file.map_or(Ok(()), file::check_name)?; // before a folder is created
        let opened = match file {
            Some(_) if !source.classes.is_empty() => sqlite::open(source, file)?,
            Some(_) => source::open(source)?,
            None => match Target::at_node(source)? {
                Some(target) => return Ok(target),
                None => source::open(source)?,
            },
        };
        Ok(Target { opened, remote: None })
    }

    /// None unless the options name a node that runs statements. `--classes` asks for a copy.
    fn at_node(source: &Source) -> Result<Option<Target>, Failure> {
        let is_guest = source.db.is_none() && source.attach.is_none() && source.schema.is_none();
        let address = source::address(&source.node);
        let Some(address) = address.filter(|_| is_guest && source.classes.is_empty()) else {
            return Ok(None);
        };
        source.expect_no_idle_key()?;
        let options = source.node.guest_options()?.with_read_only(source.read_only);
        let options = options.with_classes([""; 0]);
        let database = Database::visit(&address, options).map_err(Failure::new)?;
        let Ok(classes) = statements::greet(&database, source.node.timeout()) else {
            return Ok(None);
        };
        source::catch_up(&database).inspect(|why| source::warn_of_lag(why));
        let opened = Opened {
            database,
            description: source::of_guest(&address, source.read_only),
            read_only: source.read_only.then_some(source::READ_ONLY),
        };
        let remote = Remote { node: source.node.clone(), classes, copy: OnceCell::new() };
        Ok(Some(Target { opened, remote: Some(remote) }))
    }

    /// The database with its records. The first call may copy them.
    pub(super) fn with_records(&self) -> Result<&Opened, Failure> {
        let Some(remote) = &self.remote else { return Ok(&self.opened) };
        if let Some(copy) = remote.copy.get() {
            return Ok(copy);
        }
        let Opened { database, description, read_only } = &self.opened;
        let options = remote.node.guest_options()?.with_read_only(read_only.is_some());
        let visited = source::copy_beside(database, options)?;
        let description = description.clone();
        let copy = Opened { database: visited, description, read_only: *read_only };
        Ok(remote.copy.get_or_init(|| copy))
    }
}

/// Waits until one guest has all that another has seen. They may follow different nodes.
pub(super) fn follow(behind: &Database, ahead: &Database) {
    let wanted = Freshness::AtLeast(ahead.visible_index());
    let reached = behind.connect().map(|it| it.fresh(wanted, Some(FRESH_LIMIT)));
    match reached {
        Ok(Ok(_)) => {}
        Ok(Err(error)) => source::warn_of_lag(&error.to_string()),
        Err(error) => source::warn_of_lag(&error.to_string()),
    }
}
