//! ZooKeeper's tree and protocol on a Quorate database.
//!
//! Any node can serve ZooKeeper's clients, and the application that embeds the node has the same
//! tree in its own transactions. This crate uses no crate below the public crate `quorate`.
//!
//! ```
//! use quorate::{Database, Dictionary, Isolation, Options};
//! use quorate_coordination::{Acl, CreateMode, ServeZooKeeper, ServerOptions, with_tree};
//!
//! let own = Dictionary::parse("declare database shop; class Order { string item; };")?;
//! let database = Database::open("shop", with_tree(&own)?, Options::default())?;
//! let server = database.serve_zookeeper("127.0.0.1:0", ServerOptions::default())?;
//!
//! // A record and a znode are committed together, and clients' watches fire.
//! let coordination = server.coordination();
//! database.transact(Isolation::Serializable, |tx| {
//!     tx.insert_values("Order", &[("item", "tea".into())])?;
//!     let mode = CreateMode::PERSISTENT.sequential();
//!     Ok(coordination.write(tx, |tree| tree.create("/order-", Some(b"tea"), Acl::OPEN, mode))?)
//! })?;
//! assert_eq!(coordination.read(|tree| tree.children("/"))?, ["order-0000000000", "zookeeper"]);
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```
#![cfg_attr(doctest, doc = include_str!("../../docs/coordination/overview.md"))]

mod acl;
mod clients;
mod coordination;
#[doc(hidden)]
pub mod ensemble;
mod error;
mod guest;
mod heartbeat;
mod leader;
mod liveness;
pub mod migration;
mod options;
mod path;
pub mod recipes;
mod server;
mod session;
mod tree;
mod wire;
mod znode;

pub use acl::{Acl, Id};
pub use coordination::Coordination;
pub use error::{Error, ErrorCode};
pub use heartbeat::Mode;
pub use leader::QUEUE;
pub use options::{Membership, REQUEST_BYTES_MAX, Reconfig, SaslUsers, ServerOptions, TreeOptions};
pub use path::{CONFIG_PATH, PATH_BYTES_MAX};
#[doc(hidden)]
pub use server::ReportPort;
pub use server::{
    AdminOptions, ClientAuth, ClientTls, KeyStore, Port, ServeZooKeeper, Server, TlsOptions,
};
pub use session::{
    Lease, Op, OpResult, Session, SessionOptions, SessionState, SessionTls, Subtree, Watch,
    WatchEvent, WatchMode,
};
pub use tree::{Totals, Tree, TreeWriter, tree_dictionary, with_tree};
pub use znode::{ANY_VERSION, CreateMode, EventKind, Fence, Lifetime, Stat, Znode};
