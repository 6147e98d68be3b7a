//! A transaction together with the connection it runs on. SQL has the type, and can hand one over.

pub(crate) use quorate_sql::Own as Running;
