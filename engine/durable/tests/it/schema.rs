//! Opening with a newer schema: every record survives a power cut at any moment, and an impossible
//! schema change is refused and changes nothing.

use std::sync::Arc;
use std::time::Duration;

use crate::support::{DDL, Machine, filled, insert, insert_sized, numbers};
use quorate_durable::{Durability, DurableError};
use quorate_engine::{
    Access, Database, EvolveError, Isolation, SchemaChangeError, dictionary_digest,
};
use quorate_kit::{Random, until};
use quorate_log::{Log, Params};
use quorate_schema::Value;

/// The members that the newer schemas add to the class of [`DDL`].
const NEWER: [&str; 3] = [
    "nullable date seen; hash<seen> by_seen;",
    "nullable date seen; string kind = \"item\"; unique tree<kind, number> by_kind;",
    "nullable date seen; nullable string kind = \"item\"; nullable blob photo;",
];

fn newer(members: &str) -> String {
    DDL.replace("string text;", &format!("string text; {members}"))
}

/// How many records have the default of `kind`, if there is that field.
fn kinds(db: &Database) -> usize {
    if db.dictionary().classes()[0].field("kind").is_none() {
        return 0;
    }
    let mut con = db.connect().unwrap();
    let tx = con.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    let item = Value::Text("item".into());
    tx.scan("Item").unwrap().filter(|(_, record)| record.value("kind").unwrap() == item).count()
}

#[test]
fn newer_schemas_are_applied_one_after_the_other() {
    for durability in [Durability::sync(""), Durability::every("", Duration::from_secs(3600))] {
        let durability = durability.checkpoint_bytes(30_000);
        let machine = filled(&durability, 100);
        let mut next = 100;
        for text in NEWER.map(newer).iter().flat_map(|text| [text, text]) {
            let (db, _log_writer) = machine.open_as(text, &durability).unwrap();
            db.check().unwrap();
            assert_eq!(numbers(&db), (0..next).collect::<Vec<_>>());
            assert_eq!(kinds(&db), if text.contains("kind") { next as usize } else { 0 });
            (next..next + 10).for_each(|number| insert(&db, number).unwrap());
            next += 10;
        }
        let refused = machine.open_as(&newer("nullable date other;"), &durability).map(drop);
        let refused = refused.unwrap_err().to_string();
        assert!(refused.contains("-     nullable date seen;"), "{refused}");
        assert_eq!(numbers(&machine.open_as(&newer(NEWER[2]), &durability).unwrap().0).len(), 160);
    }
}

/// Cuts the power at each operation of each disk while a newer schema is opened, and for some
/// operations longer. All records must then be there, under the older schema or the newer one, and
/// the newer one must open. Returns how many cuts came before and after the switch.
fn cut_everywhere(durability: &Durability, count: u64) -> (u32, u32) {
    let (machine, text) = (filled(durability, count), newer(NEWER[1]));
    let all: Vec<u64> = (0..count).collect();
    let (mut before, mut after) = (0, 0);
    for which in 0..3 {
        let mut open = 0;
        for operation in 0.. {
            let at = format!("disk {which}, operation {operation}");
            let cut = machine.copy();
            cut.0[which].fail_after(Some(operation));
            let opened = cut.open_as(&text, durability);
            let is_open = opened.is_ok();
            drop(opened);
            cut.lose_power(&mut Random::for_disk(operation));

            let (db, _log_writer) = cut.copy().open(durability).unwrap();
            assert_eq!(numbers(&db), all, "{at}");
            let is_newer = db.dictionary().classes()[0].field("kind").is_some();
            assert!(is_newer || !is_open, "{at}: the schema change is lost");
            *(if is_newer { &mut after } else { &mut before }) += 1;
            let (db, log_writer) = cut.open_as(&text, durability).unwrap();
            db.check().unwrap();
            assert_eq!((numbers(&db), kinds(&db)), (all.clone(), all.len()), "{at}");
            insert(&db, 1000).unwrap();
            drop((db, log_writer));
            let (db, _log_writer) = cut.open_as(&text, durability).unwrap();
            assert_eq!(numbers(&db).last(), Some(&1000), "{at}");
            open += u32::from(is_open);
            if open > 12 {
                break;
            }
        }
    }
    (before, after)
}

