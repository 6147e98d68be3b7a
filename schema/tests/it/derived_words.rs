//! The language of indexes with derived keys: text, derive and editor.

use quorate_schema::{Class, ClassId, Dictionary, IndexForm, NewIndex};

const FIELDS: &str = "string s; uint4 a; uint1 n; double x; double y; vector<string> v; \
                      vector<Stop> stops;";

pub(crate) fn text(members: &str) -> String {
    let stop = "struct Stop { string code; nullable int2 at; vector<int1> more; };";
    format!("declare database d; {stop} class A {{ {members} }};")
}

pub(crate) fn class_of(members: &str) -> Dictionary {
    Dictionary::parse(&text(members)).unwrap()
}

pub(crate) fn with(members: &str) -> Dictionary {
    class_of(&format!("{FIELDS} {members}"))
}

pub(crate) fn indexes(of: &Dictionary) -> Vec<String> {
    of.classes()[0].indexes.iter().map(|index| of.index_ddl(index)).collect()
}

#[test]
fn the_stored_text_never_changes() {
    for (written, stored) in [
        ("tree<s desc nocase, s asc>", "tree<s nocase desc, s>"),
        ("unique hash<a, v nocase>", "unique hash<a, v nocase>"),
        ("tree<stops.code, stops.at desc>", "tree<stops.code, stops.at desc>"),
        ("unique clustered prefix<s desc, a, n>", "unique prefix<s desc, a, n>"),
        ("trie<s>", "prefix<s>"),
        ("vector<boolean> b; patricia<b>", "prefix<b>"),
        ("patricia<a>", "tree<a>"),
        ("kdtree<x, a>", "spatial<x, a>"),
        ("rect<signed<4>, 2> r; thick rtree<r>", "spatial<r>"),
    ] {
        let parsed = with(&format!("{written} i[100];"));
        assert_eq!(indexes(&parsed), [stored]);
        assert_eq!(parsed.has_new_words(), stored != "tree<a>");
        assert_eq!(Dictionary::parse(&parsed.to_ddl()).unwrap(), parsed);
        assert_eq!(parsed.edit().finish().unwrap(), parsed);
    }
    assert_eq!(with("optional rect<float> r;"), with("nullable float r[4];"));
}

#[test]
fn the_new_words_are_still_names() {
    for word in ["nocase", "prefix", "spatial", "patricia", "trie", "rtree", "kdtree", "rect"] {
        let stored = "declare database @;\n\nstruct @ {\n    string @;\n};\n\nclass A {\n    \
                      @ @;\n    vector<@> v;\n    tree<@.@ desc> i;\n};\n\nclass B {\n    \
                      string s;\n    hash<s> @;\n};\n"
            .replace('@', word);
        let parsed = Dictionary::parse(&stored).unwrap();
        assert_eq!((parsed.to_ddl(), parsed.has_new_words()), (stored, false));
        assert!(with(&format!("string {word}; tree<{word} nocase> i;")).has_new_words());
    }
}

#[test]
fn a_mistake_gets_one_error_with_a_hint() {
    for (written, told) in [
        ("tree<a nocase>", "`a` is not text"),
        ("tree<s nocaes>", "did you mean `nocase`?"),
        ("spacial<x, y>", "did you mean `spatial`?"),
        ("tree<v, stops.code>", "`stops.code` is a second vector"),
        ("tree<stops.more>", "nested in another"),
        ("vector<vector<int1>> w; tree<w>", "nested in another"),
        ("tree<stops>", "such as `stops.code`"),
        ("int1 w[4097]; hash<w>", "more than the 4096 elements"),
        ("clustered tree<v>", "remove `clustered`"),
        ("prefix<a>", "`a` cannot be searched by prefix"),
        ("prefix<x, n>", "`x` is not an address"),
        ("prefix<a desc, n>", "remove `desc`"),
        ("prefix<v>", "`v` has many values"),
        ("prefix<stops.at, s>", "`stops.at` has many values"),
        ("spatial<x, y, a>", "not 3"),
        ("double r[6]; rtree<r>", "not 6"),
        ("double r[2]; spatial<r, x>", "`r` is not a coordinate"),
        ("spatial<x, stops.at>", "`stops.at` is not a coordinate"),
        ("spatial<x, y desc>", "remove `desc`"),
        ("unique spatial<x, y>", "cannot be unique"),
        ("kdtree<x, y, a, n>", "a `kdtree` must have 2 fields"),
        ("rect<float, 3> r; rtree<r>", "a `rect` must have 2 dimensions"),
    ] {
        let errors = Dictionary::parse(&text(&format!("{FIELDS} {written} i;"))).unwrap_err();
        assert!(errors.to_string().contains(told), "{errors}");
        assert!(matches!(errors.errors(), [only] if only.hint.is_some()), "{errors}");
    }
}

#[test]
fn derive_and_editor_say_the_same_as_the_text() {
    #[derive(Class)]
    #[class(crate = "quorate_schema", index(unique, tree(v nocase desc)))]
    #[class(index(prefix(a, n)), index(clustered, spatial(r)))]
    struct A {
        v: Vec<String>,
        a: u32,
        n: u8,
        r: [f32; 4],
    }
    let parse = |indexes: &str| {
        let fields = "vector<string> v; uint4 a; uint1 n; float r[4];";
        Dictionary::parse(&format!("declare database d; class A {{ {fields} {indexes} }}")).unwrap()
    };
    let written = parse("unique tree<v nocase desc> by_v; prefix<a, n> by_a_n; spatial<r> by_r;");
    assert_eq!(Dictionary::builder("d").class::<A>().build().unwrap(), written);
    let new = |name: &str, both| {
        NewIndex::new(name, name.split('_').skip(1).map(|it| (it.into(), both)).collect(), both)
    };
    let bare = parse("");
    let edited = (bare.edit().add_index("A", &new("by_v", true).with_nocase(0)))
        .add_index("A", &new("by_a_n", false).with_form(IndexForm::Prefix))
        .add_index("A", &new("by_r", false).with_form(IndexForm::Spatial));
    // An added index must not change what MATCH finds, so the editor marks the field.
    let marked = "unique tree<v nocase desc> by_v; prefix<a, n> by_a_n; spatial<r> by_r; \
                  event <new> exact__v;";
    assert_eq!(edited.finish().unwrap(), parse(marked));
    assert!(bare.edit().add_index("A", &new("by_v", false).with_nocase(1)).finish().is_err());
}

#[test]
fn a_rule_of_expiry_gets_a_plain_tree() {
    for (index, field) in [
        ("tree<s nocase>", "s"),
        ("tree<a, v>", "a"),
        ("Stop stop; tree<a, stop.more>", "a"),
        ("prefix<a, n>", "a"),
        ("spatial<x, y>", "x"),
    ] {
        let ruled = with(&format!("{index} i; keep 3 by<{field}>;"));
        assert_eq!(ruled.index(ruled.keep(ClassId(0)).unwrap().index).unwrap().name, "keep_order");
        assert!(ruled.edit().drop_index("A", "keep_order").finish().is_err());
        let edited = with(&format!("{index} i;")).edit().set_keep("A", Some((field, 3))).finish();
        assert_eq!(edited.unwrap(), ruled);
    }
    assert!(Dictionary::parse(&text("vector<int1> v; keep 3 by<v>;")).is_err());
    assert!(with("").edit().set_keep("A", Some(("v", 3))).finish().is_err());
}
