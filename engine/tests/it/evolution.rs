//! A state after a schema change: every record keeps its handle, every node gets the same result,
//! and the state then works like any other.

use quorate_engine::{
    Access, CommitError, Database, DatabaseParams, Error, EvolveError, Handle, Index, Isolation,
    Outcome, Transaction, TransactionId,
};
use quorate_kit::Random;
use quorate_schema::{Dictionary, Value};

const OLD: &str = "declare database d;
    class Gone { string text; };
    class Item { unsigned<4> k; nullable string s; ref<Item> link; autoid a;
        unique tree<k> by_k; hash<s> by_s; };
    local class Note { string text; };";

/// Other numbers of classes and indexes, other places of fields, wider keys, new indexes.
const NEW: &str = "declare database d;
    local class Note { unsigned<8> seen; };
    class Extra { string text; list; };
    class Item { nullable date seen; autoid a; unsigned<8> k; string s2 = \"none\";
        nullable string s; ref<Item> link;
        unique hash<a> by_a; unique tree<k desc> by_k; tree<s2, k> by_s2; hash<link> by_link;
        unique tree<seen> by_seen; };
    class Gone { string text; };";

fn open(text: &str) -> Database {
    let params = DatabaseParams::default().with_history_bytes(64 << 10);
    Database::open("d", Dictionary::parse(text).unwrap(), params).unwrap()
}

fn insert(tx: &Transaction<'_>, k: u64, link: Option<Handle>) -> Result<Handle, Error> {
    let s = if k.is_multiple_of(3) { Value::Null } else { Value::Text(format!("s{}", k % 7)) };
    let link = link.map_or(Value::Null, |handle| Value::Ref(handle.reference()));
    tx.insert_values("Item", &[("k", Value::Unsigned(k)), ("s", s), ("link", link)])
}

/// Inserts and deletes at random, one or more in a transaction; returns the remaining records.
fn work(db: &Database, random: &mut Random, first: u64, steps: u64) -> Vec<(u64, Handle)> {
    let mut items: Vec<(u64, Handle)> = Vec::new();
    let mut con = db.connect().unwrap();
    for k in first..first + steps {
        let removed = (random.one_in(3) && !items.is_empty())
            .then(|| items.swap_remove(random.below(items.len() as u64) as usize));
        let link = (!items.is_empty()).then(|| random.pick(&items).1);
        let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
        let new = insert(&tx, k, link).unwrap();
        removed.iter().for_each(|(_, handle)| tx.delete(*handle).unwrap());
        items.push((k, tx.commit().unwrap().resolve(new).unwrap()));
    }
    items
}

/// Converts the state of `old` into a new database with the schema `text`.
fn evolved(old: &Database, text: &str) -> Result<Database, EvolveError> {
    let new = open(text);
    let (old, applier) = (old.applier(), new.applier());
    let built = applier.evolve(&old.image_stream(), old.applied().next())?;
    assert_eq!(new.visible_index(), Index(0), "nothing is changed before it is installed");
    assert_eq!(applier.install_built(built).unwrap(), old.applied().next());
    Ok(new)
}

fn copy(db: &Database, text: &str) -> Database {
    let copy = open(text);
    copy.applier().install(&db.applier().image().bytes).unwrap();
    copy
}

#[test]
fn records_keep_their_handles_and_get_new_fields() {
    for seed in 0..20 {
        let (old, mut random) = (open(OLD), Random::xorshift53(seed));
        let items = work(&old, &mut random, 0, 150);
        let new = evolved(&old, NEW).unwrap();
        new.check().unwrap();
        let (mut old_con, mut new_con) = (old.connect().unwrap(), new.connect().unwrap());
        let old_tx = old_con.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
        let new_tx = new_con.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
        for (k, old_handle) in &items {
            let class = new.dictionary().class_by_name("Item").unwrap().id;
            let handle = Handle { class, ..*old_handle };
            let before = old_tx.record(*old_handle).unwrap().unwrap();
            let after = new_tx.record(handle).unwrap().unwrap();
            for name in ["k", "s", "link", "a"] {
                assert_eq!(after.value(name).unwrap(), before.value(name).unwrap(), "{name}");
            }
            assert_eq!(after.value("s2").unwrap(), Value::Text("none".into()));
            assert_eq!(after.value("seen").unwrap(), Value::Null);
            let found = new_tx.find_record("Item", "by_k", &[Value::Unsigned(*k)]).unwrap();
            assert_eq!(found.unwrap().0, handle);
        }
        let all = new_tx.cursor("Item", "by_s2").unwrap().rows().count();
        assert_eq!(all, items.len());
    }
}

/// Nodes that got the state by applying or by an image convert it alike, and continue alike.
#[test]
fn all_nodes_get_the_same_state() {
    for seed in 0..20 {
        let (old, mut random) = (open(OLD), Random::xorshift53(seed));
        work(&old, &mut random, 0, 30 + 10 * seed);
        let same = evolved(&old, OLD).unwrap();
        assert_eq!(same.state_hash(), old.state_hash(), "nothing changed but the index");
        let nodes = [evolved(&old, NEW).unwrap(), evolved(&copy(&old, OLD), NEW).unwrap()];
        let joined = copy(&nodes[0], NEW);
        // Far enough to close generations of the history, and to load them again.
        let hashes = [&nodes[0], &nodes[1], &joined].map(|node| {
            let before = node.state_hash();
            work(node, &mut Random::xorshift53(seed), 1000, 300);
            node.check().unwrap();
            assert_eq!(copy(node, NEW).state_hash(), node.state_hash());
            (before, node.state_hash(), node.visible_index())
        });
        assert!(hashes[0] == hashes[1] && hashes[0] == hashes[2], "seed {seed}: {hashes:?}");
    }
}

