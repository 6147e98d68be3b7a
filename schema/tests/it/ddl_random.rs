//! Random DDL: valid text reads back from its canonical form, damaged text is refused with errors
//! that can be shown, and nothing hangs or panics.

use quorate_kit::random::{Random, spread};
use quorate_schema::Dictionary;

/// Words and signs of the language, and some that do not belong there.
const PIECES: &[&str] = &[
    "declare",
    "database",
    "enum",
    "struct",
    "class",
    "local",
    "nullable",
    "unique",
    "tree",
    "hash",
    "list",
    "expires",
    "after",
    "keep",
    "by",
    "TTL_count",
    "TTL_clock_time",
    "sec",
    "event",
    "autoid",
    "ref",
    "vector",
    "string",
    "signed",
    "char",
    "asc",
    "desc",
    "was",
    "drop",
    "field",
    "member",
    "Airport",
    "Position",
    "Surface",
    "Visit",
    "lat",
    "null",
    "true",
    "-1",
    "0x7F",
    "1e3",
    "99999",
    "18446744073709551616",
    "\"text\"",
    "'",
    "\"",
    "\\",
    ";",
    "{",
    "}",
    "<",
    ">",
    "[",
    "]",
    ",",
    "=",
    ".",
    "-",
    "/*",
    "*/",
    "//",
    "\n",
    "\t",
    " ",
    "é",
    "\u{1F980}",
    "\0",
    "#",
    "Z",
];

fn check(text: &str, draw: bool) -> bool {
    match Dictionary::parse(text) {
        Ok(dictionary) => {
            let again = dictionary.to_ddl();
            let reparsed = Dictionary::parse(&again);
            assert_eq!(reparsed.as_ref(), Ok(&dictionary), "{text}\n====\n{again}");
            let (stored, kept) = (dictionary.as_stored(), dictionary.to_kept_ddl());
            assert_eq!(Dictionary::parse(&stored.to_ddl()).as_ref(), Ok(&*stored), "{text}");
            assert!(kept.starts_with(&stored.to_ddl()), "{kept}");
            assert_eq!(Dictionary::parse(&kept).unwrap().to_kept_ddl(), kept);
            // With itself it finds each thing under its own name.
            assert_eq!(stored.for_program(&dictionary), dictionary, "{text}");
            true
        }
        Err(errors) => {
            assert!(!errors.errors().is_empty() && errors.errors().len() <= 100);
            for error in errors.errors() {
                assert!(text.get(error.span.clone()).is_some(), "{error:?} of {text}");
                assert!(!error.message.is_empty());
            }
            if draw {
                assert!(!errors.to_string().is_empty());
                assert!(!errors.render("damaged.ddl").is_empty());
            }
            false
        }
    }
}

/// A random dictionary as text: every kind of declaration, field, default and index.
fn random_ddl(random: &mut Random) -> String {
    let mut text = String::from("declare database random;\n");
    let enums = 1 + random.index(2);
    let structs = 1 + random.index(3);
    let classes = 1 + random.index(3);
    for number in 0..enums {
        let start = random.bits() as i32 / 2;
        let (was, drop) = (former_names(random), ["", "drop member D,"][random.index(2)]);
        text += &format!("enum E{number}{was} {{ A = {start}, {drop} B, C{was} }};\n");
    }
    for number in 0..structs {
        text += &format!("struct S{number} {{\n");
        for field in 0..1 + random.index(5) {
            text += &random_field(random, field, enums, number, classes);
        }
        text += ["", "drop field gone was lost;\n"][random.index(2)];
        text += "int4 last; };\n";
    }
    for number in 0..classes {
        text += &format!("class C{number}{} {{\n", former_names(random));
        for field in 0..random.index(8) {
            text += &random_field(random, field, enums, structs, classes);
        }
        text += "S0 inner; string key; nullable double weight;\n";
        text += ["", "autoid;\n", "autoid id;\n"][random.index(3)];
        text += ["", "list;\n", "TTL_clock_time 90 sec;\n", "TTL_count 3;\n"][random.index(4)];
        // A thing with the former name of another is called otherwise in the data.
        text += ["", "drop field gone; date gone;\n", "drop field gone;\n"][random.index(3)];
        text += ["", "unique tree<key, weight desc> by_key;\n"][random.index(2)];
        text += ["", "hash<key> key_hash was key_index;\n"][random.index(2)];
        text += ["", "hash<inner.last, key> by_last[10];\n"][random.index(2)];
        text += ["", "event <key update> key_updated; event <new> added;\n"][random.index(2)];
        text += "};\n";
    }
    text += ["", "drop class Gone;\n"][random.index(2)];
    text
}

