//! Schema changes by SQL, and the check that every process sees their result.

use quorate_kit::{Result, Trouble};

use crate::cluster::Cluster;
use crate::protocol::Order;

/// A part of the schema that SQL can add and drop. The field and the index are the large class's.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Part {
    Class,
    Field,
    Index,
}

/// The parts that were added. Each is there once at most.
#[derive(Debug, Default)]
pub(crate) struct Additions {
    /// How often each part was added or dropped. It is there while its count is odd.
    changes: [u64; 3],
}

impl Additions {
    pub(crate) fn has(&self, part: Part) -> bool {
        self.changes[part as usize] % 2 == 1
    }
}

impl Part {
    /// A class or field gets a new name whenever it is added. An index is known by its fields, so a
    /// guest would go on showing its former name.
    fn name(self, change: u64) -> String {
        match self {
            Part::Class => format!("added_class_{}_", change / 2),
            Part::Field => format!("added_field_{}_", change / 2),
            Part::Index => "added_index".to_owned(),
        }
    }
}

impl Cluster {
    /// Adds the part at this node, or drops it if it is there.
    pub(crate) fn toggle(&mut self, node: usize, part: Part) -> Result<()> {
        let name = part.name(self.additions.changes[part as usize]);
        let statement = match (part, self.additions.has(part)) {
            (Part::Class, false) => format!("CREATE TABLE {name} (id INTEGER PRIMARY KEY)"),
            (Part::Class, true) => format!("DROP TABLE {name}"),
            (Part::Field, false) => format!("ALTER TABLE Item ADD COLUMN {name} INTEGER DEFAULT 7"),
            (Part::Field, true) => format!("ALTER TABLE Item DROP COLUMN {name}"),
            (Part::Index, false) => format!("CREATE INDEX {name} ON Item (stamp)"),
            (Part::Index, true) => format!("DROP INDEX {name}"),
        };
        self.sql(node, statement)?;
        self.additions.changes[part as usize] += 1;
        Ok(())
    }

    /// Checks that every process shows the last change of each part.
    pub(crate) fn check_schema(&mut self) -> Result<()> {
        for part in [Part::Class, Part::Field, Part::Index] {
            let Some(last) = self.additions.changes[part as usize].checked_sub(1) else { continue };
            let (name, wanted) = (part.name(last), self.additions.has(part));
            let query = format!("SELECT count(*) FROM sqlite_master WHERE instr(sql, '{name}')");
            for number in self.everyone() {
                if (self.sql(number, query.clone())? != Some(0)) != wanted {
                    let fault = if wanted { "lacks" } else { "still has" };
                    return Err(Trouble::new(format!("process {number} {fault} {name}")));
                }
            }
        }
        Ok(())
    }

    /// Runs a statement, and returns its first value if that is a number.
    pub(crate) fn sql(&mut self, number: usize, statement: String) -> Result<Option<i64>> {
        self.ask(number, &Order::Sql(statement))
    }
}