#[cfg(feature = "planted-bugs")]
#[test]
fn a_planted_early_schema_is_found() {
    let mut durability = Durability::sync("").checkpoint_bytes(30_000);
    durability.bug = Some(quorate_durable::Bug::SchemaEarly);
    assert!(std::panic::catch_unwind(|| cut_everywhere(&durability, 60)).is_err());
}

#[test]
fn a_change_while_open_is_whole_or_absent_after_a_failing_disk_and_a_cut() {
    let modes = [Durability::sync(""), Durability::every("", Duration::from_secs(3600))];
    let mut outcomes = [0; 3];
    for seed in 0..60 {
        let durability = modes[seed as usize % 2].clone().checkpoint_bytes(20_000);
        let mut chance = Random::for_disk(seed);
        let machine = filled(&durability, 20);
        let (mut next, mut possible) = (20, 1..=1);
        for round in 0..6 {
            let (db, log_writer) = machine.open(&durability).unwrap();
            let (from, classes) = (db.dictionary(), db.dictionary().classes().len());
            assert!(possible.contains(&classes), "seed {seed}: {classes} of {possible:?}");
            assert_eq!(numbers(&db), (0..next).collect::<Vec<_>>(), "seed {seed}");
            let more = chance.below(30);
            (next..next + more).for_each(|number| insert(&db, number).unwrap());
            next += more;
            let to = from.including(&format!("class Added{round} {{ date day; }};")).unwrap();
            let to = Arc::new(from.changed_to(&to, round).unwrap());
            // An increment syncs the log, so the records outlive the cut in both modes.
            quorate_durable::backup_since(&db, &log_writer, db.visible_index(), vec![]).unwrap();
            machine.0[chance.below(3) as usize].fail_after(Some(chance.below(12)));
            let (outcome, now) = match log_writer.switch_schema(dictionary_digest(from), to) {
                Ok(_) => (0, classes + 1..=classes + 1),
                Err(SchemaChangeError::InDoubt { .. }) => (1, classes..=classes + 1),
                Err(_) => (2, classes..=classes),
            };
            (outcomes[outcome], possible) = (outcomes[outcome] + 1, now);
            drop((db, log_writer));
            machine.lose_power(&mut chance);
        }
    }
    assert!(outcomes.iter().all(|count| *count > 5), "{outcomes:?}");
}

/// The log restarts after the schema change. If that restart is lost, the end of the old log must
/// not count.
#[test]
fn a_power_cut_after_the_change_takes_newer_commits_only() {
    let durability = Durability::every("", Duration::from_secs(3600)).checkpoint_bytes(1 << 20);
    let text = newer(NEWER[1]);
    for count in 1..30 {
        let machine = filled(&durability, 20);
        let (db, log_writer) = machine.open_as(&text, &durability).unwrap();
        (20..20 + count).for_each(|number| insert(&db, number).unwrap());
        let cut = Machine(machine.0.clone().map(|disk| disk.copy_cut()));
        drop((db, log_writer));
        for life in 0..3 {
            let (db, _log_writer) = cut.open_as(&text, &durability).unwrap();
            let found = numbers(&db);
            assert!(found.len() >= 20 + life, "{count}: {found:?}");
            assert_eq!(found, (0..found.len() as u64).collect::<Vec<_>>());
            insert(&db, found.len() as u64).unwrap();
        }
    }
}

