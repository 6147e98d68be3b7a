//! Schema changes: each difference is listed and judged, and an applicable change converts every
//! record.

use proptest::prelude::*;
use quorate_kit::values::{field_value, same};
use quorate_schema::{
    ClassEvolution, Dictionary, Effect, PatchWhat, RecordRef, Reference, SchemaChange, Value,
};

pub(crate) fn parsed(text: &str) -> Dictionary {
    Dictionary::parse(&format!("declare database d; {text}")).unwrap()
}

/// The image of a committed record: numbers are given out.
fn image(dictionary: &Dictionary, class: &str, values: &[Value]) -> Vec<u8> {
    let class = dictionary.class_by_name(class).unwrap();
    let encoded = dictionary.layout(class.id).encode(dictionary, values).unwrap();
    let mut image = encoded.image;
    for patch in encoded.patches {
        assert_eq!(patch.what, PatchWhat::Autoid);
        patch.apply(&mut image, 77);
    }
    image
}

/// The values of a record after it was taken over, in the order of the newer fields.
pub(crate) fn taken_over(
    old: &Dictionary,
    new: &Dictionary,
    class: &str,
    values: &[Value],
) -> Vec<Value> {
    let new_class = new.class_by_name(class).unwrap();
    let evolution = ClassEvolution::new(old, new, new_class).unwrap();
    let image = evolution.image(&image(old, class, values)).unwrap();
    new.layout(new_class.id).check(new, &image).unwrap();
    assert!(new.layout(new_class.id).patches(new, &image).is_empty());
    RecordRef::new(new, new_class, &image).values()
}

/// The effect on records of one change each, with a word of the reason if it is refused.
const JUDGED: &[(&str, &str, &str)] = &[
    ("class A { string a; };", "class A { string a; }; class B { string b; };", "applied"),
    ("class A { string a; }; class B { string b; };", "class A { string a; };", "keep the class"),
    ("class A { string a; };", "class A { string a; nullable string b; };", "applied"),
    ("class A { string a; };", "class A { string a; ref<A> b; };", "applied"),
    ("class A { string a; };", "class A { string a; vector<string> b; };", "applied"),
    ("class A { string a; };", "class A { string a; string b = \"x\"; };", "applied"),
    ("class A { string a; };", "class A { string a; string b; };", "give a default"),
    ("class A { string a; };", "class A { string a; string b[2]; };", "give a default"),
    ("class A { string a; };", "class A { string a; autoid b; };", "only a new class"),
    ("class A { string a; string b; };", "class A { string a; };", "keep the field"),
    ("class A { string a; };", "class A { string b; };", "keep the field"),
    ("class A { string a; };", "class A { string a = \"x\"; };", "applied"),
    ("class A { string a; };", "class A { nullable string a; };", "applied"),
    ("class A { nullable string a; };", "class A { string a; };", "keep it nullable"),
    ("class A { string a; };", "class A { string a; tree<a> i; };", "applied"),
    ("class A { string a; };", "class A { string a; unique tree<a> i; };", "if unique"),
    ("class A { string a; tree<a> i; };", "class A { string a; unique tree<a> i; };", "if unique"),
    ("class A { string a; unique tree<a> i; };", "class A { string a; };", "applied"),
    ("class A { string a; list; };", "class A { string a; event <new> e; };", "applied"),
    ("local class A { string a; };", "class B { unsigned<1> a; };", "applied"),
    ("local class A { string a; };", "class A { unsigned<1> b; unique tree<b> i; };", "applied"),
    ("class A { string a; };", "local class A { string a; };", "without `local`"),
    ("enum E { x, y }; class A { E a; };", "enum E { x, y, z }; class A { E a; };", "applied"),
    (
        "enum E { x, y }; class A { E a; };",
        "enum E { y = 1 }; class A { E a; };",
        "keep the member",
    ),
    ("enum E { x, y }; class A { E a; };", "enum E { y, x }; class A { E a; };", "keep the member"),
    ("enum E { x }; local class A { E a; };", "enum E { y }; local class A { E a; };", "applied"),
    ("enum E { x }; class A { E a; };", "enum F { x }; class A { F a; };", "may not fit"),
    ("enum E { x }; class A { string a; };", "class A { string a; };", "applied"),
    ("enum E { x }; class A { E a; };", "struct E { string x; }; class A { E a; };", "may not fit"),
    (
        "struct S { string s; }; class A { vector<S> a; };",
        "struct S { string s; nullable string t; }; class A { vector<S> a; };",
        "applied",
    ),
    (
        "struct S { string s; }; class A { vector<S> a; };",
        "struct S { string s; string t; }; class A { vector<S> a; };",
        "give a default",
    ),
    (
        "class A { string a; };",
        "struct S { string s = \"x\"; }; class A { string a; S b; };",
        "applied",
    ),
    ("class A { string a; };", "struct S { string s; }; class A { string a; S b; };", "default"),
];

