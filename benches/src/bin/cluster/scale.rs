//! The cost of more nodes: clusters of several sizes take turns, as contenders do.
//!
//! All nodes share the processors of this machine. So this measures the work that each node adds,
//! not the time that more machines would take.

use quorate_benches::clusters::nodes::Nodes;
use quorate_benches::clusters::{AnyError, Cluster};
use quorate_benches::keep;
use serde::Serialize;

use crate::arguments::Plan;
use crate::contest::measure;
use crate::results::{self, Row};

const SIZES: [usize; 4] = [1, 3, 5, 7];

/// A row that says how many nodes there were.
#[derive(Serialize)]
struct Sized {
    nodes: usize,
    #[serde(flatten)]
    row: Row,
}

pub(crate) fn run(plan: &Plan) -> Result<(), AnyError> {
    let start = |nodes| Ok(Box::new(Nodes::start(nodes, None)?) as Box<dyn Cluster>);
    let mut clusters = SIZES.into_iter().map(start).collect::<Result<Vec<_>, AnyError>>()?;
    let rows = measure(plan, &mut clusters)?;
    println!("{}", results::table(&rows));
    if plan.is_whole {
        let sized = rows.into_iter().map(|row| Sized { nodes: row.nodes, row });
        keep("cluster-scale", &sized.collect::<Vec<_>>())?;
    }
    Ok(())
}
