//! A guest that has the schema without key suffixes, beside a node that has them.
//!
//! The guest is an engine with the plain schema, which checks every key and byte of what it is
//! sent. The judge of its own commits is a twin of the node without suffixes, which takes them
//! unconverted. The node must decide as the twin does, and come to the same records.

use std::sync::Arc;

use quorate_engine::{
    Access, Database, DatabaseParams, Handle, Isolation, Submission, Tail, Tap, Tapped,
    Transaction, dictionary_digest,
};
use quorate_kit::Random;
use quorate_kit::doubles::{Capture, apply};
use quorate_schema::{Dictionary, Value};

/// `Job` has a suffix that can change, `Note` one without an index, and `Tagged` listed keys.
const DDL: &str = "declare database d;
    class Job {
        int2 id; nullable string state; int4 rank; ref<Note> note; blob large; int8 hits;
        unique hash<id> by_id;
        tree<state> by_state then id;
        clustered tree<rank desc, state> by_rank then id;
        tree<note> by_note then id;
    };
    class Note { autoid id; nullable string state; int4 rank; tree<rank> by_rank then id; };
    class Tagged {
        int8 id; nullable string state; int4 rank; vector<int4> tags;
        unique tree<id> by_id; tree<tags> by_tag; tree<rank> by_rank then id;
    };
    class Plain { nullable string state; int4 rank; tree<rank> by_rank; };";

const CLASSES: [&str; 4] = ["Job", "Note", "Tagged", "Plain"];

struct Site {
    db: Database,
    commits: Arc<Capture>,
}

impl Site {
    /// Sites that commit to the same node need origins of their own.
    fn open(ddl: &str, origin: u128) -> Site {
        let commits = Arc::new(Capture::default());
        commits.set_origin(origin);
        let dictionary = Dictionary::parse(ddl).unwrap();
        let db = Database::open_with("d", dictionary, DatabaseParams::default(), commits.clone());
        commits.allow_patches();
        Site { db: db.unwrap(), commits }
    }

    /// A random transaction on its present state; none if it wrote nothing.
    fn transact(&self, random: &mut Random, classes: &[&str]) -> Option<Submission> {
        let mut connection = self.db.connect().unwrap();
        let isolation = *random.pick(&[Isolation::Snapshot, Isolation::Serializable]);
        let tx = connection.begin(Access::ReadWrite, isolation).unwrap();
        for _ in 0..=random.below(4) {
            let class = *random.pick(classes);
            step(&tx, class, classes.contains(&"Note"), random);
        }
        let _ = tx.commit(); // it is only captured
        self.commits.take()
    }

    fn admits(&self, submission: &Submission) -> bool {
        let applier = self.db.applier();
        applier.certify(&Tail::new(applier.applied().next()), submission).is_ok()
    }

    fn records(&self, class: &str) -> Vec<(Handle, Vec<Value>)> {
        let mut connection = self.db.connect().unwrap();
        let tx = connection.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
        tx.scan(class).unwrap().map(|(handle, record)| (handle, record.view().values())).collect()
    }
}

/// A write that finds its key taken is refused, and changes nothing.
fn step(tx: &Transaction<'_>, class: &str, has_notes: bool, random: &mut Random) {
    let rank = Value::Signed(random.below(4) as i64);
    let state = random.pick(&[Value::Null, "".into(), "a\0".into(), "waiting".into()]).clone();
    let mut values = vec![("rank", rank.clone()), ("state", state)];
    if matches!(class, "Job" | "Tagged") {
        values.push(("id", Value::Signed(random.below(200) as i64 - 100)));
    }
    if class == "Tagged" {
        let tags = (0..random.below(3)).map(|_| Value::Signed(random.below(4) as i64));
        values.push(("tags", Value::List(tags.collect())));
    }
    if class == "Job" && has_notes && random.one_in(4) {
        values.push(("note", Value::Ref(tx.insert_values("Note", &[]).unwrap().reference())));
    }
    if class == "Job" && random.one_in(8) {
        values.push(("large", Value::Bytes(vec![7; 5000])));
    }
    // The order within a group differs between the two schemas, so a record is chosen without it.
    let group = tx.cursor(class, "by_rank").unwrap().prefix(&[rank]).unwrap();
    let mut group = Vec::from_iter(group.rows().map(|row| row.0));
    group.sort_by_key(|handle| (handle.id, handle.creation));
    if group.is_empty() || random.one_in(3) {
        return drop(tx.insert_values(class, &values));
    }
    let record = *random.pick(&group);
    match random.below(6) {
        0 => tx.delete(record).unwrap(),
        1 if class == "Job" => tx.add(record, "hits", 1).unwrap(),
        _ => {
            values.retain(|_| random.one_in(2));
            drop(tx.update_fields(record, &values));
        }
    }
}

