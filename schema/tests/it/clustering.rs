//! `clustered` and `inclusive`: how they are declared, that the data never sees them, and that they
//! survive each way from a program's dictionary to the one that a database works with.

use quorate_schema::{Class, ClassId, Dictionary};

fn text(members: &str) -> String {
    format!("declare database d; class A {{ uint8 a; string b; {members} }};")
}

fn class_with(members: &str) -> Dictionary {
    Dictionary::parse(&text(members)).unwrap()
}

fn schema(classes: &str) -> Dictionary {
    Dictionary::parse(&format!("declare database d; {classes}")).unwrap()
}

/// `Class.index` for each clustered class.
fn clustered(dictionary: &Dictionary) -> Vec<String> {
    let classes = dictionary.classes().iter();
    let name = |class: &quorate_schema::ClassDef| {
        Some(format!("{}.{}", class.name, dictionary.clustered_by(class.id)?.name))
    };
    classes.filter_map(name).collect()
}

#[test]
fn clustered_counts_and_inclusive_is_only_accepted() {
    for (members, expected) in [
        ("tree<a> x; clustered tree<b> y;", &["A.y"][..]),
        ("autoid; clustered unique tree<a> x;", &["A.x"]),
        ("unique clustered tree<b desc, a> x;", &["A.x"]),
        ("inclusive hash<a> x; inclusive tree<b> y; inclusive tree<a> z;", &[]),
        ("inclusive tree<a> x; clustered tree<b> y;", &["A.y"]),
        ("inclusive hash<a> x; tree<b> y;", &[]),
    ] {
        assert_eq!(clustered(&class_with(members)), expected, "{members}");
    }
    assert_eq!(class_with("clustered tree<a> x;").clustered_by(ClassId(1)), None);
}

#[test]
fn a_clustered_hash_index_and_a_second_clustered_index_are_errors() {
    for (members, message) in [
        ("clustered hash<a> x;", "a hash index has no order"),
        ("clustered tree<a> x; clustered tree<b> y;", "class `A` is already clustered by `x`"),
    ] {
        let text = text(members);
        let errors = Dictionary::parse(&text).unwrap_err();
        let [error] = errors.errors() else { panic!("{errors}") };
        assert!(error.message.starts_with(message) && error.hint.is_some(), "{errors}");
        assert_eq!(error.span.start, text.rfind("clustered").unwrap());
    }
}

#[test]
fn clustered_is_not_a_reserved_word() {
    for classes in [
        "class clustered { uint4 clustered; tree<clustered> by; ref<clustered> next; };",
        "struct clustered { uint4 a; }; class A { clustered tree; clustered clustered[2]; };",
        "enum clustered { clustered }; class A { clustered hash = clustered; };",
        "class A { uint4 a; tree<a> clustered; tree<a desc> down was clustered_before; };",
    ] {
        let dictionary = schema(classes);
        assert!(clustered(&dictionary).is_empty(), "{classes}");
        assert_eq!(Dictionary::parse(&dictionary.to_ddl()).unwrap(), dictionary);
    }
}

#[test]
fn the_data_never_sees_clustering() {
    let members = |word| format!("date day was born; {word} tree<a> x;");
    let plain = class_with(&members(""));
    for word in ["clustered", "inclusive"] {
        let dictionary = class_with(&members(word));
        assert_eq!(dictionary, plain);
        assert_eq!(dictionary.is_clustered_like(&plain), word == "inclusive");
        assert_eq!(dictionary.to_ddl(), plain.to_ddl());
        assert_eq!(dictionary.to_kept_ddl(), plain.to_kept_ddl());
        assert_eq!(plain.diff(&dictionary), plain.diff(&plain));
    }
}

#[test]
fn data_is_clustered_as_the_program_says_under_any_names_and_numbers() {
    let data = schema(
        "class Other { uint4 n; clustered tree<n> by_n; };
         class A { string b; uint8 a; tree<b> by_b; hash<a> hashed; tree<a> by_a; };",
    );
    let program = schema("class B was A { uint8 key was a; clustered tree<key> by_key; };");
    assert_eq!(clustered(&data.seen_by(&program)), ["B.by_key"]);
    assert_eq!(clustered(&program.as_stored()), ["A.by_key"]);
    assert_eq!(clustered(&program.in_words_of(&data)), ["A.by_a"]);
    let only_hashed = schema("class A { uint8 a; hash<a> hashed; };");
    assert!(clustered(&only_hashed.seen_by(&program)).is_empty());
}

#[test]
fn a_folder_is_opened_with_the_clustering_of_the_program() {
    let program = class_with("clustered tree<a> x;");
    let changed = program.changed_to(&class_with("tree<b> y; tree<a> x;"), 1).unwrap();
    assert_eq!(clustered(&changed.beside_changes(&program).unwrap()), ["A.x"]);
    for data in ["", "tree<a> x;", "date day = 0; tree<day> y; tree<a> x;", "date day = 0;"] {
        assert_eq!(clustered(&class_with(data).for_program(&program)), ["A.x"], "{data}");
    }
    assert!(clustered(&program.for_program(&class_with("tree<a> x;"))).is_empty());
}

#[test]
fn clustering_survives_new_numbers_included_classes_and_kept_names() {
    let program = schema("class B was A { uint8 a; hash<a> x; clustered tree<a> y was z; };");
    let older = schema("class Gone { uint4 n; }; class A { uint8 a; };");
    assert_eq!(clustered(&program.as_stored().numbered_like(&older).unwrap()), ["A.z"]);
    let jobs = "class Job { uint8 due; clustered tree<due> by_due; };";
    assert_eq!(clustered(&program.including(jobs).unwrap()), ["B.y", "Job.by_due"]);
    let copied = program.to_kept_ddl().replacen("tree<", "clustered tree<", 1);
    assert_eq!(clustered(&Dictionary::parse(&copied).unwrap()), ["B.y"]);
}

#[test]
fn a_derived_class_can_be_clustered() {
    #[derive(Class)]
    #[class(crate = "quorate_schema")]
    #[class(index(tree(clustered)), index(unique, clustered, tree(at)))]
    struct Tick {
        at: u64,
        clustered: bool,
    }
    let dictionary = Dictionary::builder("d").class::<Tick>().build().unwrap();
    assert_eq!(clustered(&dictionary), ["Tick.by_at"]);
    assert!(dictionary.clustered_by(ClassId(0)).unwrap().unique);
}
