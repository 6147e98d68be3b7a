//! What `schema apply` plans, and what older files and applications see afterwards.

use std::collections::BTreeSet;

use quorate_schema::{ClassEvolution, ClassId, Dictionary, RecordRef, Value};

const FIRST: &str = "class A { int4 k; string name; string card = \"\"; tree<name> by_name; };";

fn parse(text: &str) -> Dictionary {
    Dictionary::parse(&format!("declare database d; {text}")).unwrap()
}

/// The data after the change, as a served node shows it.
fn apply(data: &Dictionary, text: &str) -> Dictionary {
    let plan = data.plan_for(&parse(text));
    assert!(plan.has_changes(), "{}", plan.diff);
    let stamped = plan.stamped(data, 7).unwrap();
    stamped.numbered_like(&data.as_stored()).unwrap().seen_by(&parse(""))
}

fn fields(of: &Dictionary) -> Vec<&str> {
    of.shown_fields(&of.classes()[0]).map(|(_, field)| field.name.as_str()).collect()
}

#[test]
fn what_is_left_out_stays_and_is_listed() {
    let plan = parse(FIRST).plan_for(&parse("class A { int4 k; string name; };"));
    let left_out: Vec<_> = plan.left_out.iter().map(ToString::to_string).collect();
    assert!(!plan.has_changes());
    assert_eq!(left_out, ["the field A.card", "the index A.by_name"]);
}

#[test]
fn a_second_run_and_an_older_schema_change_nothing() {
    let newer =
        FIRST.replace("string name;", "string title was name;").replace("<name>", "<title>");
    let newer = newer.replace("tree<", "int4 more = 1; tree<");
    let data = apply(&parse(FIRST), &newer);
    assert_eq!(fields(&data), ["k", "title", "card", "more"]);
    for again in [&newer, FIRST] {
        assert!(!data.plan_for(&parse(again)).has_changes());
    }
}

#[test]
fn a_client_has_its_own_names_before_and_after_a_rename() {
    let newer =
        FIRST.replace("string name;", "string title was name;").replace("<name>", "<title>");
    for data in [parse(FIRST), apply(&parse(FIRST), &newer)] {
        assert_eq!(fields(&data.for_client(Some(&parse(FIRST))))[1], "name");
        assert_eq!(fields(&data.for_client(Some(&parse(&newer))))[1], "title");
    }
}

#[test]
fn an_older_file_does_not_bring_back_what_was_dropped() {
    let data = apply(&parse(FIRST), "class A { int4 k; string name; drop field card; };");
    assert_eq!(fields(&data), ["k", "name"]);
    let file = parse(FIRST).into_file(BTreeSet::new());
    assert_eq!(fields(&file.asked_of(&data.as_stored())), ["k", "name"]);
    assert_eq!(file.declared_in_vain(&data), ["A.card"]);
    assert_eq!(fields(&apply(&data, FIRST)), ["k", "name", "card"], "the command does");
}

#[test]
fn a_drop_that_was_carried_out_spares_a_new_field_of_any_of_its_names() {
    let file = parse("class A { int4 k; string name; drop field pin was card; };");
    let file = file.into_file(BTreeSet::new());
    let data = parse(FIRST).without_drops_of(&[&file]).unwrap();
    let data = data.numbered_like(&parse(FIRST)).unwrap();
    let again = apply(&data, "class A { int4 k; string name; string pin = \"\"; };");
    assert_eq!(fields(&again), ["k", "name", "pin"]);
    assert!(again.as_stored().without_drops_of(&[&file]).is_none());
    assert!(file.drops_pending_in(&again).is_empty());
}

#[test]
fn a_new_field_without_a_value_is_refused_with_advice() {
    let plan = parse(FIRST).plan_for(&parse(&FIRST.replace("tree<", "datetime created; tree<")));
    assert!(!plan.diff.is_applicable() && !plan.has_changes());
    assert!(plan.advice_for_python().is_some_and(|it| it.contains("X | None")), "{}", plan.diff);
}

#[test]
fn a_former_name_in_a_drop_spares_the_renamed_field_but_not_in_an_older_log() {
    let renamed = apply(
        &parse(FIRST),
        &FIRST.replace("string name", "string title was name").replace("<name>", "<title>"),
    );
    let tidied =
        parse("class A { int4 k; string title = \"\"; drop field name; string card = \"\"; };");
    let plan = renamed.plan_for(&tidied);
    assert!(plan.losers.is_empty() && plan.diff.changes().iter().all(|it| it.lost.is_none()));
    // Release 0.3 logged this text, and every node must go on reading it as a drop.
    assert!(renamed.as_stored().diff(&tidied).changes().iter().any(|it| it.lost.is_some()));
}

#[test]
fn a_name_that_sql_has_moved_is_refused_but_for_a_client() {
    let first = parse(FIRST);
    let swapped = first.edit().rename_class("A", "Old").add_all(&parse("class A { int4 n; };"));
    let data = first.changed_to(&swapped.finish().unwrap(), 7).unwrap();
    let program = parse("class A { int4 n; };");
    assert!(
        data.confusion_with(&program).is_some() && !data.plan_for(&program).diff.is_applicable()
    );
    assert_eq!(data.misfit_of_client(&program), None);
    assert_eq!(data.warnings_for_client(&program).len(), 1);
}

#[test]
fn only_a_strict_change_turns_an_empty_text_into_null() {
    let (old, new) =
        (parse("class A { nullable string a; };"), parse("class A { nullable decimal a; };"));
    let image = old.layout(ClassId(0)).encode(&old, &[Value::from("")]).unwrap().image;
    let logged = Dictionary::parse(&new.clone().strict_for(&old).to_ddl()).unwrap();
    assert_eq!(*logged.as_stored(), new);
    for (to, expected) in [(&new, Value::from("0")), (&logged, Value::Null)] {
        let class = &to.classes()[0];
        let converted = ClassEvolution::new(&old, to, class).unwrap().image(&image).unwrap();
        assert_eq!(RecordRef::new(to, class, &converted).values(), [expected]);
    }
}
