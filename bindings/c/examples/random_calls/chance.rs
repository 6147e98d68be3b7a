//! Random schemas and values.

use quorate::schema::{FieldDef, Type};
use quorate::{Dictionary, Value};
use quorate_kit::Random;

/// The types that a key can have, each with a default.
const PLAIN: [(&str, &str); 21] = [
    ("int1", "-128"),
    ("int2", "0"),
    ("int4", "-7"),
    ("int8", "-9223372036854775808"),
    ("uint1", "255"),
    ("uint2", "1"),
    ("uint4", "0"),
    ("uint8", "18446744073709551615"),
    ("float", "0.1"),
    ("double", "-1.5e300"),
    ("boolean", "true"),
    ("string", r#""é\0??/\"""#),
    ("char<8>", "''"),
    ("binary", "'ab'"),
    ("binary<8>", "'1'"),
    ("date", "-3"),
    ("time", "5"),
    ("datetime", "-1"),
    ("E", "b"),
    ("F", "b"),
    ("ref<T>", ""),
];

/// The class `K` has each type, in a random order and form.
pub(crate) fn schema(random: &mut Random) -> String {
    let mut text = "declare database r;\nenum E { a = 3, b = -2147483648 };\n\
                    enum F { a = 2, b = 0 };\nclass T { autoid; };\n"
        .to_owned();
    for (name, inner) in [("S", "blob"), ("U", "S")] {
        let types = [*random.pick(&PLAIN), (inner, ""), *random.pick(&PLAIN)];
        let fields: String = (0..3).map(|at| field(random, at, types[at], at == 0)).collect();
        text += &format!("struct {name} {{\n{fields}}};\n");
    }
    text += "class K {\nuint4 k;\nautoid id;\nint2 sum;\n";
    let mut types = PLAIN.to_vec();
    types.sort_by_cached_key(|_| random.bits());
    types.splice(3..3, [("S", ""), ("U", ""), ("vector<U>", "")]);
    text.extend(types.iter().enumerate().map(|(at, ty)| field(random, at, *ty, at < 4)));
    text + "unique hash<k> by_k;\ntree<f0, f1 desc> one;\ntree<f3.f0> two;\nhash<f2> three;\n};\n"
}

fn field(random: &mut Random, at: usize, (ty, default): (&str, &str), is_key: bool) -> String {
    let nullable = if random.one_in(3) { "nullable " } else { "" };
    match random.below(if is_key { 5 } else { 8 }) {
        0 | 1 if !default.is_empty() => format!("{nullable}{ty} f{at} = {default};\n"),
        5 | 6 => format!("{nullable}vector<{ty}> f{at};\n"),
        7 => format!("{nullable}{ty} f{at}[2];\n"),
        _ => format!("{nullable}{ty} f{at};\n"),
    }
}

/// A schema, and the two records that references name.
pub(crate) struct World {
    pub(crate) dictionary: Dictionary,
    pub(crate) targets: [Value; 2],
}

impl World {
    pub(crate) fn members(&self, ty: &Type) -> &[FieldDef] {
        match ty {
            Type::Struct(id) => &self.dictionary.structs()[id.0 as usize].fields,
            _ => &[],
        }
    }

    pub(crate) fn value(&self, random: &mut Random, ty: &Type, nullable: bool) -> Value {
        let any = random.bits();
        let bits = *random.pick(&[0, u64::MAX, 1 << 63, u64::MAX >> 1, any, any]);
        match ty {
            _ if (nullable || matches!(ty, Type::Ref(_))) && random.one_in(4) => Value::Null,
            Type::Boolean => Value::Boolean(bits % 2 == 1),
            Type::Signed(size) => Value::Signed(bits as i64 >> (64 - 8 * size)),
            Type::Unsigned(size) => Value::Unsigned(bits >> (64 - 8 * size)),
            Type::Float => Value::Float(bits as i32 as f32 / 3.0),
            Type::Double => Value::Double(bits as i64 as f64 / 7.0),
            Type::Char(_) | Type::String => (*random.pick(&["", "a", "a\0é", "12345678"])).into(),
            Type::Binary(_) | Type::Blob => Value::Bytes(random.bytes(bits as usize % 9)),
            Type::Date => Value::Date(bits as i32),
            Type::Time => Value::Time(bits % 86_400_000_000_000),
            Type::DateTime => Value::DateTime(bits as i64),
            Type::Enum(id) => {
                Value::Enum(random.pick(&self.dictionary.enums()[id.0 as usize].members).1)
            }
            Type::Ref(_) => random.pick(&self.targets).clone(),
            Type::Autoid => Value::Null,
            Type::Struct(_) => {
                let members = self.members(ty).iter();
                Value::Struct(members.map(|it| self.value(random, &it.ty, it.nullable)).collect())
            }
            Type::Vector(item) | Type::Array(item, _) => {
                let count = if matches!(ty, Type::Vector(_)) { any % 3 } else { 2 };
                Value::List((0..count).map(|_| self.value(random, item, false)).collect())
            }
        }
    }
}
