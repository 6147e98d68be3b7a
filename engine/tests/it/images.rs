//! Images in pieces: for any state and size of the pieces, the built database equals the source and
//! continues alike. A piece that is not the next piece of the image is refused with its own error.

use std::sync::Arc;

use crate::support::captured;
use quorate_engine::{
    Access, Database, DatabaseParams, Handle, ImageBuilder, ImageError, Index, Isolation,
    Malformed, Refusal, Submission, Tail, Transaction, TransactionId,
};
use quorate_kit::Random;
use quorate_kit::doubles::Capture;
use quorate_schema::{Dictionary, Value};

const DDL: &str = "
declare database images;
class Empty { unsigned<1> n; tree<n> by_n; };
class Plain { unsigned<2> n; };
class Item {
    unsigned<4> k;
    nullable string s;
    ref<Item> link;
    autoid a;
    unique tree<k> by_k;
    unique tree<s> by_s;
    hash<link> by_link;
    unique tree<a desc> by_a;
};
local class Note { string text; };
";

/// A database that is written to at random.
struct Source {
    db: Database,
    path: Arc<Capture>,
    /// The write set at each log index; empty for an item without one.
    log: Vec<Arc<[u8]>>,
    /// Submissions that were never applied, to ask the certifier about.
    probes: Vec<Submission>,
    random: Random,
    items: Vec<Handle>,
    next_k: u64,
}

impl Drop for Source {
    fn drop(&mut self) {
        self.path.stop_deciding(); // else the two hold each other
    }
}

fn params() -> DatabaseParams {
    DatabaseParams::default().with_history_bytes(64 << 10)
}

/// As a node of a cluster: it certifies as the source does.
fn empty() -> Database {
    captured::open(DDL, params()).0
}

impl Source {
    fn new(seed: u64) -> Source {
        let (db, path) = captured::open(DDL, params());
        path.set_numbering(|sequence| {
            (TransactionId { origin: u128::from(sequence % 3), sequence }, 0)
        });
        path.apply_to(&db);
        let (log, probes, random) = (Vec::new(), Vec::new(), Random::xorshift53(seed));
        Source { db, path, log, probes, random, items: Vec::new(), next_k: 0 }
    }

    /// One transaction of a few operations, or another item that takes a log index.
    fn step(&mut self) {
        let applier = self.db.applier();
        let index = applier.applied().next();
        let id = TransactionId { origin: 99, sequence: index.0 };
        match self.random.below(40) {
            0 => applier.fence(index, id),
            1 => applier.note(index, id, index.0.saturating_sub(30)),
            2 => applier.skip(index),
            _ => return self.transaction(),
        }
        applier.publish();
        // So that copies can follow: an item without a write set.
        self.log.push([].into());
    }

    fn transaction(&mut self) {
        let mut connection = self.db.connect().unwrap();
        let tx = connection.begin(Access::ReadWrite, Isolation::Serializable).unwrap();
        let mut inserted = Vec::new();
        for _ in 0..=self.random.below(4) {
            let victim = self.random.below(self.items.len().max(1) as u64) as usize;
            match (self.random.below(8), self.items.get(victim).copied()) {
                (0 | 1, Some(item)) => {
                    let link = ("link", Value::Ref(self.random.pick(&self.items).reference()));
                    let _ = tx.update_fields(item, &[link]);
                }
                (2 | 3, Some(item)) => {
                    tx.delete(item).unwrap();
                    self.items.swap_remove(victim);
                }
                (4, _) => drop(tx.insert_values("Plain", &[("n", Value::Unsigned(7))]).unwrap()),
                _ => inserted.push(self.insert(&tx)),
            }
        }
        let committed = tx.commit().unwrap();
        self.log.extend(self.path.take().map(|submission| submission.write_set));
        self.items.extend(inserted.into_iter().map(|item| committed.resolve(item).unwrap()));
    }

    fn insert(&mut self, tx: &Transaction<'_>) -> Handle {
        self.next_k += 1;
        let spread = self.next_k.wrapping_mul(2_654_435_761) % (1 << 32);
        let length = self.random.below(60) as usize;
        let s = match self.random.below(3) {
            0 => Value::Null,
            _ => Value::Text(format!("{}{spread}", "x".repeat(length))),
        };
        tx.insert_values("Item", &[("k", Value::Unsigned(spread)), ("s", s)]).unwrap()
    }

