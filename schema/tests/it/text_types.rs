//! `uuid` and `decimal`: their spelling, their order, and changes to and from them.

use std::cmp::Ordering;

use quorate_schema::{ClassId, Dictionary, FieldId, TextType, Type, compare_decimals};

fn parse(members: &str) -> Dictionary {
    Dictionary::parse(&format!("declare database d; class A {{ {members} }};")).unwrap()
}

#[test]
fn they_are_marks_on_a_string_that_the_stored_text_keeps() {
    let data = parse("uuid id; nullable decimal total = \"1.50\"; string name;");
    let marks = [0, 1, 2].map(|at| data.text_type(ClassId(0), FieldId(at)));
    assert_eq!(marks, [Some(TextType::Uuid), Some(TextType::Decimal), None]);
    assert!(data.classes()[0].fields.iter().all(|field| field.ty == Type::String));
    assert_eq!(Dictionary::parse(&data.to_ddl()).unwrap(), data);
    assert!(data.needs_0_3() && !parse("string id;").needs_0_3());
}

#[test]
fn a_schema_keeps_its_own_types_of_these_names() {
    let text = "declare database d; struct decimal { int4 x; }; class A { decimal total; };";
    assert!(!Dictionary::parse(text).unwrap().has_text_types());
}

#[test]
fn they_stand_only_in_a_class() {
    for text in ["class A { vector<uuid> ids; };", "struct S { decimal x; }; class A { S s; };"] {
        assert!(Dictionary::parse(&format!("declare database d; {text}")).is_err(), "{text}");
    }
}

#[test]
fn a_value_has_one_stored_spelling() {
    let uuid = "01234567-89ab-cdef-0123-456789abcdef";
    for given in [uuid, &uuid.to_uppercase(), &uuid.replace('-', "")] {
        assert_eq!(TextType::Uuid.stored(given).as_deref(), Some(uuid));
    }
    for (given, stored) in [("9.50", "9.50"), ("+007", "7"), ("1E+2", "100"), ("-.5", "-0.5")] {
        assert_eq!(TextType::Decimal.stored(given).as_deref(), Some(stored));
    }
    for wrong in ["", "NaN", "1,5", "1e99999999999", "0123"] {
        let text_type = if wrong == "0123" { TextType::Uuid } else { TextType::Decimal };
        assert_eq!(text_type.stored(wrong), None, "{wrong}");
    }
}

#[test]
fn decimals_compare_by_value() {
    let ascending = ["-100", "-9.51", "-9.5", "-0.001", "0", "0.001", "9.50", "20", "100.00"];
    for (at, first) in ascending.iter().enumerate() {
        for (other, second) in ascending.iter().enumerate() {
            assert_eq!(compare_decimals(first, second), at.cmp(&other));
        }
    }
    assert_eq!(compare_decimals("9.50", "9.5"), Ordering::Equal);
}

#[test]
fn the_records_decide_whether_a_string_becomes_one() {
    let diff = parse("string total;").diff(&parse("decimal total;"));
    assert!(diff.is_applicable() && diff.depends_on_records(), "{diff}");
    assert!(!parse("uuid total;").diff(&parse("decimal total;")).is_applicable());
}
