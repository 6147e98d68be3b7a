//! The arbiter of a pair, as a program names it: a server's address, or a register of its own.

use std::sync::Arc;
use std::{fmt, io};

/// Decides which node of a pair continues when the two cannot reach each other.
///
/// Set the same one on both nodes, with [`with_arbiter`](crate::ClusterParams::with_arbiter). It
/// takes no part in commits, and holds no data.
#[derive(Clone)]
#[non_exhaustive]
pub enum Arbiter {
    /// The address of a `quorate arbiter`: `host:port`, `[ipv6]:port` or `unix:/path`.
    Address(String),
    /// The application's own register.
    TieBreaker(Arc<dyn TieBreaker>),
}

/// One register that both nodes of a pair reach, such as a block on a shared disk or an object with
/// conditional writes. Its content is a line of ASCII of at most [`Arbiter::BYTES_MAX`] bytes.
///
/// **The register must never go back** to an earlier content, as a cache, a lagging replica or a
/// restored backup would make it: both nodes could then continue separately. It may lose its
/// content.
///
/// A node calls from one thread of its own, reads once a second, and writes once a minute.
/// Each pair needs its own register.
///
/// ```
/// use std::{io, sync::Mutex};
///
/// /// For two nodes in one process, as in a test.
/// #[derive(Default)]
/// struct InMemory(Mutex<Vec<u8>>);
///
/// # mod quorate { pub use quorate_cluster::*; }
/// impl quorate::TieBreaker for InMemory {
///     fn read(&self) -> io::Result<Vec<u8>> {
///         Ok(self.0.lock().unwrap().clone())
///     }
///
///     fn compare_and_swap(&self, expected: &[u8], new: &[u8]) -> io::Result<bool> {
///         let mut content = self.0.lock().unwrap();
///         let is_expected = *content == expected;
///         if is_expected {
///             *content = new.to_vec();
///         }
///         Ok(is_expected)
///     }
/// }
/// ```
pub trait TieBreaker: Send + Sync + 'static {
    /// The content, which is empty if it was never written. Zero bytes may follow it.
    ///
    /// # Errors
    ///
    /// Any; the node's status shows it, and the node asks again.
    fn read(&self) -> io::Result<Vec<u8>>;

    /// Replaces the content by `new` if it equals `expected`, in one atomic step for both machines.
    /// Returns true once `new` is durable, and false if the content was another.
    ///
    /// # Errors
    ///
    /// As [`read`](Self::read). The write may have happened or not.
    fn compare_and_swap(&self, expected: &[u8], new: &[u8]) -> io::Result<bool>;
}

impl Arbiter {
    /// The longest content that a node writes to a register, bytes.
    pub const BYTES_MAX: usize = crate::limits::REGISTER_BYTES_MAX;

    /// The application's own register.
    pub fn tie_breaker(register: impl TieBreaker) -> Self {
        Self::TieBreaker(Arc::new(register))
    }

    /// The server's address; none for a tie-breaker.
    pub fn address(&self) -> Option<&str> {
        match self {
            Self::Address(address) => Some(address),
            Self::TieBreaker(_) => None,
        }
    }
}

impl From<&str> for Arbiter {
    fn from(address: &str) -> Self {
        Self::Address(address.to_owned())
    }
}

impl From<String> for Arbiter {
    fn from(address: String) -> Self {
        Self::Address(address)
    }
}

impl fmt::Debug for Arbiter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => f.debug_tuple("Address").field(address).finish(),
            Self::TieBreaker(_) => f.write_str("TieBreaker"),
        }
    }
}
