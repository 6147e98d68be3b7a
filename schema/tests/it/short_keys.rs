//! Short keys have the bytes of the general encoding, or are declined.

use std::sync::LazyLock;

use proptest::prelude::*;
use quorate_kit::values::record;
use quorate_schema::{
    Dictionary, FieldId, IndexDef, IndexId, IndexKind, IndexPart, RecordRef, ShortKey, Value,
};

static DICTIONARY: LazyLock<Dictionary> = LazyLock::new(|| {
    let text = "declare database keys;
        struct S { string text; signed<4> number; };
        class K {
            string a; char<9> b; binary c; signed<1> d; signed<2> e; signed<4> f; signed<8> g;
            unsigned<1> h; unsigned<2> i; unsigned<4> j; unsigned<8> k; date l; datetime m;
            nullable signed<2> n; S outer; nullable S inner;
        };
        class Small { autoid id; unsigned<2> last; unique tree<id, last desc> by_both; };";
    Dictionary::parse(text).unwrap()
});

fn index() -> impl Strategy<Value = IndexDef> {
    let part =
        (0..16_u32, 0..2_u32, prop::bool::weighted(0.2)).prop_map(|(at, inner, descending)| {
            let path = if at < 14 { vec![FieldId(at)] } else { vec![FieldId(at), FieldId(inner)] };
            IndexPart { path, descending }
        });
    prop::collection::vec(part, 1..4).prop_map(|parts| {
        let (class, name) = (DICTIONARY.classes()[0].id, "by_test".to_owned());
        IndexDef { id: IndexId(0), class, name, kind: IndexKind::Hash, unique: true, parts }
    })
}

/// Records whose first text has any length around that of a short key, and seldom a zero byte.
fn values() -> impl Strategy<Value = Vec<Value>> {
    let text = prop_oneof!["[ab]{0,18}", "[ab]{70,100}", "[ab]{0,12}\0[ab]{0,12}"];
    (record(&DICTIONARY, &DICTIONARY.classes()[0]), text).prop_map(|(mut values, text)| {
        values[0] = Value::Text(text);
        values
    })
}

fn key_values(index: &IndexDef, values: &[Value]) -> Vec<Value> {
    let at_path = |part: &IndexPart| match (&values[part.path[0].0 as usize], part.path.get(1)) {
        (Value::Struct(inner), Some(field)) => inner[field.0 as usize].clone(),
        (value, _) => value.clone(),
    };
    index.parts.iter().map(at_path).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(2_000))]

    #[test]
    fn keys_of_images_are_those_of_their_values(index in index(), a in values(), b in values()) {
        let (dictionary, class) = (&*DICTIONARY, &DICTIONARY.classes()[0]);
        let image = dictionary.layout(class.id).encode(dictionary, &a).unwrap().image;
        let record = RecordRef::new(dictionary, class, &image);
        let key_of = |values| dictionary.key_from_values(&index, &key_values(&index, values));
        let (key, other) = (key_of(&a).unwrap(), key_of(&b).unwrap());
        prop_assert_eq!(&dictionary.key(&index, record).bytes[..], &key[..]);
        let mut appended = vec![7];
        dictionary.put_key(&index, record, &mut appended);
        prop_assert_eq!(&appended[1..], &key[..]);

        prop_assert!(dictionary.has_key(&index, record, &key));
        prop_assert_eq!(dictionary.has_key(&index, record, &other), key == other);
        prop_assert!(!dictionary.has_key(&index, record, &[&key[..], &[0]].concat()));
        for at in 0..key.len() {
            let mut changed = key.clone();
            changed[at] ^= 1;
            prop_assert!(!dictionary.has_key(&index, record, &changed), "byte {}", at);
            prop_assert!(!dictionary.has_key(&index, record, &key[..at]), "{} bytes", at);
        }

        let Some(form) = dictionary.key_form(&index) else { return Ok(()) };
        let mut short = ShortKey::default();
        if form.put_image(&image, &mut short) {
            prop_assert_eq!(&short[..], &key[..]);
        }
        for (values, expected) in [(&a, &key), (&b, &other)] {
            let mut short = ShortKey::default();
            if form.put_values(&key_values(&index, values), &mut short) {
                prop_assert_eq!(&short[..], &expected[..]);
                prop_assert_eq!(form.is_key_of(&image, &short), key == *expected);
            }
        }
    }

    /// The values are those of other parts, so most are of another type or out of range.
    #[test]
    fn a_form_accepts_no_value_that_is_an_error(index in index(), other in index(), a in values()) {
        let (values, mut short) = (key_values(&other, &a), ShortKey::default());
        if DICTIONARY.key_form(&index).is_some_and(|form| form.put_values(&values, &mut short)) {
            prop_assert_eq!(values.len(), index.parts.len());
            prop_assert_eq!(DICTIONARY.key_from_values(&index, &values), Ok(short.to_vec()));
        }
    }
}

#[test]
fn usual_keys_are_short_and_borrowed_values_mean_the_same() {
    let part = |at| IndexPart { path: vec![FieldId(at)], descending: false };
    let (class, name) = (DICTIONARY.classes()[0].id, "by_test".to_owned());
    let parts = vec![part(0), part(2), part(9), part(3), part(11)];
    let index =
        IndexDef { id: IndexId(0), class, name, kind: IndexKind::Tree, unique: true, parts };
    let owned = ["LOWW".into(), vec![1_u8].into(), 3_u32.into(), (-1).into(), Value::Date(-4)];
    let expected = DICTIONARY.key_from_values(&index, &owned).unwrap();
    let borrowed = ("LOWW", b"\x01", 3, Some(-1_i8), Value::Date(-4));
    let (mut short, mut general) = (ShortKey::default(), Vec::new());
    assert!(DICTIONARY.key_form(&index).unwrap().put_values(&borrowed, &mut short));
    DICTIONARY.put_key_from(&index, &borrowed, &mut general).unwrap();
    assert_eq!((&short[..], &general), (&expected[..], &expected));
}

#[test]
fn an_autoid_is_short_only_once_it_is_given_out() {
    let (dictionary, class) = (&*DICTIONARY, &DICTIONARY.classes()[1]);
    let (index, layout) = (&class.indexes[0], dictionary.layout(class.id));
    let encoded = layout.encode(dictionary, &[Value::Null, 9_u16.into()]).unwrap();
    let mut image = encoded.image.to_vec();
    assert_eq!(dictionary.key(index, RecordRef::new(dictionary, class, &image)).patches.len(), 1);
    encoded.patches[0].apply(&mut image, 258);
    let key = dictionary.key(index, RecordRef::new(dictionary, class, &image));
    assert_eq!((&key.bytes[..], key.patches), (&[0, 0, 0, 0, 0, 0, 1, 2, 0xFF, !9][..], vec![]));
    let mut short = ShortKey::default();
    assert!(dictionary.key_form(index).unwrap().put_values(&(258_u64, 9), &mut short));
    assert_eq!(short[..], key.bytes[..]);
}
