//! Names that people bring from SQL, Rust, Python, Protobuf, C and others, and their equivalents
//! here.
//!
//! Nothing here is accepted: it makes hints for errors. A word is looked up in small letters.

use super::types::TYPE_WORDS;

/// Each type's name here, and its names elsewhere.
const TYPES: &[(&str, &str)] = &[
    ("`int4` or `int8`", "int, integer, signed int"),
    ("`int1`", "i8, int8_t, sint8, tinyint, sbyte, signed char"),
    ("`int2`", "i16, int16, int16_t, sint16, short, short int, smallint"),
    ("`int4`", "i32, int32, int32_t, sint32, sfixed32, mediumint"),
    (
        "`int8`",
        "i64, int64, int64_t, sint64, sfixed64, bigint, long, long int, long long, isize, ssize_t",
    ),
    ("`uint4` or `uint8`", "uint, unsigned int, unsigned integer"),
    ("`uint1`", "u8, uint8_t, byte, uchar, unsigned char, unsigned tinyint"),
    ("`uint2`", "u16, uint16, uint16_t, ushort, unsigned short, unsigned smallint"),
    ("`uint4`", "u32, uint32, uint32_t, fixed32"),
    (
        "`uint8`",
        "u64, uint64, uint64_t, fixed64, ulong, usize, size_t, unsigned long, unsigned bigint",
    ),
    ("`binary<16>`", "i128, u128, int128, uint128"),
    ("`uuid`", "uuid, guid"),
    ("`float`", "f32, float4, float32, real, single"),
    ("`double`", "f64, float8, float64, double precision, long double, number"),
    ("`boolean`", "bit, logical, _bool"),
    ("`string`", "str, text, tinytext, mediumtext, longtext, clob, json, jsonb, xml, symbol"),
    (
        "`string`, or `char<n>` for at most `n` bytes",
        "varchar, varchar2, nvarchar, character, character varying",
    ),
    ("`binary`", "bytes, bytea, bytearray, buffer, memoryview, raw"),
    ("`blob`", "tinyblob, mediumblob, longblob, image"),
    ("`date`", "date32, localdate, naivedate"),
    ("`time`", "time64, timetz, localtime, naivetime"),
    (
        "`datetime`",
        "timestamp, timestamptz, datetime2, datetime64, datetimeoffset, smalldatetime, instant, \
         systemtime, time_t, localdatetime, naivedatetime",
    ),
    ("`int8` with its nanoseconds", "interval, duration, timedelta, timespan"),
    ("`decimal`", "money, smallmoney, bigdecimal"),
    ("`autoid`", "serial, smallserial, bigserial, identity, rowid, counter, auto_increment"),
    ("`vector<type>`", "list, vec, array, set, frozenset, slice, tuple, repeated, hashset"),
    ("a `struct`, or a `class` and a `ref` to it", "dict, map, hashmap, btreemap, object, any"),
    ("`nullable type`", "option, optional, maybe, null"),
    ("`ref<class>`", "reference, references, pointer, foreign, foreignkey, box, rc, arc"),
];

/// Words that begin a declaration elsewhere.
const DECLARATIONS: &[(&str, &str)] = &[
    (
        "`class`",
        "table, create, message, record, type, typedef, model, entity, interface, pub, data",
    ),
    ("`declare database`", "database, schema, package, namespace"),
    ("`enum`", "enumeration, union"),
];

/// The type here that may be meant by this name, as a hint.
pub(crate) fn type_named(name: &str) -> Option<String> {
    look_up(TYPES, name)
}

/// The same for the word that a declaration begins with.
pub(crate) fn declaration_named(word: &str) -> Option<String> {
    look_up(DECLARATIONS, word)
}

/// A hint for a field of three words, where two would do.
pub(crate) fn of_three_words([first, second, third]: [&str; 3]) -> Option<String> {
    let is_type = |name: &str| TYPE_WORDS.contains(&name) || type_named(name).is_some();
    match first {
        "repeated" => Some(format!("did you mean `vector<{second}> {third}`?")),
        "struct" | "enum" | "class" | "const" | "required" | "static" | "public" | "private" => {
            Some(format!("remove `{first}`: `{second} {third}`"))
        }
        _ => type_named(&format!("{first} {second}"))
            .or_else(|| (!is_type(first) && is_type(second)).then(|| type_first(second, first))),
    }
}

/// The hint for a field whose name was written before its type.
pub(crate) fn type_first(ty: &str, name: &str) -> String {
    format!("the type comes first: `{ty} {name}`")
}

fn look_up(names: &[(&str, &str)], name: &str) -> Option<String> {
    let name = name.to_lowercase();
    let is_it = |(_, elsewhere): &&(&str, &str)| elsewhere.split(", ").any(|known| known == name);
    names.iter().find(is_it).map(|(here, _)| format!("did you mean {here}?"))
}
