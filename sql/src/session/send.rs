//! Why a session may move between threads.
#![allow(unsafe_code)] // the compiler cannot see who owns the pointers of SQLite

use rusqlite::Connection;

use crate::Session;

// SAFETY: a session is not `Send` by itself for its `Rc`s, the pointers of SQLite, and cursors that
// borrow its transaction. Every owner of these is inside the session or its SQLite connections, no
// method gives one out, and `Rows` borrows the session exclusively. So all of them change threads
// together. SQLite allows that in its multi-thread mode, and the engine's types allow it as checked
// below.
unsafe impl Send for Session {}

const _: () = {
    const fn is_send<T: Send>() {}
    is_send::<(Connection, quorate::Connection, quorate::Transaction<'static>)>();
};
