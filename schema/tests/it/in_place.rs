//! A field that is read in place has the value that it has through a `Value`.

use std::fmt::Debug;
use std::sync::LazyLock;

use proptest::prelude::*;
use quorate_kit::values::record;
use quorate_schema::typed::{Field, FieldView, kind, place_of, read_at, read_field};
use quorate_schema::{Dictionary, FieldId, RecordRef};

static DICTIONARY: LazyLock<Dictionary> = LazyLock::new(|| {
    let types = "boolean signed<1> signed<2> signed<4> signed<8> unsigned<1> unsigned<2> \
        unsigned<4> unsigned<8> float double char<9> string binary<9> blob date time datetime";
    let both = |(at, ty)| format!("{ty} sure{at}; nullable {ty} unsure{at};");
    let fields: String = types.split(' ').enumerate().map(both).collect();
    Dictionary::parse(&format!("declare database d; class A {{ {fields} autoid id; }};")).unwrap()
});

/// Reads every field, of any type, as `V` and as `T`, which is `V` or its owned form. Gives how
/// many fields were read in place.
fn check<V: FieldView<K>, T: Field<K> + Debug, K>(record: &RecordRef<'_>) -> usize
where
    for<'r> V::Of<'r>: Debug,
{
    let mut in_place = 0;
    for (position, field) in (0..).zip(&record.class().fields) {
        let (name, value) = (&field.name, record.value(FieldId(position)));
        // As text, so that not-a-number equals itself and `&str` equals `String`.
        let expected = format!("{:?}", T::from_value(value.clone()).ok());
        assert_eq!(format!("{:?}", read_field::<T, K>(record, position, name).ok()), expected);
        let Ok(place) = place_of::<V, K>(&DICTIONARY, record.class(), name) else {
            assert!(value.is_null() || expected == "None", "{name} is refused, but can be read");
            continue;
        };
        assert_eq!(format!("{:?}", read_at::<V, K>(&place, record).ok()), expected, "{name}");
        in_place += usize::from(V::read_directly(&place, record.image()).is_some());
    }
    in_place
}

macro_rules! check {
    ($record:ident: $($kind:ident $($view:ty as $owned:ty),+;)+) => {$($(
        assert!(check::<$view, $owned, kind::$kind>(&$record) > 0, stringify!($view));
        assert!(check::<Option<$view>, Option<$owned>, kind::$kind>(&$record) > 0);
    )+)+};
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn every_type_reads_every_field_as_its_value_does(
        values in record(&DICTIONARY, &DICTIONARY.classes()[0]),
        autoid in 1..u64::MAX,
    ) {
        let (dictionary, class) = (&*DICTIONARY, &DICTIONARY.classes()[0]);
        let encoded = dictionary.layout(class.id).encode(dictionary, &values).unwrap();
        let mut image = encoded.image.to_vec();
        let pending = RecordRef::new(dictionary, class, &image);
        check::<u64, u64, kind::Autoid>(&pending);
        check::<Option<u64>, Option<u64>, kind::Autoid>(&pending);
        encoded.patches[0].apply(&mut image, autoid);
        let record = RecordRef::new(dictionary, class, &image);
        check! { record:
            Natural bool as bool, i8 as i8, i16 as i16, i32 as i32, i64 as i64, f32 as f32;
            Natural u8 as u8, u16 as u16, u32 as u32, u64 as u64, f64 as f64;
            Natural &str as String, String as String, &[u8] as Vec<u8>, Vec<u8> as Vec<u8>;
            Blob &[u8] as Vec<u8>;
            Date i32 as i32;
            Time u64 as u64;
            DateTime i64 as i64;
            Autoid u64 as u64;
        }
    }
}
