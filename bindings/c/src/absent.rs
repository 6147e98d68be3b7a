//! Stands in for the modules of the features that a build lacks, so that all functions exist.

use crate::results::{Answer, Failure, QUORATE_UNSUPPORTED};

pub(crate) fn lacks<T>(feature: &str) -> Answer<T> {
    let text =
        format!("this library was built without the feature {feature}. Install a full build");
    Err(Failure::new(QUORATE_UNSUPPORTED, text))
}

#[cfg(not(feature = "coordination"))]
pub(crate) mod coordination {
    use std::path::Path;

    use quorate::settings::Given;
    use quorate::settings::table::COORDINATION;
    use quorate::{Database, Dictionary};

    use super::{Answer, lacks};
    use crate::database::{Db, Service};
    use crate::gate::Gate;
    use crate::options::Plan;

    pub(crate) fn with_tree(_: &Dictionary) -> Answer<Dictionary> {
        lacks("coordination")
    }

    /// Any node may become the leader, which does all writes of the tree.
    pub(crate) fn serve_tree(database: &Database, given: &Given) -> Answer<Option<Service>> {
        let has = |class| database.dictionary().class_by_name(class).is_some();
        let is_needed = database.cluster().is_some() && has("ZkNode") && has("ZkFamily");
        if given.is_on(COORDINATION) || is_needed { lacks("coordination") } else { Ok(None) }
    }

    pub(crate) fn open_node(_: &Path, _: Option<Dictionary>, _: &Plan, _: &Gate) -> Answer<Db> {
        lacks("coordination")
    }
}

#[cfg(not(feature = "sql"))]
pub(crate) mod session {
    use super::{Answer, lacks};
    use crate::pointers::Out;
    use crate::sql::SqlResult;
    use crate::values::CValue;

    pub(crate) struct Session;

    impl Session {
        pub(crate) fn new(_: &quorate::Database) -> Answer<Session> {
            lacks("sql")
        }

        pub(crate) fn run(&mut self, _: Answer<(&str, &[CValue])>, _: &Out<SqlResult>) -> Answer {
            lacks("sql")
        }

        pub(crate) fn step(&mut self) -> Answer {
            lacks("sql")
        }

        pub(crate) fn column(&self, _: usize) -> Answer<CValue> {
            lacks("sql")
        }
    }
}

#[cfg(not(feature = "sql"))]
pub(crate) mod extension {
    use std::ffi::{c_char, c_int, c_void};

    use super::{Answer, lacks};

    #[derive(Default)]
    pub(crate) struct Registered(());

    impl Registered {
        pub(crate) fn close(&self) {}

        pub(crate) fn register(&self, _: &quorate::Database, _: &str) -> Answer {
            lacks("sql")
        }
    }

    pub(crate) unsafe fn load(
        _: *mut c_void,
        text: *mut *mut c_char,
        table: *const c_void,
    ) -> c_int {
        type Print = unsafe extern "C" fn(*const c_char, ...) -> *mut c_char;
        const MPRINTF: usize = 69;
        const SQLITE_ERROR: c_int = 1;
        let why = c"this library was built without the feature sql. Install a full build";
        if !text.is_null() && !table.is_null() {
            // SAFETY: SQLite gives its `sqlite3_api_routines`, and a place for the text.
            unsafe { *text = (*table.cast::<Print>().add(MPRINTF))(why.as_ptr()) };
        }
        SQLITE_ERROR
    }
}
