//! Indexes with derived keys, in runs with `--indexes`: clients claim tags, names, networks and
//! areas for a few sites, while releases of the program change the class and its indexes.
//!
//! No two sites may share any of these. A unique index sees to the tags. For the others a client
//! searches before it writes, so only the certification of searches keeps them apart. On every node
//! a scan judges that, and the answers of the searches.

use std::collections::BTreeSet;
use std::ops::Bound::Included;

use quorate_engine::{
    Access, CommitError, CommitOptions, Error, Handle, Isolation, Record, Transaction,
    TransactionId,
};
use quorate_kit::Random;
use quorate_replica::replica::{Input, Output};
use quorate_schema::{Rect, Value};

use crate::node::Process;
use crate::rng::seeded;
use crate::world::{Event, World};

const SITE: &str = "Site";
const SITES: u64 = 6;
const WORDS: [&str; 8] = ["ab", "AB", "ä", "Ä", "k", "\u{212A}", "abc", "aBc"];

/// Every other release adds a field, which converts the records. Each has another spare index.
pub(crate) fn ddl(release: usize) -> String {
    let fields: String = (0..release / 2).map(|n| format!("int1 newer{n} = 0;")).collect();
    let spare = ["tree<tags>", "tree<tags nocase desc, id>", "prefix<name>"][release % 3];
    format!(
        "class Site {{
            uint1 id; vector<string> tags; nullable string name;
            nullable uint1 addr; uint1 bits; nullable rect<double> area; {fields}
            unique hash<id> by_id; unique hash<tags nocase> by_tag; tree<name nocase> by_name;
            prefix<addr, bits> by_net; spatial<area> by_area; {spare} spare;
        }};"
    )
}

/// A process's part. It has random numbers of its own.
pub(crate) struct Claimant {
    rng: Random,
    /// The commits without an outcome.
    pub(crate) open: BTreeSet<TransactionId>,
}

impl Claimant {
    pub(crate) fn new(seed: u64) -> Self {
        Self { rng: seeded(seed), open: BTreeSet::new() }
    }
}

/// Something that only one site may have.
#[derive(Debug)]
enum Claim {
    Tag(String),
    Name(String),
    Network(u8, u8),
    Area(Rect),
}

impl Claim {
    fn any(rng: &mut Random) -> Claim {
        let [x, y, width, height] = [6, 6, 5, 5].map(|bound| rng.below(bound) as f64);
        match rng.below(4) {
            0 => Claim::Tag(rng.pick(&WORDS).to_string()),
            1 => Claim::Name(rng.pick(&WORDS).to_string()),
            2 => Claim::Network(rng.bits() as u8, rng.between(1, 3) as u8),
            _ => Claim::Area(Rect::new(x - 3.0, y, x - 3.0 + width, y + height)),
        }
    }

    fn all_of(site: &Record<'_>) -> Result<Vec<Claim>, Error> {
        let mut claims = Vec::new();
        for tag in list(site.value("tags")?) {
            let Value::Text(tag) = tag else { continue };
            claims.push(Claim::Tag(tag));
        }
        if let Value::Text(name) = site.value("name")? {
            claims.push(Claim::Name(name));
        }
        if let (Value::Unsigned(addr), Value::Unsigned(bits)) =
            (site.value("addr")?, site.value("bits")?)
        {
            claims.push(Claim::Network(addr as u8, bits as u8));
        }
        if let [Value::Double(x0), Value::Double(y0), Value::Double(x1), Value::Double(y1)] =
            list(site.value("area")?)[..]
        {
            claims.push(Claim::Area(Rect::new(x0, y0, x1, y1)));
        }
        Ok(claims)
    }

    fn collides(&self, other: &Claim) -> bool {
        match (self, other) {
            (Claim::Tag(a), Claim::Tag(b)) | (Claim::Name(a), Claim::Name(b)) => {
                a.to_lowercase() == b.to_lowercase()
            }
            (Claim::Network(a, m), Claim::Network(b, n)) => (a ^ b) >> (8 - m.min(n)) == 0,
            (Claim::Area(a), Claim::Area(b)) => a.overlaps(b),
            _ => false,
        }
    }

    /// The sites that it collides with, as the indexes say.
    fn rivals(&self, tx: &Transaction<'_>) -> Result<Vec<Handle>, Error> {
        let found: Vec<_> = match self {
            Claim::Tag(tag) => {
                Vec::from_iter(tx.find_record(SITE, "by_tag", &[tag.as_str().into()])?)
            }
            Claim::Name(name) => {
                tx.cursor(SITE, "by_name")?.prefix(&[name.as_str().into()])?.rows().collect()
            }
            Claim::Area(area) => tx.search(SITE, "by_area")?.overlapping(*area)?.collect(),
            &Claim::Network(addr, bits) => {
                let host = u8::MAX >> bits;
                let [first, last] =
                    [[addr & !host, bits + 1], [addr | host, 8]].map(|key| key.map(Value::from));
                let inside = tx.cursor(SITE, "by_net")?.range(Included(&first), Included(&last))?;
                inside
                    .rows()
                    .chain(tx.search(SITE, "by_net")?.longest_prefix((addr, bits))?)
                    .collect()
            }
        };
        Ok(found.into_iter().map(|(handle, _)| handle).collect())
    }
}

