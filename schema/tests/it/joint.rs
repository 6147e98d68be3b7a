//! A joint dictionary is never weaker than both of its parts.

use proptest::prelude::*;
use quorate_schema::{Dictionary, FieldDef};

use crate::evolution::parsed;

/// For each of four fields: absent, plain, with a default, or nullable.
type Fields = [u8; 4];

/// The fields of `Outer`, and of three classes with their indexes; each may be absent.
fn schemas() -> impl Strategy<Value = Dictionary> {
    let fields = || prop::array::uniform4(0..4_u8);
    let class = prop::option::weighted(0.6, (fields(), 0..16_u8, any::<bool>()));
    (prop::option::of(fields()), prop::array::uniform3(class)).prop_map(|(outer, classes)| {
        let mut text = "struct Inner { int4 n; };".to_owned();
        if let Some(fields) = outer {
            text += &format!("struct Outer {{ int4 first; {} }};", declared(fields, "Inner"));
        }
        let of = if outer.is_some() { "Outer" } else { "Inner" };
        for (at, class) in classes.into_iter().enumerate() {
            let Some((fields, keys, is_local)) = class else { continue };
            let is_key = |at: &usize| fields[*at] > 0 && keys >> at & 1 == 1;
            let keys = (0..2).filter(is_key).map(|at| format!("unique hash<f{at}> by_f{at};"));
            let (fields, keys) = (declared(fields, of), keys.collect::<String>());
            let local = if is_local && at == 2 { "local" } else { "" };
            text += &format!("{local} class C{at} {{ int4 first; {fields} {keys} }};");
        }
        parsed(&text)
    })
}

fn declared(fields: Fields, of: &str) -> String {
    let text = |(at, how): (usize, u8)| match (at, how) {
        (_, 0) => String::new(),
        (2, 3) => format!("nullable {of} f2;"),
        (2, _) => format!("{of} f2;"),
        (3, _) => "int4 f3[2];".to_owned(),
        (_, 1) => format!("int8 f{at};"),
        (_, 2) => format!("int8 f{at} = 7;"),
        _ => format!("nullable int8 f{at};"),
    };
    fields.into_iter().enumerate().map(text).collect()
}

fn owners(dictionary: &Dictionary) -> Vec<(&str, &[FieldDef])> {
    let structs = dictionary.structs().iter().map(|one| (&*one.name, &*one.fields));
    structs.chain(dictionary.classes().iter().map(|one| (&*one.name, &*one.fields))).collect()
}

fn expect_no_weaker(joint: &Dictionary, parts: [&Dictionary; 2]) {
    let parts_owners = parts.map(owners).concat();
    for (owner, fields) in owners(joint) {
        for field in fields {
            let same = parts_owners.iter().filter(|(name, _)| *name == owner);
            let mut same = same.map(|(_, fields)| fields.iter().find(|f| f.name == field.name));
            // A part that has the owner without the field makes records that lack it.
            let is_reason = |one: Option<&FieldDef>| {
                one.is_none_or(|one| {
                    (one.nullable, &one.default) == (field.nullable, &field.default)
                })
            };
            assert!(same.any(is_reason), "{owner}.{} in\n{}", field.name, joint.to_ddl());
        }
    }
    for class in parts.iter().flat_map(|part| part.classes()).filter(|class| !class.local) {
        for index in &class.indexes {
            let joined = joint.class_by_name(&class.name).unwrap().index(&index.name);
            assert!(joined.is_some_and(|joined| joined.unique), "{}", joint.to_ddl());
        }
    }
}

proptest! {
    #[test]
    fn each_field_is_as_a_part_declares_it_unless_a_part_lacks_it(
        data in schemas(),
        program in schemas(),
    ) {
        let changed = data.changed_to(&data.including("class Table { int4 a; };").unwrap(), 1);
        for data in [data, changed.unwrap()] {
            let joints = [
                Some(data.with_newer(&program).unwrap()),
                Some(data.with_older(&program).unwrap()),
                data.with_branch(&program),
                data.for_older(&program),
            ];
            joints.iter().flatten().for_each(|joint| expect_no_weaker(joint, [&data, &program]));
        }
    }
}

