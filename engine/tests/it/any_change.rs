//! Random schema changes between random commits. However much of a change was prepared, and
//! whatever was committed meanwhile, its result is that of converting the whole state at once,
//! as released nodes do.
//!
//! `cargo xtask fuzz 100000 any_change` tries that many schemas.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use proptest::prelude::*;
use proptest::test_runner::{TestCaseError, TestRunner};
use quorate_engine::{
    Access, Database, DatabaseParams, EvolveError, Handle, ImageStream, Isolation, Transaction,
};
use quorate_kit::Random;
use quorate_schema::{ClassDef, ClassEvolution, Dictionary, FieldDef, RecordRef, Type, Value};

use crate::support::changing::Changing;
use crate::support::invented::Inventor;

const CHANGES: u64 = 6;

/// The cases that the runs covered: a run that covered too few proves too little.
#[derive(Clone, Copy, Debug, Default)]
struct Met {
    applied: u64,
    duplicates: u64,
    /// Duplicates that were deleted between the preparation and the switch.
    repaired: u64,
    slices: u64,
}

fn open(dictionary: &Dictionary) -> Database {
    Database::open("d", dictionary.clone(), DatabaseParams::default()).unwrap()
}

fn parse(ddl: &str) -> Dictionary {
    Dictionary::parse(ddl).unwrap_or_else(|errors| panic!("{errors}\n{ddl}"))
}

fn run(random: &mut Random, mut met: Met) -> Met {
    let mut schema = Changing::new(random);
    let db = open(&parse(&schema.ddl()));
    let (applier, mut readers) = (db.applier(), Vec::new());
    commit(&db, random, 30);
    for _ in 0..CHANGES {
        let mut changed = schema.clone();
        (0..1 + random.below(3)).for_each(|_| changed.change(random));
        let to = Arc::new(parse(&changed.ddl()));
        if random.one_in(3) {
            readers.push((applier.image_stream(), bytes_of(applier.image_stream())));
        }
        prepare(&db, &to, random, &mut met);
        if switch(&db, &to, &mut met) {
            schema = changed;
        }
        commit(&db, random, 5);
    }
    db.check().unwrap();
    for (reader, expected) in readers {
        assert!(bytes_of(reader) == expected, "an old snapshot has changed");
    }
    drop_everything(&db);
    met
}

/// Prepares none, some or all of the change, with commits and mishaps in between.
fn prepare(db: &Database, to: &Arc<Dictionary>, random: &mut Random, met: &mut Met) {
    let applier = db.applier();
    for _ in 0..random.below(4) {
        let (most, slices) = (1 + random.below(6), Cell::new(0_u64));
        let shared = RefCell::new(&mut *random);
        let is_cancelled = || {
            commit(db, &mut shared.borrow_mut(), 2);
            slices.replace(slices.get() + 1) >= most
        };
        applier.prepare_schema_change(to, &is_cancelled).unwrap();
        met.slices += slices.get().saturating_sub(1);
        commit(db, random, 4);
        match random.below(16) {
            0 => applier.abandon_schema_change(),
            1 => assert_eq!(applier.install(&applier.image().bytes), Ok(applier.applied())),
            _ => {}
        }
    }
    if random.one_in(2) {
        return;
    }
    let mut was_refused = false;
    while let Err(EvolveError::NotUnique { class, .. }) = fully_converted(db, to) {
        applier.prepare_schema_change(to, &|| false).unwrap();
        let mut connection = db.connect().unwrap();
        let tx = connection.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
        let doomed = handles(&tx, &class).into_iter().filter(|_| random.one_in(3));
        doomed.for_each(|handle| tx.delete(handle).unwrap());
        tx.commit().unwrap();
        was_refused = true;
    }
    met.repaired += u64::from(was_refused);
}

/// The oracle.
fn fully_converted(db: &Database, to: &Dictionary) -> Result<Database, EvolveError> {
    let (copy, applier) = (open(to), db.applier());
    let built = copy.applier().evolve(&applier.image_stream(), applier.applied().next())?;
    copy.applier().install_built(built).unwrap();
    Ok(copy)
}

/// Applies the change and compares it with the oracle. False if both refuse it.
fn switch(db: &Database, to: &Arc<Dictionary>, met: &mut Met) -> bool {
    let applier = db.applier();
    let (from, before, local) = (Arc::clone(applier.dictionary()), state(db), local_records(db));
    let expected = fully_converted(db, to);
    let switched = applier.switch_schema(applier.applied().next(), to);
    applier.publish();
    let both = || format!("from\n{}to\n{}", from.to_ddl(), to.to_ddl());
    assert_eq!(switched.as_ref().err(), expected.as_ref().err(), "{}", both());
    db.check().unwrap_or_else(|damage| panic!("{damage}: {}", both()));
    let Ok(expected) = expected else {
        assert!(state(db) == before && local_records(db) == local, "refused, {}", both());
        met.duplicates += u64::from(matches!(switched, Err(EvolveError::NotUnique { .. })));
        return false;
    };
    assert!(state(db) == state(&expected), "another state: {}", both());
    let now = db.dictionary();
    for (name, records) in local_records(db) {
        let class = now.class_by_name(&name).unwrap();
        assert!(records == converted_local((&from, &local), now, class), "{name}: {}", both());
    }
    met.applied += 1;
    true
}

fn state(db: &Database) -> (u128, u64, Vec<u8>) {
    (db.state_hash(), db.applier().used_bytes(), db.applier().image().bytes.to_vec())
}

fn bytes_of(mut image: ImageStream) -> Vec<u8> {
    std::iter::from_fn(|| image.next_piece(usize::MAX, 500)).collect::<Vec<_>>().concat()
}

type Records = Vec<(Handle, Vec<u8>)>;