/// None mostly, else one or more that nothing else has.
fn former_names(random: &mut Random) -> String {
    let name = |random: &mut Random| format!(" was n{:x}", random.bits());
    (0..random.index(8).saturating_sub(5)).map(|_| name(random)).collect()
}

fn random_field(
    random: &mut Random,
    number: usize,
    enums: usize,
    structs: usize,
    classes: usize,
) -> String {
    let (ty, default) = match random.index(16) {
        0 => ("signed<8>".to_owned(), (random.bits() as i64).to_string()),
        1 => ("unsigned<8>".to_owned(), random.bits().to_string()),
        2 => ("int1".to_owned(), (random.bits() as i8).to_string()),
        3 => ("float".to_owned(), finite(f64::from(f32::from_bits(random.bits() as u32)))),
        4 => ("double".to_owned(), finite(f64::from_bits(random.bits()))),
        5 => ("boolean".to_owned(), "true".to_owned()),
        6 => ("char<40>".to_owned(), r#""a\"b\\c\n\t\0'é""#.to_owned()),
        7 => ("string".to_owned(), r#"'it\'s "text"'"#.to_owned()),
        8 => ("binary".to_owned(), "'bytes'".to_owned()),
        9 => ("date".to_owned(), (random.bits() as i32).to_string()),
        10 => ("time".to_owned(), (random.bits() % 86_400_000_000_000).to_string()),
        11 => ("datetime".to_owned(), (random.bits() as i64).to_string()),
        12 => (format!("E{}", random.index(enums)), ["A", "B", "C"][random.index(3)].to_owned()),
        13 => (format!("ref<C{}>", random.index(classes)), "null".to_owned()),
        14 if structs > 0 => (format!("S{}", random.index(structs)), String::new()),
        _ => ("vector<vector<blob>>".to_owned(), String::new()),
    };
    let nullable = ["", "nullable ", "optional "][random.index(3)];
    if random.index(6) == 0 {
        let count = 1 + random.index(5);
        return format!("{nullable}{ty} f{number}[{count}]{};\n", former_names(random));
    }
    let was = former_names(random);
    if default.is_empty() || random.index(2) == 0 {
        return format!("{nullable}{ty} f{number}{was};\n");
    }
    format!("{nullable}{ty} f{number}{was} = {default};\n")
}

fn finite(number: f64) -> String {
    if number.is_finite() { format!("{number:e}") } else { "0.5".to_owned() }
}

mod slow {
    use super::*;

    #[test]
    fn damaged_text_is_refused_with_errors_in_place() {
        let texts = [include_str!("../golden/airports.ddl"), include_str!("../golden/names.ddl")];
        let mut random = Random::xorshift(spread(3));
        let mut valid = 0;
        for round in 0..20_000 {
            let mut text = texts[usize::from(round % 10 == 0)].to_owned();
            for _ in 0..=random.index(3) {
                let mut at = random.index(text.len());
                while !text.is_char_boundary(at) {
                    at -= 1;
                }
                match random.index(3) {
                    0 => text.insert_str(at, PIECES[random.index(PIECES.len())]),
                    1 => {
                        text.remove(at);
                    }
                    _ => {
                        let end =
                            text[at..].find([' ', ';', '\n']).map_or(text.len(), |end| at + end);
                        text.replace_range(at..end, PIECES[random.index(PIECES.len())]);
                    }
                }
            }
            valid += usize::from(check(&text, round % 20 == 0));
        }
        assert!((1_000..19_000).contains(&valid), "the damage is too much or too little: {valid}");
    }

    #[test]
    fn random_pieces_are_refused_with_errors_in_place() {
        let mut random = Random::xorshift(spread(4));
        for round in 0..80_000 {
            let mut text = String::from("declare database d; class C { int4 x; ");
            for _ in 0..random.index(40) {
                text += PIECES[random.index(PIECES.len())];
                text += [" ", ""][random.index(2)];
            }
            check(&text, round % 100 == 0);
        }
    }

    #[test]
    fn random_dictionaries_read_back() {
        let mut random = Random::xorshift(spread(5));
        for _ in 0..3_000 {
            let text = random_ddl(&mut random);
            if let Err(errors) = Dictionary::parse(&text) {
                panic!("{errors}");
            }
            assert!(check(&text, false));
        }
    }
}
