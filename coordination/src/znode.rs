//! The plain values that describe a znode and its changes.

use crate::acl::Acl;

/// The version that matches every version of a znode.
pub const ANY_VERSION: i32 = -1;

/// ZooKeeper's figures about a znode.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub struct Stat {
    /// The zxid that created the znode.
    pub czxid: i64,
    /// The zxid that last set its data.
    pub mzxid: i64,
    /// The time of its creation, in milliseconds since the Unix epoch.
    pub ctime: i64,
    /// The time at which its data was last set.
    pub mtime: i64,
    /// How often its data was set.
    pub version: i32,
    /// How often a child was created or deleted.
    pub cversion: i32,
    /// How often its ACL was set.
    pub aversion: i32,
    /// The session that owns it, or 0 if it is not ephemeral.
    pub ephemeral_owner: i64,
    /// The length of its data, in bytes.
    pub data_length: i32,
    /// The number of its children.
    pub num_children: i32,
    /// The zxid that last created or deleted a child.
    pub pzxid: i64,
}

/// The rule that ends a znode, if no client deletes it first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Lifetime {
    /// The znode stays.
    #[default]
    Persistent,
    /// The znode ends with its session.
    Ephemeral,
    /// The znode ends some time after its last child.
    Container,
    /// The znode ends once it has no children and was not set for so many milliseconds.
    Ttl(i64),
    /// A container until a client sets its data or its ACL; from then on the znode stays. Recipes
    /// create their paths so, since an application may store something there. Until then reads show
    /// [`Lifetime::Container`], which is all that other servers make of it. It is never numbered.
    Provisional,
}

/// The kind of a new znode.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct CreateMode {
    /// The rule that ends the znode.
    pub lifetime: Lifetime,
    /// Whether ten digits are appended to the name: the number of children created before it.
    pub is_sequential: bool,
}

impl CreateMode {
    /// A znode that stays.
    pub const PERSISTENT: Self = Self::new(Lifetime::Persistent);
    /// A znode that ends with its session.
    pub const EPHEMERAL: Self = Self::new(Lifetime::Ephemeral);
    /// A znode that ends some time after its last child.
    pub const CONTAINER: Self = Self::new(Lifetime::Container);
    /// A container that stays once a client has set its data or its ACL.
    pub const PROVISIONAL: Self = Self::new(Lifetime::Provisional);

    /// A znode with this lifetime and exactly the given name.
    pub const fn new(lifetime: Lifetime) -> Self {
        Self { lifetime, is_sequential: false }
    }

    /// The same kind, with a sequence number appended to the name.
    #[must_use]
    pub const fn sequential(self) -> Self {
        Self { is_sequential: true, ..self }
    }
}

/// A whole znode, as snapshots of a subtree and migrations carry it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Znode {
    /// Its path.
    pub path: String,
    /// Its data. ZooKeeper distinguishes null from empty.
    pub data: Option<Vec<u8>>,
    /// Its Stat, as clients see it.
    pub stat: Stat,
    /// Its ACL.
    pub acl: Vec<Acl>,
    /// The rule that ends it.
    pub lifetime: Lifetime,
    /// The number of children ever created under it, which is the next sequence number.
    pub children_created: i32,
}

/// The kind of a change, with its number in ZooKeeper's protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
#[non_exhaustive]
pub enum EventKind {
    /// The znode was created.
    Created = 1,
    /// The znode was deleted.
    Deleted = 2,
    /// The znode's data was set.
    DataChanged = 3,
    /// A child of the znode was created or deleted.
    ChildrenChanged = 4,
}

impl EventKind {
    pub(crate) fn from_number(number: i32) -> Option<Self> {
        let all = [Self::Created, Self::Deleted, Self::DataChanged, Self::ChildrenChanged];
        all.into_iter().find(|kind| *kind as i32 == number)
    }
}

/// The proof that a lock was held. See [`Tree::check_fence`](crate::Tree::check_fence).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Fence {
    /// The znode of the lock's holder.
    pub path: String,
    /// That znode's czxid. Each later holder of an exclusive lock has a greater one.
    pub token: i64,
}

impl Fence {
    /// The fence of a holder's znode, whichever client created it.
    pub fn new(path: impl Into<String>, czxid: i64) -> Self {
        Self { path: path.into(), token: czxid }
    }
}