fn local_records(db: &Database) -> BTreeMap<String, Records> {
    let mut connection = db.connect().unwrap();
    let tx = connection.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    let records = |class: &ClassDef| {
        let all = tx.scan(&class.name).unwrap();
        let all = all.map(|(handle, record)| (handle, record.view().image().to_vec()));
        (class.name.clone(), all.collect())
    };
    tx.dictionary().classes().iter().filter(|class| class.local).map(records).collect()
}

/// All records of a local class if they fit, else none.
fn converted_local(
    (from, local): (&Dictionary, &BTreeMap<String, Records>),
    to: &Dictionary,
    class: &ClassDef,
) -> Records {
    if !from.keeps_local(to, &class.name) {
        return Vec::new();
    }
    let evolution = ClassEvolution::new(from, to, class).unwrap();
    let convert = |(old, image): &(Handle, Vec<u8>)| {
        let mut handle = *old;
        handle.class = class.id;
        (handle, evolution.image(image).unwrap())
    };
    let records: Records = local[&evolution.old_class().name].iter().map(convert).collect();
    let fits = class.indexes.iter().filter(|index| index.unique).all(|index| {
        let mut keys = Vec::new();
        for (_, image) in &records {
            to.push_keys(index, RecordRef::new(to, class, image), &mut keys);
        }
        let mut seen = BTreeSet::new();
        keys.into_iter().filter(|key| !key.has_null).all(|key| seen.insert(key.bytes))
    });
    if fits { records } else { Vec::new() }
}

/// No object may be left over, of any table, index or draft that was ever dropped.
fn drop_everything(db: &Database) {
    let applier = db.applier();
    let from = applier.dictionary().as_stored();
    let drops = from.classes().iter().map(|class| format!("drop class {};", class.name));
    let to = format!("declare database d; class Z {{ date d; }}; {}", drops.collect::<String>());
    applier.switch_schema_standalone(applier.dictionary_digest(), &Arc::new(parse(&to))).unwrap();
    let statistics = db.statistics();
    assert_eq!((statistics.used_bytes, statistics.used_local_bytes), (0, 0));
    assert_eq!((statistics.memory_bytes, statistics.retired_bytes), (0, 0));
    db.check().unwrap();
}

fn handles(tx: &Transaction<'_>, class: &str) -> Vec<Handle> {
    tx.scan(class).unwrap().map(|(handle, _)| handle).collect()
}

/// Commits transactions of a few writes each. A write that is refused is left out.
fn commit(db: &Database, random: &mut Random, transactions: u64) {
    let mut connection = db.connect().unwrap();
    for _ in 0..transactions {
        let tx = connection.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
        let mut classes: Vec<&ClassDef> = tx.dictionary().classes().iter().collect();
        let is_local = random.pick(&classes).local;
        classes.retain(|class| class.local == is_local);
        for _ in 0..1 + random.below(9) {
            let class = *random.pick(&classes);
            write(&tx, class, random);
        }
        tx.commit().unwrap();
    }
}

fn write(tx: &Transaction<'_>, class: &ClassDef, random: &mut Random) {
    let all = handles(tx, &class.name);
    let targets = handles(tx, "C0").into_iter().take(3).map(|it| (it.class, it.reference()));
    let (choice, handle) = (random.below(9), (!all.is_empty()).then(|| *random.pick(&all)));
    let one = random.pick(&class.fields);
    let mut inventor = Inventor { random, dictionary: tx.dictionary(), targets: targets.collect() };
    let fields = class.fields.iter().filter(|field| field.ty != Type::Autoid);
    let mut values: Vec<(&str, Value)> =
        fields.map(|field| (&*field.name, value(&mut inventor, field))).collect();
    let _ = match (choice, handle) {
        (0 | 1, Some(handle)) => tx.delete(handle),
        (2 | 3, Some(handle)) => {
            values.retain(|_| inventor.random.one_in(2));
            tx.update_fields(handle, &values)
        }
        (4, Some(handle)) => tx.add(handle, &one.name, 1),
        _ => tx.insert_values(&class.name, &values).map(drop),
    };
}

/// More different keys than the inventor has, and texts that need objects of their own.
fn value(inventor: &mut Inventor<'_>, field: &FieldDef) -> Value {
    let (number, is_other) = (inventor.random.below(200), !inventor.random.one_in(4));
    match field.ty {
        Type::Unsigned(_) if is_other => Value::Unsigned(number),
        Type::String if is_other => {
            let length = *inventor.random.pick(&[0, 0, 0, 0, 9, 9, 130, 130, 600, 17_000]);
            Value::Text(format!("{}{number}", "x".repeat(length)))
        }
        _ => inventor.field(field),
    }
}

mod slow {
    use super::*;

    #[test]
    fn any_change_gives_the_state_of_a_full_conversion() {
        let config =
            ProptestConfig { failure_persistence: None, max_shrink_iters: 0, ..Default::default() };
        let config = ProptestConfig { cases: config.cases.div_ceil(4), ..config };
        let (cases, met) = (u64::from(config.cases), Cell::new(Met::default()));
        let ran = TestRunner::new(config).run(&any::<u64>(), |seed| {
            let run =
                std::panic::AssertUnwindSafe(|| run(&mut Random::xorshift53(seed), met.get()));
            let now = std::panic::catch_unwind(run);
            met.set(now.map_err(|_| TestCaseError::fail("see the panic above"))?);
            Ok(())
        });
        if let Err(failed) = ran {
            panic!("{failed}");
        }
        let met = met.get();
        let is_hard = met.applied > 2 * cases
            && met.duplicates > cases / 20
            && met.repaired > cases / 20
            && met.slices > cases;
        assert!(is_hard || cases < 60, "{met:?}");
    }
}
