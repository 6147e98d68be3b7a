//! Former names and drops: their effect on older data, and which of them are refused.

use quorate_kit::Random;
use quorate_schema::{Dictionary, Effect, Value};

use crate::evolution::{parsed, taken_over};

fn errors(text: &str) -> String {
    let errors = Dictionary::parse(&format!("declare database d; {text}")).unwrap_err();
    let text = |error: &quorate_schema::SchemaError| {
        format!(
            "{}{}",
            error.message,
            error.hint.as_ref().map_or(String::new(), |h| format!(" ({h})"))
        )
    };
    errors.errors().iter().map(text).collect::<Vec<_>>().join("\n")
}

#[test]
fn all_that_was_and_drop_can_say_is_printed_and_read_again() {
    let text = "\
declare database d;

enum Use was Kind {
    civil = 0,
    army was military was forces = 1,
    drop member closed,
};

struct Place was Position {
    double lat was latitude;
    drop field height was altitude;
};

class Airport was Aerodrome was Field {
    nullable string title was name;
    signed<4> rank was grade was rank = 3;
    unsigned<2> pair[2] was both;
    Place place;
    Use use was kind = army;
    drop field note;
    unique tree<title> by_title was by_name;
    list;
};

drop class Runway was Strip;
";
    let dictionary = Dictionary::parse(text).unwrap();
    assert_eq!(dictionary.to_ddl(), text);
    let stored = dictionary.as_stored();
    assert!(!stored.to_ddl().contains("was") && !stored.to_ddl().contains("drop"));
    assert!(stored.class_by_name("Field").unwrap().index("by_name").is_some());
}

#[test]
fn no_word_is_reserved() {
    let text = "struct drop { date was; }; struct was { date drop; };
        class A { drop field; drop x; was drop; was was; date value; date dropped; };";
    let dictionary = parsed(text);
    let fields = dictionary.classes()[0].fields.iter();
    let names: Vec<&str> = fields.map(|field| &*field.name).collect();
    assert_eq!(names, ["field", "x", "drop", "was", "value", "dropped"]);
    let renamed = "struct drop { date a; }; class A { drop field was was; drop x was y; date b; };";
    assert_eq!(parsed(renamed).classes()[0].fields.len(), 3);
    assert_eq!(
        parsed("class A { date was was drop; drop field was; };").classes()[0].fields.len(),
        1
    );
}

#[test]
fn names_that_say_nothing_are_refused() {
    let cases = [
        (
            "class A { date b was a; date c was a; };",
            "`a` is named twice (the later of the two is stored as `a__2`, so use that name for \
             it)",
        ),
        (
            "class A { date c was a; date b was a__2; date d was a; date a__3; };",
            "`a` is named twice (the later of the two is stored as `a__4`, so use that name for \
             it)",
        ),
        (
            "class A { date d was a; date c was a; date b was a__2; };",
            "(the later of the two is stored as `a__3`, so use that name for it)",
        ),
        (
            "class A { date d was a was b was a; };",
            "`a` is named twice (list each name once: `d was b was a`)",
        ),
        ("class A { date b was a was b was a was b; };", "(list each name once: `b was a was b`)"),
        (
            "class A { date x; drop field c was a was c was a; };",
            "(list each name once: `c was a`)",
        ),
        ("class A { date b was a; drop field a; };", "`a` is named twice"),
        ("class B was A { date a; }; drop class A;", "`A` is named twice"),
        ("class A { date b was b; };", "`b` is the current name"),
        ("class A { date b was b was a; };", "`b` is the current name"),
        ("class A { date a was b; date b was a; };", "cannot swap names (choose a new name"),
        ("class A { date a was b; date b was c; date c was a; };", "cannot swap names"),
        ("class A { date a; drop index by_a; };", "remove the index: it holds no values"),
        ("class A { date a; }; drop enum E;", "remove the enum: it holds no values"),
    ];
    for (text, expected) in cases {
        let told = errors(text);
        assert!(told.contains(expected), "{text}\n{told}");
    }
    // The fields had other names before, and data has these.
    parsed("class A { date a was b was x; date b was a was y; };");
}

