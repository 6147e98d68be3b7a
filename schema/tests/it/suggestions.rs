//! Names and habits that people bring from other languages: the errors name the equivalent here.

use quorate_schema::Dictionary;

/// The message and hint of each error in a class with this member.
fn told(member: &str) -> Vec<(String, String)> {
    let text = format!(
        "declare database d; enum Gauge {{ narrow }}; struct Text {{ int4 x; }};
         class A {{ int4 a; {member} }};"
    );
    let errors = Dictionary::parse(&text).expect_err(member);
    let all = errors.errors().iter();
    all.map(|error| (error.message.clone(), error.hint.clone().unwrap_or_default())).collect()
}

#[test]
fn types_of_other_languages_lead_to_those_of_this_one() {
    let cases = [
        ("int integer INT", "`int4` or `int8`"),
        ("tinyint i8 int8_t", "`int1`"),
        ("smallint i16 int16 int16_t short", "`int2`"),
        ("i32 int32 int32_t sint32 mediumint", "`int4`"),
        ("i64 int64 int64_t sfixed64 bigint long", "`int8`"),
        ("u8 uint8_t byte", "`uint1`"),
        ("u16 uint16", "`uint2`"),
        ("u32 uint32 fixed32", "`uint4`"),
        ("u64 uint64 usize size_t", "`uint8`"),
        ("uint", "`uint4` or `uint8`"),
        ("f32 float32 real", "`float`"),
        ("f64 float64", "`double`"),
        ("Bool", "`bool`"),
        ("bit", "`boolean`"),
        ("str String json", "`string`"),
        ("text", "`Text`"), // which is declared
        ("varchar", "`char<n>`"),
        ("bytes bytea", "`binary`"),
        ("guid UUID", "`uuid`"),
        ("money", "`decimal`"),
        ("timestamp timestamptz DateTime", "`datetime`"),
        ("timedelta interval Duration", "`int8` with its nanoseconds"),
        ("serial bigserial", "`autoid`"),
        ("list<int4> Vec<int4> List<string>", "`vector<type>`"),
        ("dict map", "a `struct`"),
        ("Option<string> Optional", "`"),
        ("strng", "`string`"),
        ("gauge", "`Gauge`"),
    ];
    for (types, expected) in cases {
        for ty in types.split(' ') {
            let [(message, hint)] = &told(&format!("{ty} x;"))[..] else { panic!("{ty}") };
            assert!(message.starts_with("unknown type"), "{message}");
            assert!(hint.starts_with("did you mean ") && hint.contains(expected), "{ty}: {hint}");
        }
    }
}

#[test]
fn types_are_listed_once_where_nothing_is_like_the_name() {
    let told = told("geometry x; polygon y;");
    assert!(told[0].1.starts_with("the types are int1, int2, int4, int8, "), "{told:?}");
    assert_eq!(told[1], ("unknown type `polygon`".to_owned(), String::new()));
}

#[test]
fn fields_as_other_languages_write_them() {
    let cases = [
        ("icao string;", "the type comes first: `string icao`"),
        ("size integer;", "the type comes first: `integer size`"),
        ("id integer primary key;", "the type comes first: `integer id`"),
        ("name string not null;", "the type comes first: `string name`"),
        ("unsigned int x;", "did you mean `uint4` or `uint8`?"),
        ("unsigned long long x;", "did you mean `uint8`?"),
        ("double precision x;", "did you mean `double`?"),
        ("repeated string tags = 3;", "did you mean `vector<string> tags`?"),
        ("struct Text t;", "remove `struct`: `Text t`"),
        ("enum Gauge g = narrow;", "remove `enum`: `Gauge g`"),
        ("varchar(20) x;", "sizes and types go in `<>`, as in `char<20>`"),
        ("x: String,", "a field is declared as in `string name;`, with the type first"),
        ("string? x;", "to allow null, write `nullable` before the field's type"),
        ("A *next;", "`ref<class>` refers to a record of the class"),
    ];
    for (member, expected) in cases {
        let told = told(member);
        assert_eq!((told.len(), told[0].1.as_str()), (1, expected), "{member}: {told:?}");
    }
    // A `;` that is missing at the end of a line is still that.
    assert!(told("string b\n int4 c;")[0].0.starts_with("`;` is missing"));
}

#[test]
fn declarations_as_other_languages_write_them() {
    for (word, expected) in [
        ("CREATE TABLE a", "`class`"),
        ("message A {", "`class`"),
        ("database d;", "`declare database`"),
        ("clas A {", "`class`"),
    ] {
        let errors = Dictionary::parse(&format!("{word} int4 x; }}")).unwrap_err();
        let hint = errors.errors().iter().find_map(|error| error.hint.as_ref());
        assert_eq!(hint, Some(&format!("did you mean {expected}?")), "{word}");
    }
}
