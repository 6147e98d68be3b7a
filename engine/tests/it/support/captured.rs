//! A database that keeps its commits for the test, which applies them at a time of its choice.

use std::sync::Arc;

use quorate_engine::{Database, DatabaseParams, TransactionId};
use quorate_kit::doubles::Capture;
use quorate_schema::Dictionary;

/// Opens a database on a [`Capture`] with a low water mark that trails the sequence by 20.
pub(crate) fn open(ddl: &str, params: DatabaseParams) -> (Database, Arc<Capture>) {
    let capture = Arc::new(Capture::default());
    capture.set_numbering(|sequence| {
        (TransactionId { origin: 5, sequence }, sequence.saturating_sub(20))
    });
    let dictionary = Dictionary::parse(ddl).unwrap();
    (Database::open_with("captured", dictionary, params, capture.clone()).unwrap(), capture)
}
