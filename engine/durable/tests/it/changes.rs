//! Schema changes while the database is open: they write no checkpoint, and outlive power cuts,
//! disks in trouble and damage.

use std::sync::Arc;
use std::time::Duration;

use crate::support::{DDL, Machine, insert, numbers};
use quorate_durable::doctor::{Verdict, examine_on, salvage_on};
use quorate_durable::{Backup, BackupError, Durability, DurableError, LogWriter};
use quorate_durable::{backup, backup_since};
use quorate_engine::{
    Database, DatabaseParams, EvolveError, Index, SchemaChangeError, dictionary_digest,
};
use quorate_kit::Random;
use quorate_kit::disk::{Passing, Simulated, Trouble};
use quorate_schema::Dictionary;

/// Changes of each kind, as replacements in the schema's text.
const CHANGES: [(&str, &str); 6] = [
    ("\nclass Item", "\nclass Extra { date day; };\nclass Item"),
    ("string text;", "string text; string kind = \"item\";"),
    ("string text;", "string text; tree<kind, number> by_kind;"),
    ("tree<kind, number> by_kind;", ""),
    ("string kind = \"item\";", "drop field kind;"),
    ("class Extra {", "drop class Extra; local class Spare {"),
];

fn replace(db: &Database, log_writer: &LogWriter, old: &str, new: &str) -> Changed {
    let from = db.dictionary();
    let text = from.to_ddl();
    assert!(text.contains(old), "{old} in {text}");
    let to = Dictionary::parse(&text.replacen(old, new, 1)).unwrap();
    let to = from.changed_to(&to, db.visible_index().0).unwrap();
    log_writer.switch_schema(dictionary_digest(from), Arc::new(to))
}

type Changed = Result<Index, SchemaChangeError>;

fn change(db: &Database, log_writer: &LogWriter, number: usize) -> Changed {
    let (old, new) = CHANGES[number];
    replace(db, log_writer, old, new)
}

/// The log index, and everything that is replicated there.
fn state(db: &Database) -> (Index, u128, u128) {
    (db.visible_index(), dictionary_digest(db.dictionary()), db.state_hash())
}

/// Opens with exactly this schema, so that opening changes nothing.
fn open_as(machine: &Machine, db: &Database, durability: &Durability) -> (Database, LogWriter) {
    machine.open_as(&db.dictionary().to_ddl(), durability).unwrap()
}

fn never() -> Durability {
    Durability::sync("").checkpoint_bytes(1 << 20)
}

fn often() -> Durability {
    Durability::sync("").checkpoint_bytes(20_000)
}

/// Commits before and after each change. Returns the state at each log index.
fn grow(machine: &Machine, durability: &Durability, between: u64) -> Vec<(Index, u128, u128)> {
    let (db, log_writer) = machine.open(durability).unwrap();
    let mut states = vec![state(&db)];
    for number in 0..=CHANGES.len() {
        for _ in 0..between {
            insert(&db, states.len() as u64).unwrap();
            states.push(state(&db));
        }
        if number < CHANGES.len() {
            change(&db, &log_writer, number).unwrap();
            states.push(state(&db));
        }
    }
    states
}

#[test]
fn changes_write_no_checkpoint_and_are_made_again_at_opening() {
    let machine = Machine::default();
    let (mut db, mut log_writer) = machine.open(&never()).unwrap();
    for number in 0..CHANGES.len() {
        insert(&db, number as u64).unwrap();
        change(&db, &log_writer, number).unwrap();
        let before = state(&db);
        drop(log_writer);
        (db, log_writer) = open_as(&machine, &db, &never());
        db.check().unwrap();
        assert_eq!(state(&db), before, "change {number}");
        assert_eq!(examine_on(&machine.disks()).unwrap().verdict, Verdict::Whole(before.0));
    }
    drop((db, log_writer));
    assert!(machine.0[1..].iter().all(|disk| disk.names_of(".log") == 0));
}

#[test]
fn a_renaming_program_opens_a_checkpoint_from_before_the_changes() {
    let machine = Machine::default();
    let (db, log_writer) = machine.open(&often()).unwrap();
    (0..60).for_each(|number| insert(&db, number).unwrap());
    drop((db, log_writer));
    let renamed = DDL.replace("string text;", "string words was text;");
    let (db, log_writer) = machine.open_as(&renamed, &never()).unwrap();
    replace(&db, &log_writer, "string words was text;", "string words was text; date day = 3;")
        .unwrap();
    insert(&machine.copy().open(&never()).unwrap().0, 60).unwrap();
    replace(&db, &log_writer, "date day = 3;", "drop field day;").unwrap();
    let hash = db.state_hash();
    drop((db, log_writer));
    for (text, name) in [(&*renamed, "words"), (DDL, "text")] {
        let (db, _log_writer) = machine.copy().open_as(text, &never()).unwrap();
        assert_eq!((db.state_hash(), &*db.dictionary().classes()[0].fields[1].name), (hash, name));
    }
}

