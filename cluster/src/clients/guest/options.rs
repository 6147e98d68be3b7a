//! How a guest visits a cluster.

use std::sync::Arc;
use std::time::Duration;

use quorate_engine::DatabaseParams;
use quorate_schema::Dictionary;

use crate::cancel::Canceller;
use crate::credentials::Credentials;
use crate::fresh::Freshness;
use crate::limits::LIMIT_MAX;

/// The options of [`Database::visit`](crate::Database::visit). The default is a guest without
/// credentials that holds all classes and may write.
#[derive(Clone, Debug)]
pub struct GuestOptions {
    pub(super) credentials: Credentials,
    pub(super) classes: Option<Vec<String>>,
    pub(super) coming_class: Option<String>,
    pub(super) timeout: Duration,
    pub(super) read_only: bool,
    pub(super) freshness: Option<Freshness>,
    pub(super) max_age: Option<Duration>,
    pub(super) addresses: Option<Vec<String>>,
    pub(super) database: DatabaseParams,
    pub(super) canceller: Option<Canceller>,
    pub(super) schema: Option<Arc<Dictionary>>,
    pub(super) first_addresses: Vec<String>,
}

impl Default for GuestOptions {
    fn default() -> Self {
        Self {
            credentials: Credentials::default(),
            classes: None,
            coming_class: None,
            timeout: Duration::from_secs(10),
            read_only: false,
            freshness: None,
            max_age: None,
            addresses: None,
            database: DatabaseParams::default().with_half_of_memory(),
            canceller: None,
            schema: None,
            first_addresses: Vec::new(),
        }
    }
}

impl GuestOptions {
    /// The certificate and the secret that give the guest its [role](crate::UserRole).
    #[must_use]
    pub fn with_credentials(mut self, credentials: Credentials) -> Self {
        self.credentials = credentials;
        self
    }

    /// Holds only these classes: no record of another one is sent, and using one is
    /// [`Error::NotChosen`](quorate_engine::Error::NotChosen). Without any name the guest gets only
    /// the schema.
    #[must_use]
    pub fn with_classes<S: Into<String>>(mut self, classes: impl IntoIterator<Item = S>) -> Self {
        self.classes = Some(classes.into_iter().map(Into::into).collect());
        self
    }

    /// Holds only a class that does not exist yet, from the moment at which it does.
    #[doc(hidden)]
    #[must_use]
    pub fn with_coming_class(mut self, name: &str) -> Self {
        (self.classes, self.coming_class) = (Some(Vec::new()), Some(name.to_owned()));
        self
    }

    /// How long `visit` waits for a node, or for more of the data; default 10 s. It is also the
    /// default limit of commits, fresh reads and requests for outcomes.
    #[must_use]
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout.clamp(Duration::from_millis(1), LIMIT_MAX);
        self
    }

    /// If true, commits that write replicated classes fail with
    /// [`CommitError::ReadOnlyGuest`](quorate_engine::CommitError::ReadOnlyGuest). That guards
    /// against mistakes; only the role reader takes the right away.
    #[must_use]
    pub fn with_read_only(mut self, read_only: bool) -> Self {
        self.read_only = read_only;
        self
    }

    /// The freshness of the transactions that name none; default [`Freshness::Local`]. A guest has
    /// no read lease, so with [`Freshness::Current`] each transaction asks its node.
    #[must_use]
    pub fn with_freshness(mut self, freshness: Freshness) -> Self {
        self.freshness = Some(freshness);
        self
    }

    /// Once the copy may lack a commit that is older than this, transactions fail with
    /// [`BeginError::TooOld`](quorate_engine::BeginError::TooOld). By default any age will do.
    #[must_use]
    pub fn with_max_age(mut self, max_age: Duration) -> Self {
        self.max_age = Some(max_age);
        self
    }

    /// The other nodes that the guest may use, from the start, in place of the cluster's node list:
    /// for a guest that reaches the nodes by other addresses than they use among themselves. With
    /// an empty list it only ever uses the address that it visits.
    #[must_use]
    pub fn with_addresses<S: Into<String>>(mut self, others: impl IntoIterator<Item = S>) -> Self {
        self.addresses = Some(others.into_iter().map(Into::into).collect());
        self
    }

    /// Further nodes that `visit` tries in turn. Unlike [`GuestOptions::with_addresses`] they do
    /// not replace the cluster's list.
    #[doc(hidden)]
    #[must_use]
    pub fn with_first_addresses(mut self, others: Vec<String>) -> Self {
        self.first_addresses = others;
        self
    }

    /// Shows the data under the names of this schema, however it is renamed.
    #[doc(hidden)]
    #[must_use]
    pub fn with_names_of(mut self, schema: Arc<Dictionary>) -> Self {
        self.schema = Some(schema);
        self
    }

    /// The parameters of the copy. By default it may grow to half of the machine's memory.
    #[must_use]
    pub fn with_database(mut self, params: DatabaseParams) -> Self {
        self.database = params;
        self
    }

    /// Lets another thread end the wait of `visit` for the data.
    #[must_use]
    pub fn with_canceller(mut self, canceller: Canceller) -> Self {
        self.canceller = Some(canceller);
        self
    }
}
