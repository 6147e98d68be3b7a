//! The editor, names in backticks, and the marks that schema changes leave.

use quorate_schema::{Dictionary, Editor, FieldDef, NewIndex, Type, Value};

fn parse(classes: &str) -> Dictionary {
    Dictionary::parse(&format!("declare database d; {classes}")).unwrap()
}

fn field(name: &str, ty: Type) -> FieldDef {
    FieldDef { name: name.to_owned(), ty, nullable: true, default: None }
}

/// The dictionary that an open database has after an edit.
fn changed(from: &Dictionary, edit: impl FnOnce(Editor<'_>) -> Editor<'_>) -> Dictionary {
    let to = edit(from.edit()).finish().unwrap();
    assert!(from.diff(&to).is_applicable(), "{}", from.diff(&to));
    let logged = Dictionary::parse(&from.changed_to(&to, 1).unwrap().to_ddl()).unwrap();
    let seen = logged.numbered_like(&from.as_stored()).unwrap().as_stored().seen_by(from);
    assert_eq!(Dictionary::parse(&seen.to_kept_ddl()).unwrap(), seen);
    seen
}

fn names(dictionary: &Dictionary) -> String {
    let class = |class| {
        let fields = dictionary.live_fields(class).map(|(_, field)| &*field.name);
        format!("{}({})", class.name, fields.collect::<Vec<_>>().join(","))
    };
    dictionary.live_classes().map(class).collect::<Vec<_>>().join(" ")
}

/// Released nodes compare the digest of this text.
#[test]
fn plain_names_are_stored_as_releases_store_them() {
    let fields = [field("a", Type::Double), field("b", Type::String)];
    let by_a = NewIndex::new("by_a", vec![("a".into(), true)], false);
    let mut data = changed(&parse(""), |it| it.add_class("gone", &fields));
    data = changed(&data, |it| it.add_class("t", &fields).make_numeric("t", "a"));
    data = changed(&data, |it| it.add_index("t", &by_a));
    data = changed(&data, |it| it.drop_field("t", "b"));
    data = changed(&data, |it| it.drop_class("gone"));
    let stored = "declare database d;

enum Changed__ {
    at_1 = 0,
};

local class gone {
    unsigned<1> gone;
};

class t {
    nullable double a;
    nullable boolean b__gone;
    tree<a desc> by_a;
    event <new> numeric__a;
    event <new> kept__by_a;
    event <new> kept__;
};
";
    assert_eq!(data.to_kept_ddl(), stored);
    let shown = "class t {\n    nullable double<numeric> a;\n    tree<a desc> by_a;\n};\n";
    assert_eq!(data.to_declared_ddl(), format!("declare database d;\n\n{shown}"));
    let told = data.diff(&parse("class other { int8 n; };")).to_string();
    assert!(!told.contains("__") && !told.contains("gone"), "{told}");
}

#[test]
fn any_name_is_shown_and_a_plain_one_is_stored() {
    let long = "x".repeat(1000);
    let odd = ["event", "Unit Price", "größe", "a`b\\\n", "1.5", "", "x__gone", "Changed__", &long];
    let fields = odd.map(|name| field(name, Type::Boolean));
    let mut data = parse("enum Unit_Price { one };");
    for name in odd.iter().chain(&["Unit_Price"]) {
        let index = NewIndex::new(odd[1], vec![(odd[1].into(), false)], true);
        data = changed(&data, |it| it.add_class(name, &fields).add_index(name, &index));
    }
    let expected = odd.iter().chain(&["Unit_Price"]).map(|it| format!("{it}({})", odd.join(",")));
    let expected = expected.collect::<Vec<_>>().join(" ");
    assert_eq!(names(&data), expected);
    // The labels are the only line with more than plain names.
    let stored = data.as_stored().to_ddl();
    let is_plain = |line: &str| line.is_ascii() && !line.contains('`') && line.len() < 300;
    assert_eq!(stored.lines().filter(|line| !is_plain(line)).count(), 1);
    let shown = Dictionary::parse(&data.to_declared_ddl()).unwrap();
    assert_eq!(names(&shown), expected);
    assert_eq!(names(&changed(&parse(""), |it| it.add_all(&shown))), expected);
}

/// Folders have these names, so they must never change.
#[test]
fn the_stored_name_follows_from_the_name_alone() {
    let stored = |members: &str| {
        let class = parse(&format!("class A {{ {members} }};")).as_stored().classes()[0].clone();
        class.fields.into_iter().map(|field| field.name).collect::<Vec<_>>()
    };
    let all = stored("bool `Price $`; bool `Price %`; bool Price; bool `я ты`;");
    assert_eq!(all, ["Price_hacf6d190", "Price_h2cc2a6f5", "Price", "name_hc6cde86e"]);
    assert_eq!(stored("bool `я ты`; bool `Price %`;"), [&*all[3], &all[1]]);

    let fields = [field("Price $", Type::Date), field("Price %", Type::String)];
    let data = changed(&parse(""), |it| it.add_class("t", &fields));
    let program = parse("class t { nullable string `Price %`; nullable bool Price; };");
    assert_eq!(names(&data.beside_changes(&program).unwrap()), "t(Price %,Price,Price $)");
}

#[test]
fn a_placeholder_stays_hidden_beside_a_field_of_its_name() {
    let mut data = changed(&parse(""), |it| it.add_class("t", &[field("a", Type::Date)]));
    for (add, drop) in [("x", true), ("x", false), ("x__gone", false)] {
        data = changed(&data, |it| it.add_field("t", &field(add, Type::Date)));
        if drop {
            data = changed(&data, |it| it.drop_field("t", add));
        }
    }
    assert_eq!(names(&changed(&data, |it| it.drop_field("t", "x"))), "t(a,x__gone)");
}

#[test]
fn a_rename_reaches_all_programs_but_those_that_declare_the_old_name() {
    let fields = [field("a", Type::String), field("b", Type::String)];
    let mut data = changed(&parse(""), |it| it.add_class("old", &fields));
    for (from, to) in [("a", "c"), ("b", "a"), ("c", "b")] {
        data = changed(&data, |it| it.rename_field("old", from, to));
    }
    data = changed(&data, |it| it.rename_class("old", "new"));
    assert_eq!(names(&data), "new(b,a)");
    // A released node writes only the stored text.
    assert_eq!(Dictionary::parse_kept(&data.as_stored().to_ddl()).unwrap(), data);
    let opened = |program: &str| names(&data.beside_changes(&parse(program)).unwrap());
    assert_eq!(opened(""), "new(b,a)");
    assert_eq!(opened("class new { nullable string c; };"), "new(c,b,a)");
    assert_eq!(opened("class old { nullable string a; nullable string b; };"), "old(a,b)");
}

#[test]
fn a_new_index_does_not_get_the_name_of_a_dropped_one() {
    let index = |name| NewIndex::new(name, vec![("a".into(), false)], false);
    let fields = [field("a", Type::String)];
    let opened = changed(&parse(""), |it| it.add_class("t", &fields).add_index("t", &index("one")));
    let dropped = changed(&opened, |it| it.drop_index("t", "one"));
    let data = changed(&dropped, |it| it.add_index("t", &index("two")));
    assert_eq!(data.seen_by(&opened).classes()[0].indexes[0].name, "two");
}

#[test]
fn declarations_that_look_like_marks_are_the_users() {
    let program = parse(
        "enum Changed__ { yes, no }; local class Own { uint1 gone; };
         class A { int4 a__gone = 7; nullable bool b__gone; Changed__ c; event <new> kept__x; };",
    );
    let data = changed(&program, |it| it.add_field("A", &field("d", Type::Date)));
    for dictionary in [&program, &Dictionary::parse(&program.to_kept_ddl()).unwrap()] {
        assert_eq!(names(dictionary), "Own(gone) A(a__gone,b__gone,c)");
    }
    assert_eq!(names(&data), "Own(gone) A(a__gone,b__gone,c,d)");
    assert_eq!(data.enums()[0], program.enums()[0]);
    assert!(data.to_declared_ddl().contains("kept__x"));
    assert!(program.as_stored().to_ddl().contains("    nullable boolean b__gone;\n"));
}

#[test]
fn mistakes_are_told_without_a_text() {
    let from = parse("class A { string a; tree<a> by_a; };");
    let deep = (0..9).fold(Type::Date, |ty, _| Type::Vector(Box::new(ty)));
    let endless = FieldDef { default: Some(Value::Double(f64::NAN)), ..field("n", Type::Double) };
    for (editor, told) in [
        (from.edit().drop_class("B"), "there is no class `B`"),
        (from.edit().drop_field("A", "a"), "class `A` has no field"),
        (from.edit().add_field("A", &field("a", Type::Date)), "field `a` is declared twice"),
        (from.edit().add_class("A", &[field("a", Type::Date)]), "`A` is declared twice"),
        (from.edit().add_field("A", &field("v", deep)), "types nest deeper"),
        (from.edit().add_field("A", &endless), "does not fit a double"),
        (from.edit().rename_class("A", "a\0"), "contains a NUL"),
    ] {
        let error = editor.finish().unwrap_err().to_string();
        assert!(error.contains(told) && !error.contains("line"), "{error}");
    }
}
