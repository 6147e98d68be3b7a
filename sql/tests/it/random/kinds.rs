//! The types of fields, each with the column that stands for it in SQLite, and a few values.
//!
//! The values are few and overlap between the types, so that conditions and keys often meet.

use std::cmp::Ordering;

pub(super) struct Kind {
    /// The type in the schema language.
    pub(super) field: &'static str,
    /// The type of SQLite's column, and its collation if that is not `BINARY`.
    pub(super) column: &'static str,
    pub(super) collation: &'static str,
    /// Values that both store alike.
    pub(super) values: &'static [&'static str],
    /// More values to compare it with: other spellings, and neighbours that it cannot hold. None
    /// is converted to one of `values` by Quorate alone, since SQLite would not find that one.
    pub(super) near: &'static [&'static str],
}

pub(super) const DECLARATIONS: &str = "
    enum Color { red = 1000, Blue, Inf, a };
    struct Point { int4 x; char<4> s; datetime at; uint8 u; };
    class target { int8 n; };";

/// The fields of `Point`, with their types.
pub(super) const INSIDE: [(&str, &str); 4] =
    [("x", "int4"), ("s", "char<4>"), ("at", "datetime"), ("u", "uint8")];

const SMALL: &[&str] = &["0", "1", "2", "3", "10", "'2'", "3.0", "127"];
const NUMBERS: &[&str] = &["-1", "0.5", "'1'", "'01'", "1.0", "128", "256", "65536", "4294967296"];
const TEXTS: &[&str] = &[
    "''", "'1'", "'1.0'", "' 1'", "'01'", "2", "1.5", "'10'", "'!'", "'a'", "'A'", "'a '", "'ab'",
    "'aB'", "'red'", "'é'",
];
const NEAR_TEXTS: &[&str] = &["1", "1.0", "10", "'abcdefg'", "'a' || char(0)", "x'61'"];
const BYTES: &[&str] = &["x''", "x'00'", "x'31'", "x'61'", "x'6100'", "x'FF'"];
const NEAR_BYTES: &[&str] = &["'a'", "x'610000'", "1"];
const INSTANTS: &[&str] = &[
    "'2024-02-29 00:00:00'",
    "'2024-02-29T14:05+01:00'",
    "'2024-02-29'",
    "'2024-03'",
    "'2024-02'",
    "'1970-01'",
    "'2024-02-29 '",
    "'9999-12-31'",
    "'2024'",
    "'20240301'",
    "2024",
];

const fn kind(
    field: &'static str,
    column: &'static str,
    values: &'static [&'static str],
    near: &'static [&'static str],
) -> Kind {
    Kind { field, column, collation: "", values, near }
}

const fn collated(collation: &'static str, kind: Kind) -> Kind {
    Kind { collation, ..kind }
}

pub(super) const ID: Kind =
    kind("int8", "INTEGER", &["-1", "0", "1", "2", "3", "4", "5", "7", "10", "11", "12"], NUMBERS);
pub(super) const STRING: Kind = kind("string", "TEXT", TEXTS, NEAR_TEXTS);
/// The columns of a temporary table, which hold every storage class under any affinity.
pub(super) const LOOSE: Kind = kind(
    "",
    "",
    &["NULL", "1", "'1'", "'01'", "1.5", "2", "2.0", "10", "'!'", "'a'", "'A'", "'RED'", "x'61'"],
    TEXTS,
);

/// It is refused beside most other types, so it has schemas of its own.
pub(super) const DECIMAL: Kind = collated(
    "COLLATE by_value",
    kind(
        "decimal",
        "DECIMAL_TEXT",
        &["'-30'", "'-2.500'", "'0.10'", "'2'", "'9.50'", "'10'", "'100.00'"],
        &["'9.5'", "'2.0'", "'1e2'", "'20'", "'-3'", "'0.1000000001'"],
    ),
);