#[test]
fn a_power_cut_at_any_step_leaves_the_state_before_or_after() {
    let later = Durability::every("", Duration::from_secs(3600)).checkpoint_bytes(1 << 20);
    for durability in [never(), often(), later] {
        let machine = Machine::default();
        let mut outcomes = [0; 2];
        for number in 0..CHANGES.len() {
            let (db, log_writer) = machine.open(&durability).unwrap();
            (0..20).for_each(|more| insert(&db, 100 * number as u64 + more).unwrap());
            let (before, all) = (state(&db), numbers(&db));
            drop(log_writer);
            let start = machine.copy();
            let (db, log_writer) = open_as(&machine, &db, &durability);
            change(&db, &log_writer, number).unwrap();
            let after = state(&db);
            for operation in 0.. {
                let cut = start.copy();
                let (db, log_writer) = cut.open(&durability).unwrap();
                cut.0[0].fail_after(Some(operation));
                let changed = change(&db, &log_writer, number);
                drop((db, log_writer));
                cut.lose_power(&mut Random::for_disk(operation));
                let verdict = examine_on(&cut.disks()).unwrap().verdict;
                let (db, log_writer) = cut.open(&durability).unwrap();
                let (found, at) = (state(&db), format!("change {number}, operation {operation}"));
                match changed {
                    Ok(_) => assert_eq!(found, after, "{at}"),
                    Err(SchemaChangeError::InDoubt { .. }) if found == after => {}
                    Err(_) => assert_eq!(found, before, "{at}"),
                }
                assert_eq!(verdict, Verdict::Whole(found.0), "{at}");
                outcomes[usize::from(found == after)] += 1;
                insert(&db, 1000).unwrap();
                drop((db, log_writer));
                assert_eq!(
                    numbers(&cut.open(&durability).unwrap().0),
                    [&all[..], &[1000]].concat()
                );
                if changed.is_ok() {
                    break;
                }
            }
        }
        assert!(outcomes.iter().all(|count| *count > 12), "{outcomes:?}");
    }
}

/// The entry of a change that failed stays in the log until a commit replaces it.
#[test]
fn a_commit_after_a_failed_change_is_stored_or_refused() {
    let mut refused = 0;
    for seed in 0..120 {
        let (machine, mut chance) = (Machine::default(), Random::for_disk(seed));
        let (db, log_writer) = machine.open(&never()).unwrap();
        insert(&db, 0).unwrap();
        let error = Passing::ALL[chance.below(10) as usize];
        let (after, lasts) = (chance.below(2), 2 + chance.below(4));
        machine.0[0].begin_trouble(Trouble { error, after, lasts, chance: Random::for_disk(seed) });
        let changed = change(&db, &log_writer, 0);
        refused += u32::from(matches!(changed, Err(SchemaChangeError::Unavailable { .. })));
        let stored = (0..5).filter(|number| *number == 0 || insert(&db, *number).is_ok());
        let stored: Vec<u64> = stored.collect();
        machine.0[0].heal();
        drop((db, log_writer));
        assert_eq!(numbers(&machine.open(&never()).unwrap().0), stored, "seed {seed}");
    }
    assert!(refused > 30, "{refused}");
}

#[test]
fn increments_pass_a_refused_change_and_begin_again_at_one_that_is_made() {
    let (db, log_writer) = Machine::default().open(&never()).unwrap();
    let restored = |full: &[u8], since: Index| {
        let mut increment = Vec::new();
        backup_since(&db, &log_writer, since, &mut increment)?;
        let backup = Backup::read(full).unwrap().then(Backup::read(&*increment).unwrap()).unwrap();
        let copy = Database::open("d", backup.dictionary().clone(), DatabaseParams::default());
        let copy = copy.unwrap();
        backup.load(&copy.applier()).unwrap();
        Ok::<_, BackupError>(state(&copy))
    };
    (0..2).for_each(|number| insert(&db, number).unwrap());
    let (mut first, mut second) = (Vec::new(), Vec::new());
    let since = backup(&db, Some(&log_writer), &mut first).unwrap().index;
    let twice =
        replace(&db, &log_writer, "string text;", "string text; date d = 0; unique hash<d> x;");
    assert!(matches!(twice, Err(SchemaChangeError::Evolve(EvolveError::NotUnique { .. }))));
    assert_eq!(restored(&first, since).unwrap(), state(&db));
    insert(&db, 2).unwrap();
    assert_eq!(restored(&first, since).unwrap(), state(&db));

    let changed = change(&db, &log_writer, 1).unwrap();
    backup(&db, Some(&log_writer), &mut second).unwrap();
    insert(&db, 3).unwrap();
    assert!(matches!(restored(&first, since), Err(BackupError::TooOld { .. })));
    assert_eq!(restored(&second, changed).unwrap(), state(&db));
}