const FIRST: &str = "struct S { int4 a; }; class A { int8 k; int8 n = 1; };";

/// [`FIRST`] after a change while it was open.
fn changed(to: &str) -> Dictionary {
    parsed(FIRST).changed_to(&parsed(to), 1).unwrap()
}

#[test]
fn a_release_gets_its_own_declarations_beside_a_table_of_sql() {
    let data = changed(&format!("{FIRST} class Table {{ int4 a; }};"));
    let new = "struct T { S s; int4 two[2]; }; class C { int8 k; T t; unique hash<k> by_k; };";
    let release = parsed(&format!("{} {new}", FIRST.replace("n = 1", "n = 2")));
    let joint = data.with_branch(&release).unwrap();
    assert!(joint.serves(&release) && data.diff(&joint).is_applicable());
    let said = |field: &FieldDef| (field.nullable, field.default.clone());
    for (owner, fields) in owners(&release) {
        let (_, joined) = owners(&joint).into_iter().find(|(name, _)| *name == owner).unwrap();
        assert!(joined.iter().map(said).eq(fields.iter().map(said)), "{}", joint.to_ddl());
    }
}

#[test]
fn an_index_of_sql_stays_when_a_new_field_takes_its_name() {
    let data = changed(&FIRST.replace("n = 1;", "n = 1; unique tree<k> key;"));
    let release = parsed(&FIRST.replace("n = 1;", "n = 1; nullable int4 key;"));
    let opened = data.beside_changes(&release).unwrap();
    let indexes = &opened.class_by_name("A").unwrap().indexes;
    assert!(indexes.len() == 1 && indexes[0].unique, "{}", opened.to_ddl());
}

#[test]
fn the_only_program_has_its_own_local_classes_beside_a_table_of_sql() {
    let with = |fields: &str| format!("{FIRST} local class L {{ {fields} }};");
    let before = with("nullable int8 k; S s;");
    let to = parsed(&format!("{before} class Table {{ int4 a; }};"));
    let data = parsed(&before).changed_to(&to, 1).unwrap();
    let opened = data.beside_changes(&parsed(&with("int8 k;"))).unwrap();
    let fields = opened.class_by_name("L").unwrap().fields.iter();
    let mut fields = fields.filter(|field| !field.is_placeholder());
    assert!(fields.all(|field| field.name == "k" && !field.nullable), "{}", opened.to_ddl());
    assert!(opened.class_by_name("Table").is_some());
}

/// Released nodes made such dictionaries, and their records may hold nulls.
#[test]
fn data_that_is_weaker_than_its_program_stays_as_it_is() {
    let with = |class: &str| format!("{FIRST} class C {{ {class} unique hash<k> by_k; }};");
    let weak = with("nullable int8 k; nullable S s; int4 n = 0;");
    let data = parsed(&weak).changed_to(&parsed(&format!("{weak} class E {{ int4 a; }};")), 1);
    let (data, program) = (data.unwrap(), parsed(&with("int8 k; S s; int4 n;")));
    assert!(data.serves(&program) && program.diff(&data).is_applicable());
    let joint = data.with_branch(&program).unwrap();
    assert!(data.diff(&joint).is_applicable());
    assert!(joint.class_by_name("C").unwrap().fields[..2].iter().all(|field| field.nullable));
}

#[test]
fn the_additions_of_a_change_at_run_time_are_not_unused() {
    let parse = |text| Dictionary::parse(&format!("declare database d; {text}")).unwrap();
    let program = parse("class A { int4 x; };");
    for changed in [
        "class A { int4 x; }; class B { int4 y; hash<y> by_y; list; };",
        "class A { int4 x; int4 y = 0; tree<y> by_y; list; };",
    ] {
        let data = program.changed_to(&parse(changed), 1).unwrap();
        assert_eq!(data.reduced_to(&[&program]), None, "{changed}");
    }
}