/// A release is rolled back: the older program works with the schema of the folder.
#[test]
fn an_older_program_opens_a_folder_that_a_newer_one_extended() {
    let durability = Durability::sync("").checkpoint_bytes(30_000);
    let machine = filled(&durability, 50);
    let text = newer("string kind = \"item\"; nullable date seen; tree<kind, number> by_kind;");
    let text = format!("{text} enum Use {{ civil }}; class Extra {{ Use use; list; }};");
    let mut next = 50;
    for _ in 0..3 {
        for text in [&text, DDL] {
            let (db, _log_writer) = machine.open_as(text, &durability).unwrap();
            db.check().unwrap();
            assert_eq!(numbers(&db), (0..next).collect::<Vec<_>>());
            assert_eq!(kinds(&db), next as usize, "a new field has its default");
            assert_eq!(db.dictionary().classes().len(), 2);
            (next..next + 10).for_each(|number| insert(&db, number).unwrap());
            next += 10;
        }
    }
}

/// The newer program dropped an index that the older one declares.
#[test]
fn an_older_program_gets_its_index_back() {
    let durability = Durability::sync("").checkpoint_bytes(30_000);
    let machine = filled(&durability, 50);
    let without = newer("nullable date seen;").replace("unique tree<number> by_number;", "");
    assert!(!without.contains("by_number"));
    let (db, log_writer) = machine.open_as(&without, &durability).unwrap();
    assert_eq!(db.dictionary().index_count(), 0);
    drop((db, log_writer));
    let (db, _log_writer) = machine.open(&durability).unwrap();
    db.check().unwrap();
    assert!(db.dictionary().classes()[0].index("by_number").unwrap().unique);
    assert!(db.dictionary().classes()[0].field("seen").is_some());
    assert!(insert(&db, 7).is_err(), "it is there already");
}

#[test]
fn a_refused_schema_change_leaves_the_data_unchanged() {
    let durability = Durability::sync("").checkpoint_bytes(30_000);
    let machine = filled(&durability, 100);
    let unique = newer("string kind = \"item\"; unique hash<kind> by_kind;");
    let refused = machine.open_as(&unique, &durability).map(drop);
    assert!(matches!(refused, Err(DurableError::Evolve(EvolveError::NotUnique { .. }))));
    let refused = machine.open_as(&newer("string kind;"), &durability).map(drop);
    assert!(refused.unwrap_err().to_string().contains("give a default"));
    let (db, _log_writer) = machine.open(&durability).unwrap();
    assert_eq!(numbers(&db).len(), 100);
}

#[test]
fn an_empty_database_takes_any_schema() {
    let machine = Machine::default();
    drop(machine.open(&Durability::sync("")).unwrap());
    let other = "declare database other; class Item { string number; };";
    drop(machine.open_as(other, &Durability::sync("")).unwrap());
    let (db, _log_writer) = machine.open(&Durability::sync("")).unwrap();
    insert(&db, 1).unwrap();
}

#[test]
fn a_damaged_schema_file_is_repaired_by_a_program_with_that_schema() {
    let durability = Durability::sync("").checkpoint_bytes(30_000);
    let machine = filled(&durability, 100);
    let newer = newer(NEWER[0]);
    drop(machine.open_as(&newer, &durability).unwrap());
    let file = |machine: &Machine| {
        let mut text = Vec::new();
        machine.0[0].edit(|files| text.clone_from(&files["schema"]));
        String::from_utf8(text).unwrap()
    };
    // The list of earlier programs is lost with the file.
    let kept = |text: String| {
        let (since, rest) = text.split_once(", checksum ").unwrap();
        let (schema, _) = rest.split_once("\n// Opened with: ").unwrap_or((rest, ""));
        (since.to_owned(), schema.split_once('\n').unwrap().1.trim_end().to_owned())
    };
    let whole = file(&machine);
    assert!(whole.contains("nullable date seen;"), "{whole}");
    for at in 0..=whole.len() {
        let copy = machine.copy();
        copy.0[0].edit(|files| match files.get_mut("schema").unwrap().get_mut(at) {
            Some(byte) => *byte ^= 1,
            None => drop(files.remove("schema")),
        });
        if at % 16 == 0 {
            let refused = copy.open(&durability).map(drop);
            assert!(matches!(refused, Err(DurableError::NoSchema)), "{at}: {refused:?}");
        }
        let (db, _log_writer) = copy.open_as(&newer, &durability).unwrap();
        assert_eq!((numbers(&db).len(), kept(file(&copy))), (100, kept(whole.clone())), "{at}");
    }
}

