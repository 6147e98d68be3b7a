//! Judges a history of lists that a program in another language has recorded, such as
//! `bindings/python/tests/test_servers.py`.
//!
//! It reads the operations from its input, and prints the counts of [`Checked`], or fails.

#![allow(clippy::print_stdout)] // the counts are this program's result

use std::io;

use quorate_histories::outside::{Verdict, judge_isolation};
use quorate_histories::{Checked, History, check_isolation};

fn main() -> Result<(), String> {
    let mut history = History::default();
    history.read_from(io::stdin().lock()).map_err(|error| error.to_string())?;
    let Checked { transactions, ww, wr, rw } =
        check_isolation(&history).map_err(|error| error.to_string())?;
    if let Verdict::Bad(anomaly) = judge_isolation(&history) {
        return Err(anomaly);
    }
    println!("{transactions} {ww} {wr} {rw}");
    Ok(())
}