struct Guest {
    site: Site,
    tap: Tap,
    classes: &'static [&'static str],
}

impl Guest {
    fn visit(node: &Site, plain: &str, origin: u128, classes: &'static [&'static str]) -> Guest {
        let site = Site::open(plain, origin);
        let mut tap = node.db.applier().tap(usize::MAX, || {});
        tap.leave_out_key_suffixes();
        assert_eq!(tap.dictionary().to_ddl(), plain);
        if classes != CLASSES {
            tap.choose(&Vec::from_iter(classes.iter().map(|it| it.to_string())));
        }
        let mut image = site.db.applier().image_builder();
        while let Tapped::Piece(piece) = tap.take() {
            image.push(&piece).unwrap();
        }
        site.db.applier().install_built(image).unwrap();
        Guest { site, tap, classes }
    }

    fn catch_up(&mut self) {
        let applier = self.site.db.applier();
        loop {
            match self.tap.take() {
                Tapped::Commit(index, all) if self.classes == CLASSES => {
                    applier.apply(index, &all).unwrap();
                }
                Tapped::Commit(index, part) => applier.apply_part(index, &part).unwrap(),
                Tapped::Reached(index) => applier.skip(index),
                Tapped::Idle => return applier.publish(),
                other => panic!("{other:?}"),
            }
        }
    }
}

/// Returns how many of the guest's commits were admitted, and how many refused.
fn run(seed: u64) -> [u32; 2] {
    let plain = Dictionary::parse(DDL).unwrap().without_key_suffixes().to_ddl();
    let mut random = Random::new(seed);
    let (node, twin) = (Site::open(DDL, 0), Site::open(&plain, 0));
    let mut guest = Guest::visit(&node, &plain, 1, &CLASSES);
    let mut counts = [0, 0];
    for round in 2..150 {
        match random.below(20) {
            0 => {
                let classes =
                    *random.pick(&[&CLASSES[..], &CLASSES, &["Job"], &["Note", "Tagged"]]);
                guest = Guest::visit(&node, &plain, round, classes);
            }
            1..8 => guest.catch_up(),
            8..13 => {
                let seed = random.bits();
                for site in [&node, &twin] {
                    site.transact(&mut Random::new(seed), &CLASSES).map(|it| apply(&site.db, &it));
                }
            }
            _ => {
                let Some(sent) = guest.site.transact(&mut random, guest.classes) else { continue };
                let applier = node.db.applier();
                let converted = applier.try_out(&applier.add_key_suffixes(sent.encoded())).unwrap();
                let is_admitted = node.admits(&converted);
                assert!(!is_admitted || twin.admits(&sent), "a conflict went unnoticed");
                counts[usize::from(!is_admitted)] += 1;
                if is_admitted {
                    apply(&node.db, &converted);
                    apply(&twin.db, &sent);
                } else {
                    let is_current = sent.snapshot == applier.applied();
                    assert!(!is_current, "a commit was refused although nothing came between");
                }
            }
        }
        assert_eq!(node.db.state_hash(), twin.db.state_hash());
    }
    guest.catch_up();
    for class in guest.classes {
        assert_eq!(guest.site.records(class), twin.records(class));
    }
    [&node, &guest.site].iter().for_each(|site| site.db.check().unwrap());
    counts
}

#[test]
fn an_older_guest_reads_and_writes_as_beside_a_node_without_suffixes() {
    let mut counts = [0, 0];
    for seed in 0..quorate_kit::random::seeds(30) {
        println!("seed {seed}");
        let [admitted, refused] = run(seed);
        counts = [counts[0] + admitted, counts[1] + refused];
    }
    assert!(counts[0] > 500 && counts[1] > 100, "{counts:?}");
}

#[test]
fn an_index_that_only_gets_its_suffix_is_no_change_for_an_older_guest() {
    let suffixed = Dictionary::parse(DDL).unwrap();
    let wider = suffixed.including("class More { int4 n; };").unwrap();
    let db = Database::open("d", suffixed.without_key_suffixes(), DatabaseParams::default());
    let applier = db.unwrap().applier();
    let mut tap = applier.tap(usize::MAX, || {});
    tap.leave_out_key_suffixes();
    while matches!(tap.take(), Tapped::Piece(_)) {}
    let change = |to: &Dictionary| {
        let from = dictionary_digest(applier.dictionary());
        applier.switch_schema_standalone(from, &Arc::new(to.clone())).unwrap()
    };
    assert_eq!(Tapped::Reached(change(&suffixed)), tap.take());
    assert_eq!(Tapped::SchemaChanged(change(&wider)), tap.take());
    assert_eq!(tap.dictionary().to_ddl(), wider.without_key_suffixes().to_ddl());
}