#[test]
fn each_change_is_judged() {
    for (old, new, expected) in JUDGED {
        let diff = parsed(old).diff(&parsed(new));
        let effects: Vec<&Effect> = diff.changes().iter().map(|change| &change.effect).collect();
        let refusals = effects.iter().filter(|effect| matches!(effect, Effect::Refused(_)));
        let is_conditional = effects.contains(&&Effect::AppliedIfUnique);
        let text = diff.to_string();
        assert!(!effects.is_empty() && diff.is_applicable() == (refusals.count() == 0), "{text}");
        match *expected {
            "applied" => assert!(diff.is_applicable() && !is_conditional, "{old} {new}\n{text}"),
            "if unique" => assert!(diff.is_applicable() && is_conditional, "{old} {new}\n{text}"),
            why => assert!(!diff.is_applicable() && text.contains(why), "{old} {new}\n{text}"),
        }
    }
}

#[test]
fn no_change_and_another_order_are_told_apart() {
    let [a, b] = ["class A { string a; string b; };", "class A { string b; string a; };"];
    assert_eq!(parsed(a).diff(&parsed(a)).to_string(), "no change");
    let diff = parsed(a).diff(&parsed(b));
    assert_eq!(diff.to_string(), "the same in another order");
    assert!(diff.is_applicable() && diff.changes().is_empty());
    let other = Dictionary::parse("declare database e; class A { string a; string b; };").unwrap();
    assert!(parsed(a).diff(&other).to_string().contains("another database"));
}

#[test]
fn a_diff_reads_like_the_schema() {
    let old = parsed(
        "enum Use { civil, military };
        class Airport { string name; signed<2> elevation; tree<name> by_name; };
        class Runway { string name; };",
    );
    let new = parsed(
        "enum Use { civil, military, closed };
        class Country { string name; };
        class Airport { string name; signed<4> elevation; Use use = civil; unsigned<4> area;
            unique hash<name> by_name; };",
    );
    let expected = "  enum Use
+     closed = 2
  class Airport
-     signed<2> elevation;
+     signed<4> elevation;
+     Use use = civil;
+     unsigned<4> area;
!         records that exist have no value; give a default or make it nullable
-     tree<name> by_name;
+     unique hash<name> by_name;
?         if no two records have the same key
- class Runway
!     its records would be lost; keep the class, rename it (`class New was Runway`), or lose them \
                    (`drop class Runway;`)
+ class Country";
    assert_eq!(old.diff(&new).to_string(), expected);
}

#[test]
fn records_are_taken_over_by_the_names_of_their_fields() {
    let old = parsed(
        "struct Part { string name; unsigned<1> count; };
        class A { autoid id; Part part; nullable Part other; vector<Part> parts; ref<A> next; };",
    );
    let new = parsed(
        "struct Part { unsigned<8> count; nullable string note; string name; string unit = \"t\"; };
        class B { string b; };
        class A { ref<A> next; vector<Part> parts; Part part; vector<string> tags; autoid id;
            nullable Part other; nullable date seen; };",
    );
    assert!(old.diff(&new).is_applicable());
    let text = |text: &str| Value::Text(text.to_owned());
    let part = |name| Value::Struct(vec![text(name), Value::Unsigned(3)]);
    let next = Value::Ref(Reference { id: 5, creation: 9 });
    let parts = Value::List(vec![part("b"), part("c")]);
    let values = [Value::Null, part("a"), Value::Null, parts, next.clone()];
    let new_part =
        |name| Value::Struct(vec![Value::Unsigned(3), Value::Null, text(name), text("t")]);
    let expected = [
        next,
        Value::List(vec![new_part("b"), new_part("c")]),
        new_part("a"),
        Value::List(Vec::new()),
        Value::Unsigned(77),
        Value::Null,
        Value::Null,
    ];
    assert_eq!(taken_over(&old, &new, "A", &values), expected);
    let class = new.class_by_name("B").unwrap();
    assert!(ClassEvolution::new(&old, &new, class).is_none(), "it is new");
}

const TYPES: &[&str] = &[
    "boolean",
    "signed<1>",
    "signed<2>",
    "signed<4>",
    "signed<8>",
    "unsigned<1>",
    "unsigned<2>",
    "unsigned<4>",
    "unsigned<8>",
    "float",
    "double",
    "char<3>",
    "char<9>",
    "string",
    "binary<3>",
    "binary<9>",
    "binary",
    "blob",
    "date",
    "time",
    "datetime",
    "E",
    "ref<A>",
    "vector<char<3>>",
    "vector<string>",
    "vector<signed<2>>",
    "vector<signed<4>>",
];