fn clustered(text: &str, tree: &str) -> String {
    assert!(text.contains(tree), "no index is {tree}");
    text.replace(tree, &format!("clustered {tree}"))
}

#[test]
fn a_clustered_class_is_converted_or_refused_like_any_other() {
    let old = open(&clustered(OLD, "tree<k>"));
    work(&old, &mut Random::xorshift53(5), 0, 200);
    let texts = ["tree<k desc>", "tree<s2, k>", "tree<seen>"].map(|tree| clustered(NEW, tree));
    let hashes = [NEW, &texts[0], &texts[1], &texts[2]].map(|text| {
        let new = evolved(&old, text).unwrap();
        work(&new, &mut Random::xorshift53(6), 1000, 100);
        new.check().unwrap();
        new.state_hash()
    });
    assert_eq!(hashes, [hashes[0]; 4]);
    let twice = OLD.replace("autoid a;", "autoid a; string t = \"\"; unique tree<t> by_t;");
    let refusal = |text: &str| evolved(&old, text).map(drop).unwrap_err().to_string();
    assert_eq!(refusal(&clustered(&twice, "tree<t>")), refusal(&twice));
}

/// With debug assertions `check` finds a class that is not clustered as the program declares.
#[test]
fn classes_stay_clustered_under_a_dictionary_without_the_word() {
    let plain = OLD.replace("Note { string text;", "Note { string text; tree<text> by_text;");
    let db = open(&clustered(&clustered(&plain, "tree<k>"), "tree<text>"));
    work(&db, &mut Random::xorshift53(7), 0, 100);
    let mut con = db.connect().unwrap();
    let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    let note = |number: usize| [Value::Text(format!("{}", number * 37 % 100).repeat(number * 4))];
    tx.insert_many("Note", &["text"], (0..100).map(note)).unwrap();
    tx.commit().unwrap();
    let newer = Dictionary::parse(&plain.replace("autoid a;", "autoid a; nullable date seen;"));
    let (applier, newer) = (db.applier(), std::sync::Arc::new(newer.unwrap()));
    applier.switch_schema_standalone(applier.dictionary_digest(), &newer).unwrap();
    work(&db, &mut Random::xorshift53(8), 1000, 50);
    db.check().unwrap();
    let tx = con.begin(Access::ReadOnly, Isolation::Snapshot).unwrap();
    assert_eq!(tx.cursor("Note", "by_text").unwrap().rows().count(), 100);
    for name in ["Item", "Note"] {
        let class = tx.dictionary().class_by_name(name).unwrap();
        assert!(tx.dictionary().clustered_by(class.id).is_some(), "{name}");
    }
}

#[test]
fn outcomes_are_kept_and_older_snapshots_are_not() {
    let old = open(OLD);
    work(&old, &mut Random::xorshift53(1), 0, 10);
    let (fenced, noted) = [1, 2].map(|sequence| TransactionId { origin: 7, sequence }).into();
    old.applier().fence(Index(11), fenced);
    old.applier().note(Index(12), noted, 1);
    let new = open(NEW);
    let mut con = new.connect().unwrap();
    let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
    insert(&tx, 500, None).unwrap();
    let built = new.applier().evolve(&old.applier().image_stream(), Index(13)).unwrap();
    new.applier().install_built(built).unwrap();
    let too_old = CommitError::SnapshotTooOld { floor: Index(13) };
    assert_eq!(tx.commit().map(drop), Err(too_old));
    assert_eq!(new.applier().outcome(fenced), Outcome::NotCommitted);
    assert_eq!(new.applier().outcome(noted), Outcome::Committed(Index(12)));
}

#[test]
fn a_schema_that_the_records_do_not_fit_is_refused() {
    let old = open(OLD);
    work(&old, &mut Random::xorshift53(3), 0, 40);
    let unique = OLD.replace("hash<s> by_s", "unique hash<s> by_s");
    let refused = evolved(&old, &unique).map(drop);
    let Err(EvolveError::NotUnique { class, index, key }) = refused else { panic!("{refused:?}") };
    assert_eq!((&*class, &*index), ("Item", "by_s"));
    assert!(key.contains("\"s"), "{key}");
    let dropped =
        evolved(&old, &OLD.replace("nullable string s; ", "").replace("hash<s> by_s;", ""));
    let text = dropped.map(drop).unwrap_err().to_string();
    assert!(text.contains("-     nullable string s;") && text.contains("keep the field"), "{text}");
    // Any number of records may have a null key, but only one may have the default as its key.
    let default = OLD.replace("autoid a;", "autoid a; string t = \"\"; unique tree<t> by_t;");
    assert!(matches!(evolved(&old, &default), Err(EvolveError::NotUnique { .. })));
    let null = OLD.replace("autoid a;", "autoid a; nullable string t; unique tree<t> by_t;");
    evolved(&old, &null).unwrap().check().unwrap();
}
