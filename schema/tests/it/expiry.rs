//! Rules of expiry: their language, and their way through schema changes.

use std::time::Duration;

use proptest::prelude::*;
use quorate_schema::{Class, ClassId, Dictionary, DurationError, IndexKind, parse_duration};

const A: ClassId = ClassId(0);

fn text(members: &str) -> String {
    format!("declare database d; class A {{ datetime a; datetime b; int4 n; {members} }};")
}

fn with(members: &str) -> Dictionary {
    Dictionary::parse(&text(members)).unwrap()
}

/// The field and the limit of `expires`, and of `keep`.
fn rules(of: &Dictionary) -> [Option<(String, u64)>; 2] {
    let expires = of.expires(A).map(|it| (it.field, it.index, it.after.as_secs()));
    [expires, of.keep(A).map(|it| (it.field, it.index, it.count))].map(|rule| {
        let (field, index, limit) = rule?;
        let (kind, first) = of.index(index).map(|it| (it.kind, &it.parts[0])).unwrap();
        assert_eq!((kind, &*first.path, first.descending), (IndexKind::Tree, &[field][..], false));
        Some((of.classes()[0].fields[field.0 as usize].name.clone(), limit))
    })
}

#[test]
fn the_stored_text_of_rules_never_changes() {
    let stored =
        |members| with(members).to_ddl().split_whitespace().skip(12).collect::<Vec<_>>().join(" ");
    assert_eq!(
        stored("expires<a> after 120sec; keep 3 by<n>; tree<n, a> own;"),
        "tree<n, a> own; tree<a> expires_order; expires<a> after 2 min; keep 3 by<n>; };"
    );
    assert_eq!(
        stored("TTL_clock_time 5000 ms; TTL_count 10;"),
        "nullable datetime ttl__inserted; autoid ttl__number; tree<ttl__inserted> expires_order; \
         tree<ttl__number> keep_order; TTL_clock_time 5 s; TTL_count 10; };"
    );
    assert_eq!(with("autoid; TTL_count 2;"), with("autoid; keep 2 by<autoid>;"));
    let stamped = with("TTL_clock_time 1 us;");
    assert!(stamped.expires(A).unwrap().is_stamped && !stamped.to_declared_ddl().contains("ttl__"));
}

#[test]
fn no_word_is_reserved() {
    for word in ["expires", "keep", "after", "by", "TTL_count", "TTL_clock_time"] {
        let text = text(&format!("{word} {word};")) + &format!("struct {word} {{ int4 x; }};");
        assert!(!Dictionary::parse(&text).unwrap().has_new_words());
        assert!(with(&format!("datetime {word}; expires<{word}>;")).has_new_words());
    }
}

#[test]
fn mistakes_are_named() {
    for (members, said) in [
        ("expires<n>;", "needs a `datetime`"),
        ("date seen; expires<sen>;", "did you mean `seen`"),
        ("expires<a> 30 s;", "`after`"),
        ("expires<a> after 1.5 s;", "a whole number and a unit"),
        ("expires<a> after 200000 d;", "292 years"),
        ("expires<a>; TTL_clock_time 1 s;", "one expiry rule by time"),
        ("TTL_clock_time 5000;", "a unit"),
        ("TTL_clock_time 0 s;", "every record"),
        ("TTL_count MANY;", "needs a number"),
        ("keep 0 by<n>;", "every record"),
        ("keep -1 by<n>;", "a number of records"),
        ("keep 1 by<n desc>;", "ascending"),
        ("blob x; keep 1 by<x>;", "a blob cannot"),
    ] {
        let errors = Dictionary::parse(&text(members)).unwrap_err();
        assert!(errors.errors().len() == 1 && errors.to_string().contains(said), "{errors}");
    }
    assert_eq!(parse_duration(" 500ms "), Ok(Duration::from_millis(500)));
    for bad in ["", "5", "s", "-1 s", "1 m", "1 s;", "٣ s"] {
        assert_eq!(parse_duration(bad), Err(DurationError::Malformed));
    }
}

#[test]
fn a_struct_and_the_editor_say_what_the_text_does() {
    #[derive(Class)]
    #[class(crate = "quorate_schema", name = "A", expires(a, after = "30 s"), keep(1_000, by = n))]
    struct Derived {
        #[class(datetime)]
        a: i64,
        #[class(datetime)]
        b: i64,
        n: i32,
    }
    let (plain, ruled) = (with(""), with("expires<a> after 30 s; keep 1000 by<n>;"));
    assert_eq!(Dictionary::builder("d").class::<Derived>().build().unwrap(), ruled);
    let edited = plain.edit().set_expires("A", Some(("a", Duration::from_secs(30))));
    assert_eq!(edited.set_keep("A", Some(("n", 1000))).finish().unwrap(), ruled);
    for from in [&ruled, &with("TTL_clock_time 1 s; TTL_count 1;")] {
        assert_eq!(from.edit().set_expires("A", None).set_keep("A", None).finish().unwrap(), plain);
    }
    let refused = ruled.edit().drop_index("A", "keep_order").finish().unwrap_err();
    assert!(refused.to_string().contains("Remove the rule first"));
    assert!(plain.edit().set_expires("A", Some(("a", Duration::MAX))).finish().is_err());
    let renamed = ruled.edit().rename_field("A", "a", "Last Seen").finish().unwrap();
    assert_eq!(
        rules(&Dictionary::parse(&renamed.to_ddl()).unwrap())[0],
        Some(("Last Seen".into(), 30))
    );
    assert!(ruled.changed_rules(&renamed).is_empty());
    let library = "class B { int4 n; TTL_count 4; };";
    let both = ruled.including(library).unwrap().including(library).unwrap();
    assert_eq!((rules(&both), both.keep(ClassId(1)).unwrap().count), (rules(&ruled), 4));
    assert!(both.including(&library.replace('4', "2")).is_err());
}