pub(super) const KINDS: &[Kind] = &[
    kind("int1", "INT", &["-128", "-1", "0", "1", "2", "127"], NUMBERS),
    kind("int2", "INT", SMALL, NUMBERS),
    kind("int4", "INT", SMALL, NUMBERS),
    kind(
        "int8",
        "INT",
        &["-9223372036854775808", "0", "1", "2", "9007199254740993", "9223372036854775807"],
        &["9007199254740992.0", "9223372036854775808", "-9223372036854775808.0", "'1'"],
    ),
    kind("uint1", "INT", SMALL, NUMBERS),
    kind("uint2", "INT", SMALL, NUMBERS),
    kind("uint4", "INT", &["0", "1", "2", "4294967295"], NUMBERS),
    // SQLite's table rounds, so the great numbers are exact as reals.
    kind(
        "uint8",
        "INT",
        &["0", "1", "2", "9223372036854775807", "'9223372036854775808'", "'18446744073709549568'"],
        &["-1", "9223372036854775808", "1e19", "2e19", "'1'"],
    ),
    kind("boolean", "BOOLEAN", &["0", "1"], &["2", "-1", "0.5", "'1'"]),
    kind(
        "float",
        "REAL",
        &["-1.5", "-0.0", "0", "0.1", "1", "2", "16777216", "9e999"],
        &["0.1000001", "16777219", "1e300", "1e-30", "'0.1'"],
    ),
    kind(
        "double",
        "REAL",
        &["-9e999", "-0.0", "0", "0.1", "1", "1.5", "2", "'10'", "9007199254740992", "9e999"],
        &["9007199254740995", "9007199254740991", "'1.50'"],
    ),
    STRING,
    kind("char<4>", "TEXT", TEXTS, NEAR_TEXTS),
    kind("binary", "BLOB", BYTES, NEAR_BYTES),
    kind("binary<2>", "BLOB", BYTES, NEAR_BYTES),
    kind("blob", "BLOB", BYTES, NEAR_BYTES),
    // A column that is converted for a UUID loses its affinity and collation. These sort behind the
    // other numbers and before the other words under any of those.
    kind(
        "uuid",
        "TEXT",
        &["'9a000000-0000-0000-0000-000000000005'", "'9bcdef01-0000-4000-8000-00000000000a'"],
        &["'abcdef'", "'ffffffff-ffff-ffff-ffff-ffffffffffff'", "5"],
    ),
    // `BLOB` keeps SQLite from making a number of a year, or text of a number.
    collated(
        "COLLATE instant",
        kind("date", "DATE BLOB", &["'1969-12-31'", "'2024-02-29'", "'2024-03-01'"], INSTANTS),
    ),
    collated(
        "COLLATE instant",
        kind(
            "datetime",
            "DATETIME BLOB",
            &["'1969-12-31 23:59:59.500000'", "'2024-02-29 00:00:00'", "'2024-02-29 13:05:00'"],
            INSTANTS,
        ),
    ),
    collated(
        "COLLATE time_of_day",
        kind(
            "time",
            "TIME BLOB",
            &["'00:00:00'", "'13:05:00'", "'13:05:00.500000'"],
            &["'13:05'", "'13:'", "'25:00'", "'13'", "13"],
        ),
    ),
    kind("Color", "TEXT", &["'red'", "'Blue'", "'Inf'", "'a'"], &["0", "1", "'RED'", "9e999"]),
    kind(
        "ref<target>",
        "TEXT",
        &["(SELECT _ref FROM target WHERE n = 1)", "(SELECT _ref FROM target WHERE n = 2)"],
        &["(SELECT '0' || _ref FROM target WHERE n = 1)", "'7@7'", "1"],
    ),
    kind(
        "Point",
        "JSON",
        &[
            r#"'{"x":1,"s":"a","at":"2024-02-29 00:00:00","u":1}'"#,
            r#"'{"x":1,"s":"01","at":"2024-02-29 13:05:00","u":9223372036854775808}'"#,
            r#"'{"x":2,"s":"1","at":"2024-02-29 13:05:00","u":18446744073709549568}'"#,
        ],
        &["'{'"],
    ),
    kind("vector<int4>", "JSON", &["'[]'", "'[1]'", "'[1,2]'"], &["'[2, 1]'"]),
    kind("int4[2]", "JSON", &["'[0,0]'", "'[1,2]'"], &["'[2, 1]'"]),
];

/// Values of every affinity and collation, to compare with any column.
pub(super) const ODD: &[&str] = &[
    "NULL",
    "NULL",
    "1",
    "'1'",
    "'a'",
    "-0.0",
    "1e300",
    "-9e999",
    "'1e0'",
    "'1x'",
    "x'31'",
    "CAST(x'FF' AS TEXT)",
    "CAST(1 AS INTEGER)",
    "CAST(1 AS TEXT)",
    "CAST('1' AS REAL)",
    "'a' COLLATE NOCASE",
    "'a' COLLATE RTRIM",
    "(SELECT c0 FROM x WHERE id = 1)",
    "(SELECT c2 FROM x WHERE id = 2)",
];

pub(super) const PATTERNS: &[&str] =
    &["'a%'", "'A_'", "'1%'", "'a*'", "'é*'", "'r*'", "'!*'", "'%'", "'ab'", "1", "NULL", "''"];

/// The order of the decimals above, which doubles can tell apart.
pub(super) fn by_value(a: &str, b: &str) -> Ordering {
    a.parse::<f64>().unwrap().total_cmp(&b.parse().unwrap())
}

/// The order of the dates and times above: that of their bytes, once each has one spelling.
pub(super) fn by_meaning(a: &str, b: &str) -> Ordering {
    fn spelled(text: &str) -> &str {
        match text {
            "2024-02-29 00:00:00" => "2024-02-29",
            "2024-02-29T14:05+01:00" => "2024-02-29 13:05:00",
            "13:05" => "13:05:00",
            other => other,
        }
    }
    spelled(a).cmp(spelled(b))
}
