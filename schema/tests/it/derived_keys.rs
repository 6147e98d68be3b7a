//! Derived keys: their frozen bytes, their refusals, and their agreement with the values.

use std::collections::BTreeSet;

use proptest::test_runner::{Config, RngSeed, TestRunner};
use quorate_forks::floats::in_other_modes;
use quorate_kit::Random;
use quorate_schema::{
    Cell, Dictionary, Key, RecordRef, Rect, Reference, Value, ValueError, fold_case, fold_char,
};

use crate::derived_words::class_of;

fn list<T: Into<Value>>(items: impl IntoIterator<Item = T>) -> Value {
    Value::List(items.into_iter().map(Into::into).collect())
}

macro_rules! values {
    ($($value:expr),*) => { Vec::from([$(Value::from($value)),*]) };
}

fn read<T>(of: &Dictionary, values: &[Value], look: impl FnOnce(RecordRef<'_>) -> T) -> T {
    let class = &of.classes()[0];
    look(RecordRef::new(of, class, &of.layout(class.id).encode(of, values).unwrap().image))
}

/// The keys of a record in the first index, on which all floating-point modes of a thread agree.
fn keys(of: &Dictionary, values: &[Value]) -> Vec<Key> {
    let standard = keys_in_this_mode(of, values);
    for other in in_other_modes(|| keys_in_this_mode(of, values)) {
        assert_eq!(other, standard);
    }
    standard
}

/// All ways to make them must agree.
fn keys_in_this_mode(of: &Dictionary, values: &[Value]) -> Vec<Key> {
    read(of, values, |record| {
        let (index, mut keys, mut bytes) = (&record.class().indexes[0], Vec::new(), vec![7]);
        of.push_keys(index, record, &mut keys);
        let mut twice = keys.clone();
        of.push_keys(index, record, &mut twice);
        assert_eq!(twice, [&keys[..], &keys].concat());
        for key in &keys {
            assert!(of.has_key(index, record, &key.bytes));
            assert!(!of.has_key(index, record, &[&key.bytes[..], &[0]].concat()));
        }
        if !of.is_by_element(index) {
            of.put_key(index, record, &mut bytes);
            assert_eq!(keys, [of.key(index, record)]);
            assert_eq!(bytes[1..], keys[0].bytes[..]);
        }
        keys
    })
}

fn for_any_record(of: &Dictionary, test: impl Fn(&[Value])) {
    let (rng_seed, failure_persistence) = (RngSeed::Fixed(1), None);
    let config = Config { cases: 100, rng_seed, failure_persistence, ..Config::default() };
    let records = quorate_kit::values::record(of, &of.classes()[0]);
    let outcome = TestRunner::new(config).run(&records, |values| {
        test(&values);
        Ok(())
    });
    outcome.unwrap();
}

/// The count and the digest are those of the lines of status C and S in Unicode's file.
#[test]
fn case_folding_never_changes() {
    let (mut count, mut digest) = (0, 0xcbf2_9ce4_8422_2325_u64);
    for char in ('\0'..=char::MAX).filter(|char| fold_char(*char) != *char) {
        count += 1;
        for code in [char, fold_char(char)] {
            digest = (digest ^ u64::from(code)).wrapping_mul(0x100_0000_01b3);
        }
    }
    assert_eq!((count, digest), (1454, 0x67bc_908b_2b28_6b36));
    assert_eq!(fold_case("aΣς\u{212A}ẞİ"), "aσσkßİ");
}

#[test]
fn the_bytes_of_keys_never_change() {
    let stop = |at: Value| Value::Struct(values!["a", at, list([1_i8])]);
    let stops = list([stop(1.into()), stop(Value::Null)]);
    let net = "binary a; nullable int8 n; prefix<a, n>";
    for (members, values, expected) in [
        ("string s; hash<s nocase>", values!["A\0b"], "6100ff620000"),
        ("nullable string s; tree<s nocase desc>", values!["Ä"], "fe3c5bffff"),
        ("string s; tree<s> plain; hash<s nocase>", values!["A"], "410000"),
        ("vector<string> v; tree<v nocase>", values![list(["b", "A", "a"])], "610000 620000"),
        ("uint1 n; int1 v[2]; tree<n, v desc>", values![65, list([1, 2])], "417d 417e"),
        ("nullable vector<int1> v; tree<v>", values![list([1])], "81"),
        ("nullable vector<int1> v; tree<v>", values![Value::Null], ""),
        ("vector<Stop> v; tree<v.at, v.code>", values![stops], "00610000? 018001610000"),
        ("uint1 n; string s; prefix<n, s nocase>", values![65, "A"], "41610000"),
        ("vector<bool> b; prefix<b>", values![list([true, false])], "02010000"),
        ("nullable bool b[1]; prefix<b>", values![list([false])], "01010000"),
        ("uint4 a; uint1 n; prefix<a, n>", values![0x0AFF_0102, 12], "0af000000c"),
        (net, values![&[255_u8, 255][..], 9], "0102ff8009"),
        (net, values![&[1_u8][..], Value::Null], "00?"),
        ("int2 x; double y; spatial<x, y>", values![2, 0.0], "0000e000000000000000"),
        ("rect<uint1> r; rtree<r>", values![list([0, 2, 4, 2])], "2a00d000000000000000"),
        ("nullable float r[2]; spatial<r>", values![Value::Null], "ffff0000000000000000?"),
    ] {
        let hex = |key: &Key| {
            let bytes: Vec<_> = key.bytes.iter().map(|byte| format!("{byte:02x}")).collect();
            bytes.concat() + if key.has_null { "?" } else { "" }
        };
        let found = keys(&class_of(&format!("{members} i;")), &values);
        assert_eq!(Vec::from_iter(found.iter().map(hex)).join(" "), expected, "{members}");
    }
}

#[test]
fn elements_have_the_keys_of_plain_folded_values() {
    let of = class_of("nullable vector<Stop> v; ref<A> r; tree<v.code nocase desc, r, v.at> i;");
    let judge = class_of("string s; ref<A> r; nullable int2 n; tree<s desc, r, n> i;");
    for_any_record(&of, |values| {
        let stops = if let Value::List(stops) = &values[0] { &stops[..] } else { &[] };
        let key = |stop: &Value| {
            let Value::Struct(stop) = stop else { unreachable!() };
            let [Value::Text(code), at, _] = &stop[..] else { unreachable!() };
            let code: String = code.chars().map(fold_char).collect();
            keys(&judge, &values![code, values[1].clone(), at.clone()]).remove(0).bytes
        };
        let expected: BTreeSet<_> = stops.iter().map(key).collect();
        assert!(keys(&of, values).into_iter().map(|key| key.bytes).eq(expected));
    });
}

#[test]
fn each_new_record_in_a_vector_gets_its_patches() {
    let of = class_of("vector<ref<A>> v; autoid id; tree<v desc, id> i;");
    let new = [1, 2, 1].map(|id| Reference { id, creation: u64::MAX });
    let found = keys(&of, &values![list(new), Value::Null]);
    let places = |key: &Key| Vec::from_iter(key.patches.iter().map(|it| (it.offset, it.inverted)));
    assert_eq!(Vec::from_iter(found.iter().map(places)), [[(0, true), (8, true), (16, false)]; 2]);
}

#[test]
fn values_and_records_give_the_same_keys_and_any_bytes_are_read() {
    for members in [
        "nullable string s; char<9> t; tree<s nocase desc, t nocase>",
        "nullable int1 n; nullable vector<bool> b; prefix<n desc, b>",
        "string s; nullable uint8 a; uint1 n; prefix<s nocase, a, n>",
        "uint8 a; uint1 n; prefix<a, n>",
        "uint2 a; int1 n; prefix<a, n>",
        "string s; uint8 n; string t; tree<s nocase, n, t nocase>",
        "binary a; nullable int1 n; prefix<a, n>",
    ] {
        let of = class_of(&format!("{members} i;"));
        let index = &of.classes()[0].indexes[0];
        for_any_record(&of, |values| {
            let mut key = keys(&of, values)[0].bytes.to_vec();
            let fits = read(&of, values, |record| of.check_keys(record)).is_ok();
            assert_eq!(of.key_from_values(index, values).ok(), fits.then(|| key.clone()));
            assert!(!fits || of.key_values(index, &key).is_ok());
            let mut random = Random::new(key.iter().map(|byte| u64::from(*byte)).sum());
            for _ in 0..5 {
                if let Ok(values) = of.key_values(index, &key) {
                    assert_eq!(of.key_from_values(index, &values).unwrap(), key);
                }
                random.damage(&mut key);
            }
        });
    }
}

#[test]
fn an_address_keeps_exactly_its_first_bits() {
    let of = class_of("binary<16> a; uint1 n; prefix<a, n> i;");
    for bits in 0..=128_u8 {
        let key = keys(&of, &values![&[255_u8; 16][..], bits]).remove(0).bytes;
        let address = u128::from_be_bytes(key[1..17].try_into().unwrap());
        assert_eq!(
            [address.leading_ones(), address.count_ones(), key[17].into()],
            [u32::from(bits); 3]
        );
    }
}

#[test]
fn an_address_alone_is_the_start_of_a_key() {
    let of = class_of("nullable uint2 a; binary b; uint1 n; prefix<a, n> i; prefix<b, n> j;");
    let key =
        |at: usize, value: Value| of.key_from_values(&of.classes()[0].indexes[at], &[value]).ok();
    assert_eq!(key(0, 0x0203_u16.into()), Some(vec![1, 2, 3]));
    assert_eq!(key(0, 0x0203_i16.into()), Some(vec![1, 2, 3]));
    assert_eq!(key(1, vec![7_u8, 0].into()), Some(vec![2, 7, 0]));
    assert_eq!([key(0, 0x1_0000_u32.into()), key(1, vec![0_u8; 17].into())], [None, None]);
}

#[test]
fn text_of_any_length_is_folded_and_its_neighbours_are_not() {
    let of = class_of("uint1 m; string s; uint1 n; tree<m, s nocase, n> i;");
    for (length, end) in (0..110).flat_map(|length| ["", "Ä"].map(|end| (length, end))) {
        let text = "Z".repeat(length) + end;
        let expected = format!("A{}\0\0A", text.to_lowercase());
        assert_eq!(keys(&of, &values![65, text, 65])[0].bytes[..], *expected.as_bytes());
    }
}

#[test]
fn any_numbers_have_the_cell_of_their_area() {
    let of = class_of("int8 a; float b; nullable uint2 c; double d; spatial<a, b, c, d> i;");
    for_any_record(&of, |values| {
        let expected = match *values {
            [Value::Signed(a), Value::Float(b), Value::Unsigned(c), Value::Double(d)] => {
                Some(Rect::new(a as f64, b.into(), c as f64, d))
            }
            _ => None,
        };
        let area = read(&of, values, |record| of.area(&record.class().indexes[0], record));
        assert_eq!(format!("{area:?}"), format!("{expected:?}"));
        let cell = area.map_or(Cell::NOWHERE, |area| Cell::of(&area));
        assert_eq!(keys(&of, values)[0].bytes[..], cell.to_bytes());
    });
    let index = &of.classes()[0].indexes[0];
    assert!(matches!(of.key_from_values(index, &values![1]), Err(ValueError::WrongSearch { .. })));
    assert!(matches!(of.text_prefix(index, &[], ""), Err(ValueError::WrongSearch { .. })));
}

#[test]
fn a_place_has_the_same_key_and_area_in_every_floating_point_mode() {
    let doubles = class_of("double x; double y; spatial<x, y> i;");
    let floats = class_of("float x; float y; spatial<x, y> i;");
    // The first two lie between floats, and the others are subnormal as floats.
    for (x, y) in [(0.7, -48.85), (1e-40, -1e-42)] {
        for (of, values) in [(&doubles, values![x, y]), (&floats, values![x as f32, y as f32])] {
            let area = || read(of, &values, |record| of.area(&record.class().indexes[0], record));
            assert!(in_other_modes(area).iter().all(|other| *other == area()));
            assert_eq!(keys(of, &values)[0].bytes[..], Cell::of(&area().unwrap()).to_bytes());
        }
    }
}

#[test]
fn a_refusal_names_the_field() {
    let (point, net) = ("int8 x; double y; spatial<x, y>", "binary a; int2 n; prefix<a, n>");
    let (tags, rect) = ("string s; vector<int2> v; hash<v, s>", "rect<int1> r; rtree<r>");
    for (members, values, field) in [
        (point, values![1_i64 << 53, f64::MAX], None),
        (point, values![-(1_i64 << 53) - 1, 0.0], Some("A.x")),
        (point, values![0, f64::NAN], Some("A.y")),
        (point, values![0, f64::NEG_INFINITY], Some("A.y")),
        (rect, values![list([1, 2, 1, 2])], None),
        (rect, values![list([1, 2, 1, 1])], Some("A.r")),
        (net, values![&[0_u8; 4][..], 32], None),
        (net, values![&[0_u8; 4][..], 33], Some("A.n")),
        (net, values![&[0_u8; 4][..], -1], Some("A.n")),
        (net, values![&[0_u8; 17][..], 0], Some("A.a")),
        (tags, values!["x".repeat(4096), list(0..4096)], None),
        (tags, values!["x".repeat(4097), list(0..4096)], Some("A.s")),
        (tags, values!["", list(0..4097)], Some("A.v")),
    ] {
        let of = class_of(&format!("{members} i;"));
        assert!(of.checks_keys(of.classes()[0].id));
        let error =
            read(&of, &values, |record| of.check_keys(record)).err().map(|it| it.to_string());
        let named = error.as_ref().and_then(|it| it.split(" does not fit the index i: ").next());
        assert_eq!(named, field, "{members}: {error:?}");
    }
}