#[test]
fn a_rule_by_values_that_nobody_gave_is_refused() {
    let (data, changed) = (with("expires<a>;"), with("").changed_to(&with("list;"), 1).unwrap());
    for trap in ["datetime c = 0; expires<c>;", "nullable int4 c; keep 5 by<c>;", "TTL_count 5;"] {
        let trap = with(trap);
        assert!(!data.diff(&data.for_program(&trap)).is_applicable());
        assert_eq!((data.with_branch(&trap), changed.beside_changes(&trap)), (None, None));
    }
    // A program that drops the field inserts records without it, while another has the rule.
    let joint = with("datetime c; expires<c>;").with_newer(&with("drop field c;")).unwrap();
    assert!(joint.to_ddl().contains("nullable datetime c;"));
}

fn schemas() -> impl Strategy<Value = Dictionary> {
    let of = |all: &'static [&'static str]| prop::sample::select(all);
    let expires = of(&[
        "",
        "expires<a>;",
        "expires<a> after 9 s;",
        "expires<b> after 5 s;",
        "TTL_clock_time 3 s;",
        "TTL_clock_time 7 s;",
    ]);
    let keep = of(&["", "keep 2 by<n>;", "keep 8 by<n>;", "keep 4 by<a>;"]);
    let index = of(&["", "hash<a> i;", "unique tree<a> i;", "tree<a desc> i;", "tree<n, b> i;"]);
    (expires, keep, index).prop_map(|(a, b, c)| with(&[a, b, c].concat()))
}

/// The data's dictionary after a change to `wanted`.
fn taken(data: &Dictionary, wanted: &Dictionary) -> Dictionary {
    assert!(data.diff(wanted).is_applicable(), "{}", data.diff(wanted));
    assert_eq!(Dictionary::parse(&wanted.to_ddl()).unwrap(), *wanted);
    wanted.numbered_like(data).unwrap().as_stored().into_owned()
}

fn reduced(data: &Dictionary, programs: &[&Dictionary]) -> Dictionary {
    data.reduced_to(programs).map_or(data.clone(), |wanted| taken(data, &wanted))
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn the_mildest_rule_holds_until_the_last_older_program_is_gone(
        old in schemas(),
        new in schemas(),
    ) {
        let joint = reduced(&taken(&old, &old.with_newer(&new).unwrap()), &[&new, &old]);
        assert!(joint.serves(&old) && joint.serves(&new));
        let mut is_lossy = false;
        for ((old, new), joint) in rules(&old).into_iter().zip(rules(&new)).zip(rules(&joint)) {
            let both = old.as_ref().zip(new.as_ref());
            let is_milder = both.is_some_and(|(old, new)| old.0 == new.0 && old.1 <= new.1);
            is_lossy |= new.is_some() && !is_milder;
            assert_eq!(joint, if is_milder { new } else { old.or(new) });
        }
        assert_eq!(old.diff(&new).to_string().contains("will be deleted"), is_lossy);
        assert_eq!(old.changed_rules(&new).is_empty(), rules(&old) == rules(&new));
        assert!(joint.exceeds(&new) || rules(&joint) == rules(&new));
        let last = reduced(&joint, &[&new]);
        assert!(last.serves(&new) && !last.exceeds(&new), "{}", last.to_ddl());
        let changed = old.changed_to(&old.including("class T { int4 x; };").unwrap(), 1).unwrap();
        let declared = Dictionary::parse(&new.to_declared_ddl()).unwrap();
        for end in [last, old.for_program(&new), changed.beside_changes(&new).unwrap(), declared] {
            assert_eq!(rules(&end), rules(&new));
        }
    }

    #[test]
    fn a_rule_of_an_open_database_outlasts_programs(old in schemas(), new in schemas()) {
        let to = old.edit().set_expires("A", Some(("a", Duration::from_secs(60))));
        let changed = old.changed_to(&to.finish().unwrap(), 1).unwrap();
        assert_eq!(old.declared_loss(&changed).is_some(), old.expires(A).is_some());
        let data = taken(&old, &changed);
        assert!(!data.to_declared_ddl().contains("__rule"));
        let joint = reduced(&taken(&data, &data.with_newer(&new).unwrap()), &[&new]);
        for end in [joint, data.beside_changes(&new).unwrap()] {
            assert_eq!(rules(&end), [Some(("a".into(), 60)), rules(&new)[1].clone()]);
            let without = end.edit().set_expires("A", None).finish().unwrap();
            let without = end.changed_to(&without, 2).unwrap().as_stored().into_owned();
            // A copy of the earlier dictionary does not bring it back.
            assert_eq!(without.with_older(&data).unwrap().expires(A), None);
        }
    }
}