    /// Transactions that read and write at this snapshot and are not applied, as probes.
    fn probe(&mut self) {
        self.path.stop_deciding();
        let mut connection = self.db.connect().unwrap();
        let tx = connection.begin(Access::ReadWrite, Isolation::Serializable).unwrap();
        if let Some(item) = self.items.first() {
            let _ = tx.update_fields(*item, &[]);
        }
        if self.random.one_in(2) {
            let _ = tx.cursor("Item", "by_k").unwrap().first();
        }
        self.insert(&tx);
        tx.commit().unwrap_err();
        self.probes.extend(self.path.take());
        self.path.apply_to(&self.db);
    }

    fn pieces(&mut self) -> Vec<Arc<[u8]>> {
        let (objects, bytes) = limits(&mut self.random);
        pieces(&self.db, objects, bytes)
    }
}

/// How big pieces are: sometimes as small as can be.
fn limits(random: &mut Random) -> (usize, usize) {
    let objects = *random.pick(&[1, 2, 7, 50, usize::MAX]);
    (objects, *random.pick(&[1, 100, 1000, 20_000, usize::MAX]))
}

fn pieces(db: &Database, max_objects: usize, max_bytes: usize) -> Vec<Arc<[u8]>> {
    let mut stream = db.applier().image_stream();
    let pieces = std::iter::from_fn(|| stream.next_piece(max_objects, max_bytes)).collect();
    assert!(stream.next_piece(max_objects, max_bytes).is_none(), "a piece after the last");
    pieces
}

fn built(db: &Database, pieces: &[Arc<[u8]>]) -> ImageBuilder {
    let mut builder = db.applier().image_builder();
    for piece in pieces {
        assert!(!builder.is_complete());
        builder.push(piece).unwrap();
    }
    assert!(builder.is_complete());
    assert_eq!(builder.objects(), builder.objects_expected());
    builder
}

fn installed(pieces: &[Arc<[u8]>]) -> Database {
    let db = empty();
    db.applier().install_built(built(&db, pieces)).unwrap();
    db
}

fn assert_equal(copy: &Database, source: &Database) {
    copy.check().unwrap();
    let (copied, original) = (copy.applier(), source.applier());
    assert_eq!(copied.applied(), original.applied());
    assert_eq!(copied.state_hash(), original.state_hash());
    assert_eq!(copy.statistics().used_bytes, source.statistics().used_bytes);
    // Everything that an image holds, tables that no hash covers among it.
    assert!(pieces(copy, usize::MAX, usize::MAX) == pieces(source, usize::MAX, usize::MAX));
}

/// Checks that both decide each probe alike. Counts admissions, conflicts and old snapshots.
fn decisions(copy: &Database, source: &Database, probes: &[Submission]) -> [usize; 3] {
    let mut seen = [0; 3];
    for probe in probes {
        let tail = Tail::new(source.applier().applied().next());
        let decision = source.applier().certify(&tail, probe);
        assert_eq!(copy.applier().certify(&tail, probe), decision, "{}", probe.id);
        seen[match decision {
            Ok(_) => 0,
            Err(Refusal::Conflict) => 1,
            Err(Refusal::SnapshotTooOld { .. }) => 2,
            Err(other) => panic!("{other}"),
        }] += 1;
    }
    seen
}

/// Applies the source's log after `from`.
fn follow(copy: &Database, source: &Source, from: Index) {
    let applier = copy.applier();
    for (position, write_set) in source.log.iter().enumerate().skip(from.0 as usize) {
        let index = Index(position as u64 + 1);
        if write_set.is_empty() {
            let id = TransactionId { origin: 99, sequence: index.0 };
            // The source's outcome shows which of the three kinds of item it was.
            match source.db.applier().outcome(id) {
                quorate_engine::Outcome::NotCommitted => applier.fence(index, id),
                quorate_engine::Outcome::Committed(_) => {
                    applier.note(index, id, index.0.saturating_sub(30));
                }
                _ => applier.skip(index),
            }
        } else {
            applier.apply(index, write_set).unwrap();
        }
    }
    applier.publish();
}