/// Such a folder has a digest of its schema only.
#[test]
fn a_folder_from_before_there_was_a_schema_file_can_be_opened() {
    let durability = Durability::sync("").checkpoint_bytes(30_000);
    let machine = filled(&durability, 100);
    machine.0[0].edit(|files| drop(files.remove("schema")));
    let (mut log, recovered) =
        Log::open(Arc::new(machine.0[0].clone()), Params::default()).unwrap();
    log.save_state(&recovered.state[..16]).unwrap();
    drop(log);
    let refused = machine.open_as(&newer(NEWER[0]), &durability).map(drop);
    assert!(matches!(refused, Err(DurableError::NoSchema)), "{refused:?}");
    assert_eq!(numbers(&machine.open(&durability).unwrap().0).len(), 100);
    machine.open_as(&newer(NEWER[0]), &durability).unwrap();
}

/// The first checkpoint under a newer schema is the only copy of the data, so the second follows at
/// once.
#[test]
fn damage_to_one_checkpoint_costs_nothing_soon_after() {
    let durability = Durability::sync("").checkpoint_bytes(1 << 20);
    let machine = filled(&durability, 50);
    let text = newer(NEWER[1]);
    let (db, log_writer) = machine.open_as(&text, &durability).unwrap();
    insert_sized(&db, 50, 10).unwrap();
    until(|| machine.0[1..].iter().all(|disk| disk.names_of(".log") > 0));
    drop((db, log_writer));
    for which in 1..3 {
        let copy = machine.copy();
        copy.0[which].edit(|files| {
            let logs = files.iter_mut().filter(|(name, _)| name.ends_with(".log"));
            logs.flat_map(|(_, bytes)| bytes).for_each(|byte| *byte = !*byte);
        });
        let (db, _log_writer) = copy.open_as(&text, &durability).unwrap();
        assert_eq!(numbers(&db).len(), 51);
    }
}

mod slow {
    use super::*;

    #[test]
    fn a_power_cut_never_parts_data_from_its_schema() {
        for count in [1, 60, 150] {
            let durability = Durability::sync("").checkpoint_bytes(30_000);
            let (before, after) = cut_everywhere(&durability, count);
            assert!(
                before > 20 && after > 36,
                "{before} cuts before the switch, {after} behind it"
            );
        }
    }

    /// After a cut the older program goes on, and later the newer one comes again.
    #[test]
    fn leftovers_of_a_power_cut_are_never_taken_for_newer_data() {
        let modes = [Durability::sync(""), Durability::every("", Duration::from_secs(3600))];
        let modes = modes.map(|durability| durability.checkpoint_bytes(20_000));
        for seed in 0..60 {
            let durability = &modes[seed as usize % 2];
            let mut chance = Random::for_disk(seed);
            let machine = filled(durability, 20);
            let (mut next, mut schema) = (20, 0);
            for _ in 0..8 {
                let wanted = schema + chance.below(2) as usize;
                let text =
                    |schema: usize| if schema == 0 { DDL.into() } else { newer(NEWER[schema - 1]) };
                let limit = chance.below(40);
                machine.0[chance.below(3) as usize].fail_after(Some(limit));
                drop(machine.open_as(&text(wanted.min(3)), durability));
                machine.lose_power(&mut chance);
                let (db, _log_writer) = machine.open_as(&text(schema), durability).unwrap();
                db.check().unwrap();
                // Each schema has one more field. The older program works with the newer schema, if
                // the change took effect.
                let now = db.dictionary().classes()[0].fields.len() - 2;
                assert!((schema..=schema + 1).contains(&now), "seed {seed}: {schema}, {now}");
                schema = now;
                assert_eq!(numbers(&db), (0..next).collect::<Vec<_>>(), "seed {seed}");
                let more = chance.below(30);
                (next..next + more).for_each(|number| insert(&db, number).unwrap());
                next += more;
            }
        }
    }
}
