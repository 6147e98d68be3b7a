//! What a program adds to the settings: its schema, its procedures, and its own parameters.

use std::fmt;

use quorate::{ClusterParams, Database, DatabaseParams, Dictionary};
use quorate_coordination::TreeOptions;

use crate::options;
use crate::startup::Startup;

type Register = Box<dyn FnOnce(&Database) + Send>;
type Tune = Box<dyn Fn(ClusterParams) -> ClusterParams + Send>;

/// The part of a node that no file can hold. `Program::default()` has the schema of the key
/// `schema`, or none.
pub struct Program {
    pub(crate) dictionary: Option<Dictionary>,
    pub(crate) register: Option<Register>,
    pub(crate) tune: Option<Tune>,
    pub(crate) database: DatabaseParams,
    pub(crate) tree: Option<TreeOptions>,
    pub(crate) startup: Startup,
    pub(crate) is_absent: bool,
}

impl Default for Program {
    fn default() -> Self {
        Self {
            dictionary: None,
            register: None,
            tune: None,
            database: DatabaseParams::default().with_half_of_memory(),
            tree: None,
            startup: Startup::default(),
            is_absent: false,
        }
    }
}

impl Program {
    /// An application with its own schema. If the settings name a schema too, the two must be
    /// equal.
    pub fn new(dictionary: Dictionary) -> Self {
        Self { dictionary: Some(dictionary), ..Self::default() }
    }

    /// No application, as in `quorate serve`: the node leaves leadership to nodes that have one. It
    /// has a server's defaults for `max_guests` and `max_connections`.
    pub fn absent() -> Self {
        let usual = Self::default();
        let database = options::of_a_server().database(usual.database.clone());
        Self { is_absent: true, database, ..usual }
    }

    /// `register` is called once, before the node can become the leader, for
    /// [`Database::register`].
    #[must_use]
    pub fn with_procedures(mut self, register: impl FnOnce(&Database) + Send + 'static) -> Self {
        self.register = Some(Box::new(register));
        self
    }

    /// The engine's parameters; by default with half of the machine's memory. Keys such as `memory`
    /// override them.
    #[must_use]
    pub fn with_database(mut self, params: DatabaseParams) -> Self {
        self.database = params;
        self
    }

    /// `tune` gets the parameters that the settings have made, and may change them, or add
    /// callbacks.
    #[must_use]
    pub fn with_cluster(
        mut self,
        tune: impl Fn(ClusterParams) -> ClusterParams + Send + 'static,
    ) -> Self {
        self.tune = Some(Box::new(tune));
        self
    }

    /// Adds the znode tree, also without the key `zookeeper`; see
    /// [`Node::coordination`](crate::Node::coordination).
    #[must_use]
    pub fn with_tree(mut self, options: TreeOptions) -> Self {
        self.tree = Some(options);
        self
    }

    /// Lets other threads watch and cancel the start.
    #[must_use]
    pub fn with_startup(mut self, startup: &Startup) -> Self {
        self.startup = startup.clone();
        self
    }
}

impl fmt::Debug for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Program").field("database", &self.database).finish_non_exhaustive()
    }
}
