//! Dictionaries for programs that come from one release, where each has something that the other
//! lacks.

use quorate_schema::Dictionary;

use crate::evolution::parsed;

const BASE: &str = "enum Kind { small, large }; struct Place { signed<4> shelf; };
    class Item { string name; Kind kind; Place place; list; };";

/// The data and the program, each with a change of the same schema.
fn branches(data: (&str, &str), program: (&str, &str)) -> (Dictionary, Dictionary) {
    let changed = |(from, to): (&str, &str)| {
        assert!(BASE.contains(from));
        parsed(&BASE.replacen(from, to, 1))
    };
    // As a cluster has it that began with the first schema.
    let data = changed(data).numbered_like(&parsed(BASE)).unwrap();
    (data, changed(program))
}

#[test]
fn data_has_the_declarations_of_both_programs() {
    let changes = [
        ("string name;", "string name; unique hash<name> by_name;"),
        ("string name;", "string name; nullable date seen;"),
        ("string name;", "string name; tree<place.shelf> by_shelf; double weight = 1;"),
        ("signed<4> shelf;", "signed<4> shelf; nullable string row;"),
        ("small, large", "small, large, flat = 7"),
        ("class Item", "class Label { string text; list; }; class Item"),
        (
            "class Item",
            "enum Use { one }; class Tag { Use use; ref<Item> item; list; }; class Item",
        ),
    ];
    for (at, first) in changes.into_iter().enumerate() {
        for second in changes.into_iter().skip(at + 1) {
            for (own, other) in [(first, second), (second, first)] {
                let (data, program) = branches(own, other);
                let joined =
                    data.with_branch(&program).unwrap_or_else(|| panic!("{own:?}, {other:?}"));
                assert!(
                    joined.serves(&data) && joined.serves(&program) && joined.serves(&parsed(BASE))
                );
                assert!(
                    data.diff(&joined).is_applicable() && program.diff(&joined).is_applicable()
                );
                assert!(!data.may_be_renamed_in(&program), "{own:?}, {other:?}");
                let common = program.common_with(&data);
                assert!(common.iter().any(|one| one.serves(&parsed(BASE))), "{own:?}, {other:?}");
            }
        }
    }
}

#[test]
fn contradicting_declarations_are_not_joined() {
    let name = "string name;";
    for (own, other) in [
        ((name, "string name; nullable date a;"), (name, "string name; nullable string a;")),
        ((name, "string name; string a;"), (name, "string name; hash<name> by_name;")),
        ((name, "string name; hash<name> by_name;"), (name, "string name; string a;")),
        (("small, large", "small, large, flat"), ("small, large", "small, large, round")),
        (("small, large", "small, large, flat"), ("small, large", "small, large, flat = 7")),
    ] {
        let (data, program) = branches(own, other);
        assert_eq!(data.with_branch(&program), None, "{own:?}, {other:?}");
    }
}

#[test]
fn a_renamed_field_or_class_without_a_word_is_noticed() {
    let name = "string name;";
    let more = "string name; nullable date a;";
    for (own, other, is_renamed) in [
        ((name, more), (name, "string name; nullable date b;"), true),
        ((name, more), (name, "string name; date b = 0;"), true),
        ((name, more), (name, "string name; drop field a; date b = 0;"), false),
        ((name, more), (name, "string name; nullable date b was a;"), false),
        ((name, more), (name, "string name; nullable string b;"), false),
        (
            ("signed<4> shelf;", "signed<4> shelf; signed<4> row = 0;"),
            ("signed<4> shelf;", "signed<4> shelf; signed<8> line = 0;"),
            true,
        ),
        (
            ("class Item", "class Label { string text; list; }; class Item"),
            ("class Item", "class Tag { string text; date day; list; }; class Item"),
            true,
        ),
        (
            ("class Item", "class Label { string text; list; }; class Item"),
            ("class Item", "class Tag { date day; list; }; class Item"),
            false,
        ),
    ] {
        let (data, program) = branches(own, other);
        let words = program.in_words_of(&data);
        assert_eq!(data.may_be_renamed_in(&words), is_renamed, "{own:?}, {other:?}");
        // The release before has neither.
        assert!(program.common_with(&data).contains(&parsed(BASE)) || !is_renamed);
    }
}