#[test]
fn a_name_can_be_used_again() {
    let cases = [
        ("class A { date b was a; date a; };", "date a; date a__2;"),
        ("class A { date a; drop field a; date a__2; };", "date a__3; date a__2;"),
        ("class A { date b was a; hash<b> a; };", "date a; hash<a> a__2;"),
        ("class A { date a; }; class B was C { date a; }; drop class A;", "class A__2"),
        ("enum E { b was a, a, drop member c, c }; class A { E a; };", "a__2 = 1, c__2 = 2"),
    ];
    for (text, stored) in cases {
        let words = parsed(text).as_stored().to_ddl();
        let words = words.split_whitespace().collect::<Vec<_>>().join(" ");
        assert!(words.contains(stored), "{text}\n{words}");
    }
}

/// Fields of the data, those of a program, and the values that it finds under its names.
#[test]
fn a_renamed_field_keeps_its_values() {
    let cases = [
        ("string a;", "string b was a;", "b=1"),
        ("string a;", "string c was b was a;", "c=1"),
        ("string b;", "string c was b was a;", "c=1"),
        ("string b;", "string b was a;", "b=1"),
        ("string a; string b;", "string c was a; string a was b;", "c=1 a=2"),
        ("string a; string b;", "string c was a; string b;", "c=1 b=2"),
        ("string a;", "string b was a; string a = \"new\";", "b=1 a=new"),
        ("string a; string a__2;", "string b was a; string a = \"new\";", "b=1 a=2"),
        ("char<3> a; string b;", "drop field b; string c was a;", "c=1"),
        ("string a; string b;", "string b was a; drop field b;", "b=1"),
        ("string a; string b;", "string c was a; string a; drop field b;", "refused"),
        ("string a; string b;", "string c; string b;", "refused"),
        ("string a; string b;", "string c was b; string d;", "refused"),
    ];
    for (data, program, expected) in cases {
        let old = parsed(&format!("class A {{ {data} }};"));
        let Ok(new) = Dictionary::parse(&format!("declare database d; class A {{ {program} }};"))
        else {
            assert_eq!(expected, "refused", "{program}");
            continue;
        };
        let opened = old.for_program(&new);
        if !old.diff(&opened).is_applicable() {
            assert_eq!(expected, "refused", "{program}\n{}", old.diff(&opened));
            continue;
        }
        let count = old.classes()[0].fields.len();
        let values: Vec<Value> = (1..=count).map(|n| Value::Text(n.to_string())).collect();
        let found = taken_over(&old, &opened, "A", &values);
        let fields = opened.classes()[0].fields.iter().zip(found);
        let told = fields.map(|(field, value)| match value {
            Value::Text(text) => format!("{}={text}", field.name),
            other => panic!("{other:?}"),
        });
        assert_eq!(told.collect::<Vec<_>>().join(" "), expected, "{program}");
    }
}

#[test]
fn a_diff_lists_renames_and_losses() {
    let old = parsed(
        "enum Use { civil, military };
        class Aerodrome { string name; string note; Use use; tree<name> by_name; };
        class Runway { string name; };",
    );
    let new = parsed(
        "enum Use { civil, drop member military };
        class Airport was Aerodrome { string title was name; drop field note; Use use;
            tree<title> by_name; };
        drop class Runway;",
    );
    let diff = old.diff(&new);
    let expected = "  enum Use
-     military = 1
x         records that hold it get what a new one has: the schema drops the member
- class Aerodrome
+ class Airport was Aerodrome
  class Airport
-     string name;
+     string title was name;
-     string note;
x         its values are lost: the schema drops the field
-     tree<name> by_name;
+     tree<title> by_name;
- class Runway
x     all its records are lost: the schema drops the class";
    assert_eq!(diff.to_string(), expected);
    assert!(diff.is_applicable());
    let lossy = diff.changes().iter().filter(|change| change.lost.is_some());
    assert!(lossy.clone().all(|change| change.effect == Effect::Applied));
    assert_eq!(lossy.count(), 3);
    // Once the data is taken over, the same schema changes nothing.
    let opened = old.for_program(&new);
    assert!(opened.as_stored().diff(&new).changes().iter().all(|change| change.lost.is_none()));
    assert_eq!(opened.as_stored().for_program(&new).as_stored(), opened.as_stored());
}