fn list(value: Value) -> Vec<Value> {
    if let Value::List(items) = value { items } else { Vec::new() }
}

/// Finds its site by key: a scan would conflict with every write, and hide the searches' part.
fn write(tx: &Transaction<'_>, rng: &mut Random) -> Result<(), Error> {
    let id = rng.below(SITES);
    let Some((handle, site)) = tx.find_record(SITE, "by_id", &[id.into()])? else {
        return tx.insert_values(SITE, &[("id", id.into())]).map(drop);
    };
    if rng.one_in(6) {
        return tx.delete(handle);
    }
    let fields = match Claim::any(rng) {
        Claim::Tag(tag) => {
            let tags = [tag.into()].into_iter().chain(list(site.value("tags")?));
            vec![("tags", Value::List(tags.take(rng.index(4)).collect()))]
        }
        claim if claim.rivals(tx)?.iter().any(|rival| *rival != handle) => return Ok(()),
        Claim::Name(name) => vec![("name", name.into())],
        Claim::Network(addr, bits) => vec![("addr", addr.into()), ("bits", bits.into())],
        Claim::Area(Rect { low, high, .. }) => {
            vec![("area", Value::List(low.into_iter().chain(high).map(Value::from).collect()))]
        }
    };
    match tx.update_fields(handle, &fields) {
        Err(Error::UniqueViolation { .. }) => Ok(()),
        other => other,
    }
}

fn judge(tx: &Transaction<'_>, probe: &Claim) -> Result<(), Box<dyn std::error::Error>> {
    let (mut held, mut expected) = (Vec::<Claim>::new(), Vec::new());
    for (handle, site) in tx.scan(SITE)? {
        let own = Claim::all_of(&site)?;
        if let Some(shared) = own.iter().find(|own| held.iter().any(|it| it.collides(own))) {
            return Err(format!("two sites have {shared:?}").into());
        }
        expected.extend(own.iter().any(|own| own.collides(probe)).then_some(handle));
        held.extend(own);
    }
    let found = probe.rivals(tx)?;
    if found.len() != expected.len() || expected.iter().any(|site| !found.contains(site)) {
        return Err(format!("{probe:?} finds {found:?}, and a scan {expected:?}").into());
    }
    Ok(())
}

impl Process {
    /// Judges its state, if the run has sites.
    pub(crate) fn judge_sites(&mut self) -> Result<(), String> {
        let Some(claimant) = &mut self.claimant else { return Ok(()) };
        let tx = self.connection.begin(Access::ReadOnly, Isolation::Snapshot).expect("it is open");
        judge(&tx, &Claim::any(&mut claimant.rng))
            .map_err(|what| format!("on {:?}: {what}", self.identity))
    }
}

impl World {
    /// Takes the outcomes of this module's commits from the outputs of a step.
    pub(crate) fn attend_claims(&mut self, slot: usize, out: &mut Vec<Output>) {
        let Some(Process { claimant: Some(Claimant { open, .. }), .. }) = &mut self.nodes[slot]
        else {
            return;
        };
        out.retain(|output| match output {
            Output::Complete { id, result: Err(CommitError::InDoubt(_)) } => !open.contains(id),
            Output::Complete { id, result } if open.remove(id) => {
                self.report.site_writes += u64::from(result.is_ok());
                false
            }
            Output::Settled { id, .. } => !open.remove(id),
            _ => true,
        });
    }

    /// The process is judged, and some of its clients write at once.
    pub(crate) fn claim(&mut self, slot: usize, life: u64) -> Result<(), String> {
        let process = self.nodes[slot].as_mut().filter(|_| self.lives[slot] == life && !self.calm);
        let Some(Process { claimant: Some(claimant), .. }) = process else { return Ok(()) };
        let wait = claimant.rng.between(1, 120);
        self.after(wait, Event::Claim { slot, life });
        for client in 0..3 {
            let is_awake = !self.is_paused(slot);
            let process = self.nodes[slot].as_mut().filter(|it| is_awake && it.was_ready);
            let Some(process) = process.filter(|it| it.replica.core().is_some()) else { break };
            if client == 0 {
                process.judge_sites()?;
            }
            let Some(claimant) = process.claimant.as_mut().filter(|it| it.open.len() < 4) else {
                break;
            };
            let tx = process.connection.begin(Access::ReadWrite, Isolation::Serializable);
            let tx = tx.map_err(|error| error.to_string())?;
            write(&tx, &mut claimant.rng).map_err(|error| error.to_string())?;
            let _ = tx.commit(); // the outcome comes from the replica
            if let Some(submission) = process.path.take() {
                claimant.open.insert(submission.id);
                self.step(slot, Input::Submit((&submission).into(), CommitOptions::default()))?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use crate::{Options, Report, run};

    #[test]
    fn sites_stay_apart_under_crashes_images_and_schema_changes() {
        let mut sum = Report::default();
        for seed in 1..=20 {
            let (report, failure) =
                run(seed, &Options { indexes: true, disks: seed == 1, ..Options::default() });
            assert!(failure.is_none(), "{}", failure.unwrap());
            sum.add(&report);
            let has_met_all = sum.crashes * sum.images * sum.dictionaries > 0;
            if seed >= 4 && sum.site_writes > 100 && has_met_all {
                return;
            }
        }
        panic!("too little has happened: {sum}");
    }
}