#[test]
fn the_doctor_salvages_a_state_with_the_schema_of_its_time() {
    let (mut earlier, mut usable) = (0, 0);
    for seed in 0..12 {
        let (machine, mut chance) = (Machine::default(), Random::for_disk(seed));
        let durability = if seed % 3 == 0 { never() } else { often().checkpoint_bytes(40_000) };
        let states = grow(&machine, &durability, 3 + chance.below(12));
        for _ in 0..12 {
            let mut copy = machine.copy();
            let what = copy.0[chance.below(4).saturating_sub(1) as usize].damage(&mut chance);
            let verdict = examine_on(&copy.disks()).unwrap().verdict;
            let index = match verdict {
                Verdict::Whole(index) | Verdict::Usable(index) => index,
                Verdict::Salvageable(index) => {
                    let new = Simulated::default();
                    salvage_on(&copy.disks(), Arc::new(new.clone())).unwrap();
                    copy.0[0] = new;
                    index
                }
                _ => continue,
            };
            let opened = copy.open(&durability);
            if what.contains("schema") && matches!(opened, Err(DurableError::NoSchema)) {
                continue;
            }
            let (db, _log_writer) =
                opened.unwrap_or_else(|error| panic!("{seed}, {what}: {error}"));
            assert_eq!(state(&db), states[index.0 as usize], "seed {seed}, {what}");
            insert(&db, 1_000_000).unwrap();
            earlier += u32::from(state(&db).1 != states.last().unwrap().1);
            usable += u32::from(verdict == Verdict::Usable(index));
        }
    }
    assert!(earlier > 5 && usable > 5, "{earlier} with an earlier schema, {usable} usable");
}

#[test]
fn a_checkpoint_from_before_a_change_is_salvaged_without_any_log() {
    let machine = Machine::default();
    let (db, log_writer) = machine.open(&often()).unwrap();
    (0..60).for_each(|number| insert(&db, number).unwrap());
    drop((db, log_writer));
    let (db, log_writer) = machine.open(&never()).unwrap();
    for number in 0..3 {
        change(&db, &log_writer, number).unwrap();
    }
    drop((db, log_writer));
    machine.0[0].edit(|files| files.retain(|name, _| name == "schema"));
    let new = Simulated::default();
    let index = salvage_on(&machine.disks(), Arc::new(new.clone())).unwrap().index;
    let [_, a, b] = machine.0;
    let (db, _log_writer) = Machine([new, a, b]).open(&never()).unwrap();
    assert!(index > Index(0));
    assert_eq!(numbers(&db), (0..index.0.min(60)).collect::<Vec<_>>());
}

#[test]
fn an_outdated_schema_file_is_refused() {
    let machine = Machine::default();
    let (db, log_writer) = machine.open(&never()).unwrap();
    insert(&db, 0).unwrap();
    let mut outdated = Vec::new();
    machine.0[0].copy().edit(|files| outdated.clone_from(&files["schema"]));
    change(&db, &log_writer, 1).unwrap();
    drop((db, log_writer));
    machine.0[0].edit(|files| drop(files.insert("schema".into(), outdated)));
    assert!(matches!(machine.open(&never()), Err(DurableError::NoSchema)));
}

#[test]
fn the_schema_file_forgets_the_schemas_that_no_checkpoint_has() {
    let machine = Machine::default();
    for round in 0..40 {
        let (db, log_writer) = machine.open(&often()).unwrap();
        (0..12).for_each(|more| insert(&db, 50 + 81 * (12 * round + more)).unwrap());
        let class = format!("\nclass Added{round} {{ date day; }};\nclass Item");
        replace(&db, &log_writer, "\nclass Item", &class).unwrap();
    }
    let mut text = Vec::new();
    machine.0[0].edit(|files| text.clone_from(&files["schema"]));
    assert!(String::from_utf8(text).unwrap().matches("// Earlier").count() <= 3);
    assert_eq!(numbers(&machine.open(&often()).unwrap().0).len(), 480);
}