/// A schema without `was` is refused with the name that the data has, if the data knows both.
#[test]
fn a_was_that_is_missing_is_told() {
    let data = parsed("class Airport was Aerodrome { string title was name; };");
    let cases = [
        ("class Airport was Aerodrome { string title; };", "declare `title was name`"),
        ("class Airport { string title was name; };", "declare `Airport was Aerodrome`"),
        (
            "class Airport was Aerodrome { nullable string title; string name; };",
            "declare `title was name`",
        ),
    ];
    for (text, expected) in cases {
        let diff = data.diff(&parsed(text));
        assert!(!diff.is_applicable() && diff.to_string().contains(expected), "{diff}");
    }
    let other = "class Airport was Aerodrome { string label was name; nullable string title; };";
    assert!(data.diff(&parsed(other)).is_applicable());
}

#[test]
fn records_with_a_dropped_member_get_the_default() {
    let old =
        parsed("enum E { a, b, c }; class A { E one; nullable E two; vector<E> many; E three; };");
    let new = parsed(
        "enum E { a, c = 2, drop member b };
        class A { E one = c; nullable E two; vector<E> many; E three; };",
    );
    assert!(old.diff(&new).is_applicable());
    let [a, b, c] = [0, 1, 2].map(Value::Enum);
    let many = Value::List(vec![c.clone(), b.clone()]);
    let values = [b.clone(), b.clone(), many, c.clone()];
    let expected = [c.clone(), Value::Null, Value::List(vec![c.clone(), a]), c];
    assert_eq!(taken_over(&old, &new, "A", &values), expected);
}

/// A field through all releases of a program, under any name.
#[derive(Clone)]
struct Thing {
    id: usize,
    /// All names, the newest first.
    names: Vec<String>,
    /// Its name in the data.
    stored: String,
    /// Its bytes: an unsigned number, which gets wider.
    width: u8,
}

impl Thing {
    /// Its names in a later release. If it took the name of another thing, only the name that
    /// the data has tells them apart.
    fn former_names(&self) -> Vec<String> {
        let is_told = self.names.len() > 1 || self.names[0] == self.stored;
        if is_told { self.names.clone() } else { vec![self.stored.clone()] }
    }

    fn rename(&mut self, name: String) {
        let names = [vec![name], self.former_names()].concat();
        let is_again = |at: usize| at > 0 && names[at + 1..].contains(&names[at]);
        let kept = (0..names.len()).filter(|at| !is_again(*at));
        self.names = kept.map(|at| names[at].clone()).collect();
    }
}

/// The declarations of one release of the program.
#[derive(Clone, Default)]
struct Release {
    things: Vec<Thing>,
    dropped: Vec<Thing>,
}

impl Release {
    fn text(&self) -> String {
        let field = |thing: &Thing| {
            let bytes = thing.width;
            format!("unsigned<{bytes}> {} = {};", thing.names.join(" was "), thing.id)
        };
        let fields: String = self.things.iter().map(field).collect();
        let dropped = self.dropped.iter().map(|thing| thing.names.join(" was "));
        let dropped: String = dropped.map(|names| format!("drop field {names};")).collect();
        format!("declare database d; class A {{ date always; {fields} {dropped} }};")
    }