fn pair_and_value() -> impl Strategy<Value = (Dictionary, Dictionary, Value)> {
    let declared = |ty: &str| parsed(&format!("enum E {{ x, y }}; class A {{ {ty} a; }};"));
    let types = prop::sample::select(TYPES);
    (types.clone(), types).prop_flat_map(move |(old, new)| {
        let (old, new) = (declared(old), declared(new));
        let value = field_value(&old, &old.classes()[0].fields[0]);
        (Just(old), Just(new), value)
    })
}

/// A value of any type as a number or text.
fn meaning(value: &Value) -> String {
    match value {
        Value::Signed(number) => number.to_string(),
        Value::Unsigned(number) => number.to_string(),
        Value::Float(number) => format!("{:?}", f64::from(*number)),
        Value::Double(number) => format!("{number:?}"),
        Value::List(items) => items.iter().map(|item| meaning(item) + ";").collect(),
        other => format!("{other:?}"),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(4000))]

    /// For any two types: if the one may become the other, no value is changed or refused.
    #[test]
    fn a_type_that_may_change_holds_every_value((old, new, value) in pair_and_value()) {
        let is_provisional = matches!(&value, Value::Ref(reference) if reference.is_provisional());
        prop_assume!(!is_provisional);
        let is_same = old.classes()[0].fields[0].ty == new.classes()[0].fields[0].ty;
        let is_applicable = old.diff(&new).is_applicable();
        prop_assert!(is_applicable || !is_same);
        if is_applicable {
            let after = taken_over(&old, &new, "A", std::slice::from_ref(&value));
            prop_assert_eq!(meaning(&after[0]), meaning(&value));
            prop_assert!(!is_same || same(&after, &[value]));
        }
    }
}

#[test]
fn wider_types_are_recognised() {
    let declared = |ty: &str| parsed(&format!("enum E {{ x, y }}; class A {{ {ty} a; }};"));
    let pairs = TYPES.iter().flat_map(|old| TYPES.iter().map(move |new| (*old, *new)));
    let is_wider = |(old, new): &(&str, &str)| {
        let (old, new) = (declared(old), declared(new));
        old != new && old.diff(&new).is_applicable()
    };
    // signed 6, unsigned 6, unsigned in signed 6, float 1, text 3, bytes 7, vectors 2
    assert_eq!(pairs.filter(is_wider).count(), 31);
}

/// A `was` or `drop` anywhere makes these functions look at every declaration in full.
#[test]
fn untouched_declarations_are_passed_over_with_the_same_result() {
    let signs = ("class A { double x = 0.0; };", "class A { double x = -0.0; };");
    let clustered = (
        "class A { date x; clustered tree<x> y; };",
        "class A { date x; date z = 0; tree<x> y; };",
    );
    let pairs = JUDGED.iter().map(|(old, new, _)| (*old, *new)).chain([signs, clustered]);
    for (old, new) in pairs.flat_map(|(old, new)| [(old, new), (new, old), (old, old)]) {
        let renaming = |text: &str| parsed(&format!("{text} class Zz was Yy {{ date z; }};"));
        let dropping = |text: &str| parsed(&format!("{text} drop class Zz;"));
        let (before, after) = (parsed(old), parsed(new));
        assert_eq!(before.diff(&after).changes(), renaming(old).diff(&renaming(new)).changes());
        let numbered = dropping(new).numbered_like(&before);
        let text = |numbered: Dictionary| numbered.as_stored().to_ddl();
        assert_eq!(after.numbered_like(&before).map(text), numbered.map(text), "{old} {new}");
        let (seen, in_full) = (after.seen_by(&before), after.seen_by(&dropping(old)));
        assert!(seen == in_full && seen.is_clustered_like(&in_full), "{old} {new}");
    }
}

#[test]
fn remaining_declarations_can_keep_their_numbers() {
    for (old, new, _) in JUDGED {
        let (old, new) = (parsed(old), parsed(new));
        let renumbered = new.numbered_like(&old).unwrap();
        let diff = new.diff(&renumbered);
        let is_placeholder = |change: &SchemaChange| {
            change.new.as_ref().is_some_and(|new| new.starts_with("local class "))
        };
        assert!(diff.changes().iter().all(is_placeholder), "only the order differs: {diff}");
        for class in old.classes() {
            let now = renumbered.class_by_name(&class.name).unwrap();
            assert_eq!(now.id, class.id);
            let names = class.fields.iter().map(|field| &field.name);
            if names.clone().all(|name| now.field(name).is_some()) {
                assert!(names.eq(now.fields.iter().take(class.fields.len()).map(|f| &f.name)));
            }
        }
    }
}