#[test]
fn pieces_keep_their_limits_and_together_are_about_as_big_as_foretold() {
    let mut source = Source::new(5);
    (0..400).for_each(|_| source.step());
    let stream = source.db.applier().image_stream();
    let records: u64 = source.db.statistics().classes.iter().map(|class| class.records).sum();
    assert!(stream.objects() > 5 * records, "{} objects", stream.objects());
    for max_bytes in [300, 1000, 50_000] {
        let pieces = pieces(&source.db, usize::MAX, max_bytes);
        let sizes: Vec<usize> = pieces.iter().map(|piece| piece.len()).collect();
        assert!(sizes.iter().all(|size| *size <= max_bytes), "{sizes:?}");
        let whole: usize = sizes.iter().sum::<usize>() - 12 * pieces.len();
        let foretold = stream.total_bytes() as usize;
        assert!(foretold > whole * 9 / 10 && foretold < whole * 2, "{foretold} for {whole}");
    }
    let tiny = pieces(&source.db, 1, usize::MAX);
    assert!(tiny.len() as u64 * 2 >= stream.objects(), "{} pieces", tiny.len());
}

/// Pushes pieces until one is refused; then the builder must be of no use, and nothing changed.
fn refused(pieces: &[Arc<[u8]>]) -> ImageError {
    let db = empty();
    let before = db.state_hash();
    let mut builder = db.applier().image_builder();
    let error = pieces.iter().find_map(|piece| builder.push(piece).err());
    if let Some(error) = &error {
        assert!(!builder.is_complete());
        assert!(pieces.iter().all(|piece| builder.push(piece).as_ref() == Err(error)));
    }
    let at_end = db.applier().install_built(builder).map(|index| index.0).unwrap_err();
    assert_eq!((db.state_hash(), db.visible_index()), (before, Index(0)));
    assert!(error.is_none() || error.as_ref() == Some(&at_end));
    at_end
}

#[test]
fn pieces_that_are_not_the_next_one_are_refused_by_name() {
    let mut source = Source::new(9);
    (0..300).for_each(|_| source.step());
    let whole = pieces(&source.db, usize::MAX, 2000);
    source.step();
    let later = pieces(&source.db, usize::MAX, 2000);
    let mut random = Random::xorshift53(9);
    for _ in 0..200 {
        let at = random.below(whole.len() as u64 - 1) as usize + 1;
        let mut swapped = whole.clone();
        swapped.swap(at - 1, at);
        let (number, before) = (at as u32, at as u32 - 1);
        assert_eq!(refused(&swapped), ImageError::OutOfOrder { expected: before, found: number });
        let mut repeated = whole.clone();
        repeated.insert(at, Arc::clone(&whole[at - 1]));
        assert_eq!(refused(&repeated), ImageError::OutOfOrder { expected: number, found: before });
        let mut lost = whole.clone();
        lost.remove(at - 1);
        assert_eq!(refused(&lost), ImageError::OutOfOrder { expected: before, found: number });
        let mut mixed = whole.clone();
        mixed[at] = Arc::clone(&later[at]);
        assert_eq!(refused(&mixed), ImageError::OtherImage { piece: number });
        let cut = &whole[..at];
        assert_eq!(refused(cut), ImageError::Incomplete);
        let mut short = whole.clone();
        let end = random.below(whole[at].len() as u64) as usize;
        short[at] = whole[at][..end].into();
        let is_damage =
            |error| matches!(error, ImageError::Checksum { .. } | ImageError::Malformed(_));
        assert!(is_damage(refused(&short)));
        let mut corrupted = whole[at].to_vec();
        corrupted[end] ^= 1 << random.below(8);
        let mut with_bits = whole.clone();
        with_bits[at] = corrupted.into();
        assert!(matches!(refused(&with_bits), ImageError::Checksum { .. }));
    }
    let mut longer = whole.clone();
    longer.push(Arc::clone(&whole[0]));
    assert!(matches!(refused(&longer), ImageError::OutOfOrder { .. }));
    assert_eq!(refused(&[]), ImageError::Incomplete);
    assert_eq!(
        refused(&[Arc::from(&b"short"[..])]),
        Malformed { what: "a piece shorter than its frame", offset: 0 }.into()
    );
}

#[test]
fn an_image_of_another_dictionary_or_an_older_state_is_not_installed() {
    let mut source = Source::new(3);
    (0..50).for_each(|_| source.step());
    let old = source.pieces();
    source.step();
    let error = source.db.applier().install_built(built(&source.db, &old)).unwrap_err();
    assert!(matches!(error, ImageError::Older { .. }), "{error}");

    let other = Dictionary::parse("declare database other; class A { string s; };").unwrap();
    let other = Database::open("other", other, params()).unwrap();
    let mut builder = other.applier().image_builder();
    assert_eq!(builder.push(&old[0]), Err(ImageError::OtherDictionary));
    // Complete, but built beside a database with another dictionary.
    assert_eq!(
        other.applier().install_built(built(&source.db, &old)),
        Err(ImageError::OtherDictionary)
    );
    assert_eq!(other.visible_index(), Index(0));
}