    /// The next one; the same if names went round, which is refused.
    fn next(&self, ids: &mut usize, random: &mut Random) -> Release {
        let mut next = self.clone();
        let is_now = |next: &Release, name: &str| next.things.iter().any(|t| t.names[0] == name);
        for _ in 0..=random.index(3) {
            // Few names, so that they are used again.
            let name = format!("n{}", random.index(6));
            let at = random.index(next.things.len().max(1));
            match random.index(5) {
                0 | 1 if !is_now(&next, &name) => {
                    let (names, stored) = (vec![name], String::new());
                    next.things.insert(at, Thing { id: *ids, names, stored, width: 1 });
                    *ids += 1;
                }
                2 if !is_now(&next, &name) && at < next.things.len() => {
                    next.things[at].rename(name);
                }
                3 if at < next.things.len() => next.things[at].width = 8,
                4 if at < next.things.len() => {
                    let mut dropped = next.things.remove(at);
                    dropped.names = dropped.former_names();
                    next.dropped.push(dropped);
                }
                _ => {}
            }
        }
        let Ok(dictionary) = Dictionary::parse(&next.text()) else { return self.clone() };
        let stored = dictionary.as_stored();
        let fields = stored.classes()[0].fields.iter().skip(1);
        next.things.iter_mut().zip(fields).for_each(|(thing, f)| thing.stored.clone_from(&f.name));
        next
    }
}

/// The right verdict when a release opens data with these things, of these widths.
fn expected(release: &Release, data: &[Thing]) -> &'static str {
    let find = |things: &[Thing], id: usize| things.iter().find(|thing| thing.id == id).cloned();
    let is_kept =
        |thing: &Thing| find(&release.things, thing.id).is_some_and(|t| t.width >= thing.width);
    let is_dropped = |thing: &Thing| find(&release.dropped, thing.id).is_some();
    if data.iter().all(|thing| is_kept(thing) || is_dropped(thing)) {
        return "newer";
    }
    let is_there = |thing: &Thing| find(data, thing.id).is_some_and(|t| t.width >= thing.width);
    if release.things.iter().all(is_there) { "older" } else { "refused" }
}

#[test]
fn any_release_finds_its_fields_under_the_names_of_any_other() {
    let mut seen = std::collections::BTreeMap::new();
    for seed in 1..1500_u64 {
        let mut random = Random::xorshift53(seed);
        let mut releases = vec![Release::default()];
        let mut ids = 0;
        (0..6).for_each(|at| releases.push(releases[at].next(&mut ids, &mut random)));
        let first = random.index(releases.len());
        let mut data = parsed_text(&releases[first].text()).as_stored().into_owned();
        // The value of each thing, by id.
        let mut things = releases[first].things.clone();
        let mut values: Vec<Option<u64>> = vec![None; ids];
        things.iter().for_each(|thing| values[thing.id] = Some(100 + thing.id as u64));
        let mut record = record_of(&data, &things, &values);
        for _ in 0..8 {
            let at = random.index(releases.len());
            let release = &releases[at];
            let opened = data.for_program(&parsed_text(&release.text()));
            let verdict = expected(release, &things);
            *seen.entry(verdict).or_insert(0) += 1;
            let diff = data.diff(&opened);
            let context = format!("seed {seed}, release {at}: {}\n{diff}", release.text());
            assert_eq!(diff.is_applicable(), verdict != "refused", "{context}");
            if verdict == "refused" {
                continue;
            }
            if verdict == "newer" {
                let is_new = |thing: &&Thing| !things.iter().any(|old| old.id == thing.id);
                let new: Vec<usize> = release.things.iter().filter(is_new).map(|t| t.id).collect();
                new.into_iter().for_each(|id| values[id] = Some(id as u64));
                things.clone_from(&release.things);
            }
            record = taken_over(&data, &opened, "A", &record);
            let class = &opened.classes()[0];
            for thing in &release.things {
                let (field, _) = class.field(&thing.names[0]).expect(&context);
                let found = record[field.0 as usize].clone();
                assert_eq!(Some(found), values[thing.id].map(Value::Unsigned), "{context}");
            }
            data = opened.as_stored().into_owned();
        }
    }
    assert!(seen.values().all(|count| *count > 500), "{seen:?}");
}

fn parsed_text(text: &str) -> Dictionary {
    Dictionary::parse(text).unwrap()
}

/// A record with the values of these things, as the data has it.
fn record_of(data: &Dictionary, things: &[Thing], values: &[Option<u64>]) -> Vec<Value> {
    let class = &data.classes()[0];
    let mut record = data.initial_values(class);
    for thing in things {
        let (field, _) = class.field(&thing.stored).unwrap();
        record[field.0 as usize] = Value::Unsigned(values[thing.id].unwrap());
    }
    record
}
