//! The feature `coordination`: ZooKeeper's tree, and nodes from a settings file.

use std::path::Path;
use std::sync::Mutex;

use quorate::settings::table::{ARBITER, COORDINATION};
use quorate::settings::{Given, Way};
use quorate::{Database, DatabaseParams, Dictionary};
use quorate_coordination::{Coordination, TreeOptions};
use quorate_server::{Error, Node, Program, Settings, Startup, tree_options};

use crate::database::{Db, Service, not_opened};
use crate::gate::Gate;
use crate::options::Plan;
use crate::results::{Answer, Failure, QUORATE_BAD_OPTION, QUORATE_BAD_SCHEMA};

pub(crate) fn with_tree(schema: &Dictionary) -> Answer<Dictionary> {
    quorate_coordination::with_tree(schema).map_err(|why| Failure::new(QUORATE_BAD_SCHEMA, why))
}

/// A leader must serve the tree that its data has, whether or not its program has asked for one.
pub(crate) fn serve_tree(database: &Database, given: &Given) -> Answer<Option<Service>> {
    match Coordination::attach(database, tree_options(given, TreeOptions::default())) {
        Ok(tree) => Ok(Some(Box::new(tree))),
        Err(quorate_coordination::Error::NoTree) if !given.is_on(COORDINATION) => Ok(None),
        Err(error) => Err(not_opened(error)),
    }
}

pub(crate) fn open_node(
    file: &Path,
    schema: Option<Dictionary>,
    plan: &Plan,
    gate: &Gate,
) -> Answer<Db> {
    let given = plan.params.given_for(Way::BesideFile)?;
    let settings = Settings::from_file(file)?;
    settings.expect_none_of(given)?;
    if let Some(key) = ["log_level", "log_format"].into_iter().find(|key| settings.is_given(key)) {
        return Err(settings.refuse(key, "in C, call quorate_on_log instead").into());
    }
    if plan.tie_breaker.is_some() && settings.is_given(ARBITER.name) {
        let why = "set this or call quorate_options_tie_breaker, not both";
        return Err(settings.refuse(ARBITER.name, why).into());
    }
    let (own_plan, own_gate) = (plan.clone(), gate.clone());
    let mut program = schema
        .map_or_else(Program::default, Program::new)
        .with_database(given.database(DatabaseParams::default().with_half_of_memory()))
        .with_cluster(move |params| own_plan.with_callbacks(params, &own_gate))
        .with_startup(&Startup::from(plan.canceller.clone()));
    if given.is_on(COORDINATION) {
        program = program.with_tree(TreeOptions::default());
    }
    let mut node = Node::open(settings, &program)?;
    let mut db = Db::new(node.database().clone(), gate);
    if node.coordination().is_none() {
        db.services.extend(serve_tree(&db.database, given)?);
    }
    plan.register(&db.database, gate);
    node.run()?;
    db.services.insert(0, Box::new(Mutex::new(node)));
    Ok(db)
}

impl From<Error> for Failure {
    fn from(error: Error) -> Failure {
        match error {
            Error::Open(error) => error.into(),
            Error::Setting { .. } => Failure::new(QUORATE_BAD_OPTION, error),
            _ => not_opened(error),
        }
    }
}
