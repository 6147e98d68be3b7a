//! `then` in the schema language, and between programs that do and do not declare it.

use quorate_schema::{ClassEvolution, Dictionary, FieldId, SchemaErrors};

const PLAIN: &str = "int4 id; unique hash<id> key; tree<state> i;";
const SUFFIXED: &str = "int4 id; unique hash<id> key; tree<state> i then id;";

fn parse(members: &str) -> Result<Dictionary, SchemaErrors> {
    Dictionary::parse(&format!("declare database d; class A {{ string state; {members} }};"))
}

fn suffix(of: &Dictionary) -> Option<FieldId> {
    of.key_suffix(of.classes()[0].index("i").unwrap())
}

#[test]
fn only_a_plain_tree_ends_with_an_integer_key() {
    let data = parse(SUFFIXED).unwrap();
    assert_eq!(suffix(&data), Some(FieldId(1)));
    assert_eq!(Dictionary::parse(&data.to_ddl()).unwrap(), data);
    assert_eq!(data.without_key_suffixes(), parse(PLAIN).unwrap());
    assert!(parse("autoid then; tree<state> i then then;").is_ok());
    for (old, new, cause) in [
        ("tree", "hash", "needs a `tree`"),
        ("tree", "unique tree", "needs a `tree`"),
        ("<state>", "<state nocase>", "needs a `tree`"),
        ("<state>", "<state, id>", "already in the key"),
        ("int4", "nullable int4", "needs an autoid"),
        ("int4", "double", "needs an autoid"),
        ("unique", "", "needs an autoid"),
        ("then id", "then idd", "has no field `idd`"),
    ] {
        let error = parse(&SUFFIXED.replace(old, new)).unwrap_err().to_string();
        assert!(error.contains(cause), "{error}");
    }
}

#[test]
fn a_program_adds_a_suffix_and_none_takes_it_away() {
    let (plain, data) = (parse(PLAIN).unwrap(), parse(SUFFIXED).unwrap());
    assert!(data.serves(&plain) && !data.exceeds(&plain) && !plain.serves(&data));
    assert!(data.diff(&plain).changes().is_empty());
    assert!(plain.diff(&data).to_string().contains("+     tree<state> i then id;"));
    assert_eq!(data.reduced_to(&[&plain]), None);
    assert_eq!(suffix(&data.changed_to(&plain, 1).unwrap()), suffix(&data));
    let unique = parse(&PLAIN.replace("tree", "unique tree")).unwrap();
    assert_eq!(unique.reduced_to(&[&data]).unwrap(), data);
    let mixed = format!("class A {{ string state; {SUFFIXED} tree<state desc> j; }};");
    let both = parse(&format!("{SUFFIXED} tree<state desc> j then id;")).unwrap();
    assert_eq!(both.including(&mixed).unwrap(), both);
    for (found, program) in [(&data, &plain), (&plain, &data)] {
        assert_eq!(found.for_program(program), data);
        assert_eq!(found.with_newer(program).unwrap(), data);
    }
    assert_eq!(data.including(&format!("class A {{ string state; {PLAIN} }};")).unwrap(), data);
}

#[test]
fn a_suffix_follows_its_field_and_hinders_no_change() {
    let data = parse(SUFFIXED).unwrap();
    let renamed = data.edit().rename_field("A", "id", "the id").finish().unwrap();
    assert_eq!(suffix(&Dictionary::parse(&renamed.to_ddl()).unwrap()), Some(FieldId(1)));
    let keyless = data.edit().drop_index("A", "key");
    assert_eq!(suffix(&keyless.clone().finish().unwrap()), None);
    assert_eq!(suffix(&keyless.drop_field("A", "id").finish().unwrap()), None);
    let wider = parse(&SUFFIXED.replace("int4", "int8")).unwrap();
    for (new, is_kept) in [(renamed, true), (wider, false), (parse(PLAIN).unwrap(), false)] {
        let (old_class, class) = (&data.classes()[0], &new.classes()[0]);
        let evolution = ClassEvolution::new(&data, &new, class).unwrap();
        assert_eq!(evolution.keeps_entries(&old_class.indexes[1], &class.indexes[1]), is_kept);
    }
}
