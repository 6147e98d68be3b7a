//! In which sense a column takes part in `MATCH`. `matching` evaluates the operator.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Matcher {
    /// The column has the value among its elements.
    Element { is_folded: bool },
    /// The value begins with the column's text, bytes or booleans.
    Start { is_folded: bool },
    /// The address begins with as many bits of the column as the column `bits` says.
    Address { bits: usize },
}

impl Matcher {
    pub(crate) fn folding(self, is_folded: bool) -> Matcher {
        match self {
            Matcher::Element { .. } => Matcher::Element { is_folded },
            Matcher::Start { .. } => Matcher::Start { is_folded },
            Matcher::Address { .. } => self,
        }
    }
}

/// A column that SQLite has read, with the bits of its row if it is an address.
pub(crate) type Read = (usize, Option<u32>);