/// The pieces are short and many, so that most of them pass through the other threads.
#[test]
fn pieces_that_are_loaded_side_by_side_give_the_same_state_or_the_first_error() {
    let mut source = Source::new(5);
    (0..300).for_each(|_| source.step());
    let ddl = "declare database images; class Row { unsigned<8> k; string s;
        unique hash<k> by_k; tree<s> by_s; };";
    let open = |ddl: &str| Database::open("images", Dictionary::parse(ddl).unwrap(), params());
    let rows = open(ddl).unwrap();
    let fill = |tx: &Transaction<'_>| {
        (0..8_000).try_for_each(|k: u64| {
            let s = Value::Text(format!("{:040}", k * 7919 % 5000));
            tx.insert_values("Row", &[("k", Value::Unsigned(k)), ("s", s)]).map(drop)
        })
    };
    rows.connect().unwrap().transact(Isolation::Snapshot, |tx| fill(tx)).unwrap();
    let clustered = ddl.replace("tree<s>", "clustered tree<s>");
    let copies = [open(ddl).unwrap(), open(&clustered).unwrap(), empty()];
    for (copy, source) in copies.iter().zip([&rows, &rows, &source.db]) {
        let pieces: Vec<Vec<u8>> = pieces(source, 300, 9000).iter().map(|it| it.to_vec()).collect();
        let mut builder = copy.applier().image_builder();
        builder.push_all(pieces.iter().cloned()).unwrap();
        copy.applier().install_built(builder).unwrap();
        copy.check().unwrap();
        assert_eq!(copy.state_hash(), source.state_hash());

        let (mut builder, lost) = (copy.applier().image_builder(), pieces.len() - 2);
        let others = pieces[..lost].iter().chain(&pieces[lost + 1..]).chain(&pieces);
        let refused = builder.push_all(others.cloned());
        let (expected, found) = (lost as u32, lost as u32 + 1);
        assert_eq!(refused, Err(ImageError::OutOfOrder { expected, found }));
        assert_eq!(copy.applier().install_built(builder), refused.map(|()| Index(0)));
    }
}

mod slow {
    use super::*;

    #[test]
    fn a_database_built_from_pieces_equals_its_source_and_continues_alike() {
        let mut seen = [0; 3];
        for seed in 1..=30 {
            let mut source = Source::new(seed);
            let steps = *source.random.pick(&[0, 1, 30, 200, 900]);
            for step in 0..steps {
                source.step();
                if step % 50 == 0 {
                    source.probe();
                }
            }
            // Most copies are clustered, each time by another index; the source is not.
            let key = ["<k>", "<s>", "<a desc>", "<none>"][seed as usize % 4];
            let ddl = DDL.replace(&format!("tree{key}"), &format!("clustered tree{key}"));
            let copy = captured::open(&ddl, params()).0;
            copy.applier().install_built(built(&copy, &source.pieces())).unwrap();
            assert_equal(&copy, &source.db);
            // The copy follows the source's log from here on.
            for _ in 0..4 {
                let from = copy.applier().applied();
                (0..150).for_each(|_| source.step());
                source.probe();
                follow(&copy, &source, from);
                assert_equal(&copy, &source.db);
                let of_run = decisions(&copy, &source.db, &source.probes);
                seen = std::array::from_fn(|kind| seen[kind] + of_run[kind]);
            }
        }
        assert!(seen.iter().all(|count| *count > 100), "{seen:?}");
    }

    #[test]
    fn commits_go_on_between_pieces_and_the_image_is_the_pinned_state() {
        for seed in 1..=20 {
            let mut source = Source::new(seed);
            (0..200).for_each(|_| source.step());
            let pinned = installed(&pieces(&source.db, usize::MAX, usize::MAX));
            let (objects, bytes) = limits(&mut source.random);
            let expected = pieces(&source.db, objects, bytes);
            let mut stream = source.db.applier().image_stream();
            let (index, copy) = (stream.index(), empty());
            let mut builder = copy.applier().image_builder();
            let mut number = 0;
            while let Some(piece) = stream.next_piece(objects, bytes) {
                assert!(piece == expected[number], "a commit changed piece {number}");
                builder.push(&piece).unwrap();
                number += 1;
                (0..3).for_each(|_| source.step());
            }
            assert_eq!(copy.applier().install_built(builder).unwrap(), index);
            assert_equal(&copy, &pinned);
            assert!(source.db.applier().applied() > index);
        }
    }
}
