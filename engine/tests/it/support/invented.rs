//! Random schemas, and values for them: few of each type, so that the keys of records meet.

use quorate_engine::Handle;
use quorate_kit::Random;
use quorate_schema::{ClassId, Dictionary, FieldDef, Reference, Type, Value};

/// All types that can be part of a key.
const KEYS: [&str; 21] = [
    "boolean",
    "signed<1>",
    "signed<2>",
    "signed<4>",
    "signed<8>",
    "unsigned<1>",
    "unsigned<2>",
    "unsigned<4>",
    "unsigned<8>",
    "float",
    "double",
    "char<2>",
    "string",
    "binary<2>",
    "binary",
    "date",
    "time",
    "datetime",
    "Kind",
    "ref<C0>",
    "ref<Last>",
];

/// One to three classes with fields of any type, and indexes of any kind; some are clustered. Half
/// of the schemas may have `nocase` and indexes by element.
pub(crate) fn schema(random: &mut Random) -> String {
    let mut ddl = "declare database invented;
enum Kind { low = -3, middle, high = 9 };
struct Part { unsigned<1> a; nullable string b; ref<C0> c; };
"
    .to_owned();
    let (others, is_derived) = (random.below(3), random.one_in(2));
    for class in 0..=others {
        let name = if class == others { "Last".to_owned() } else { format!("C{class}") };
        ddl += &format!("class {name} {{\n");
        // The parts that keys can have; those through a list are grouped by it.
        let (mut keys, mut lists) = (Vec::new(), Vec::new());
        for field in 0..1 + random.below(5) {
            let ty = random.pick(&KEYS).replace("C0", if others == 0 { "Last" } else { "C0" });
            let nullable = if random.one_in(3) { "nullable " } else { "" };
            let nocase = if is_derived && random.one_in(2) { " nocase" } else { "" };
            let is_text = ty == "string" || ty == "char<2>";
            let whole = vec![format!("f{field}{}", if is_text { nocase } else { "" })];
            let inner = ["a", &format!("b{nocase}"), "c"].map(|part| format!("f{field}.{part}"));
            let form = random.below(if is_derived { 8 } else { 12 });
            ddl += &match form {
                0 => format!("    {nullable}vector<{ty}> f{field};\n"),
                1 => format!("    {nullable}{ty} f{field}[2];\n"),
                2 => format!("    vector<Part> f{field};\n"),
                3 => format!("    {nullable}blob f{field};\n"),
                4 => format!("    {nullable}Part f{field};\n"),
                _ => format!("    {nullable}{ty} f{field};\n"),
            };
            match form {
                0 | 1 if is_derived => lists.push(whole),
                2 if is_derived => lists.push(inner.to_vec()),
                0..4 => {}
                4 => keys.extend(inner),
                _ => keys.extend(whole),
            }
        }
        if random.one_in(3) {
            keys.push("id".to_owned());
            ddl += "    autoid id;\n";
        }
        ddl += &indexes(random, &keys, &lists);
        ddl += &suffixed_index(random, &keys);
        ddl += "    list;\n};\n";
    }
    if others == 0 { ddl.replace("ref<C0>", "ref<Last>") } else { ddl }
}

fn indexes(random: &mut Random, keys: &[String], lists: &[Vec<String>]) -> String {
    let (mut ddl, clustered) = (String::new(), random.below(3));
    for index in 0..random.below(4) {
        let mut parts = Vec::new();
        let mut left = Vec::new();
        let is_by_element = !lists.is_empty() && !random.one_in(3);
        if is_by_element {
            left.clone_from(random.pick(lists));
            parts.push(left.swap_remove(random.below(left.len() as u64) as usize));
        }
        left.extend_from_slice(keys);
        for _ in parts.len() as u64..1 + random.below(2) {
            if !left.is_empty() {
                parts.push(left.swap_remove(random.below(left.len() as u64) as usize));
            }
        }
        if parts.is_empty() {
            break;
        }
        parts.rotate_left(random.below(2) as usize);
        let unique = if random.one_in(3) { "" } else { "unique " };
        let is_tree = random.one_in(2);
        if is_tree && random.one_in(3) {
            parts[0] += " desc";
        }
        let kind = match is_tree {
            true if index == clustered && !is_by_element => "clustered tree",
            true => "tree",
            false => "hash",
        };
        ddl += &format!("    {unique}{kind}<{}> i{index};\n", parts.join(", "));
    }
    ddl
}

/// Sometimes a tree that ends with the autoid, or with an integer key of its own.
fn suffixed_index(random: &mut Random, keys: &[String]) -> String {
    let is_by_autoid = keys.iter().any(|key| key == "id") && !random.one_in(8);
    let is_part = |key: &&String| !(key.ends_with("nocase") || is_by_autoid && *key == "id");
    let mut left: Vec<String> = keys.iter().filter(is_part).cloned().collect();
    if left.is_empty() || !(is_by_autoid || random.one_in(5)) {
        return String::new();
    }
    let count = left.len().min(1 + random.below(2) as usize);
    let part = |_| {
        let field = left.swap_remove(random.below(left.len() as u64) as usize);
        if random.one_in(3) { field + " desc" } else { field }
    };
    let index = format!("tree<{}> suffixed", (0..count).map(part).collect::<Vec<_>>().join(", "));
    match is_by_autoid {
        true => format!("    {index} then id;\n"),
        false => {
            format!("    {} k; unique hash<k> by_k; {index} then k;\n", random.pick(&KEYS[1..9]))
        }
    }
}

/// Gives values for fields; references lead to `targets`.
pub(crate) struct Inventor<'a> {
    pub(crate) random: &'a mut Random,
    pub(crate) dictionary: &'a Dictionary,
    pub(crate) targets: Vec<(ClassId, Reference)>,
}

impl Inventor<'_> {
    pub(crate) fn field(&mut self, field: &FieldDef) -> Value {
        match field.accepts_null() && self.random.one_in(4) {
            true => Value::Null,
            false => self.value(&field.ty, false),
        }
    }

    fn value(&mut self, ty: &Type, in_list: bool) -> Value {
        let random = &mut *self.random;
        match ty {
            Type::Boolean => Value::Boolean(random.one_in(2)),
            Type::Signed(bytes) => {
                let unused = 64 - 8 * u32::from(*bytes);
                Value::Signed(*random.pick(&[i64::MIN >> unused, -1, 0, 1, i64::MAX >> unused]))
            }
            Type::Unsigned(bytes) => {
                let unused = 64 - 8 * u32::from(*bytes);
                Value::Unsigned(*random.pick(&[0, 1, 2, 3, u64::MAX >> unused]))
            }
            Type::Float => Value::Float(*random.pick(&[-1.5, -0.0, 0.0, f32::INFINITY, f32::NAN])),
            Type::Double => Value::Double(*random.pick(&[-1.5, -0.0, 0.0, 5e-324, f64::NAN])),
            Type::Char(_) => {
                Value::Text((*random.pick(&["", "a", "ab", "\u{e9}", "\u{c9}"])).to_owned())
            }
            Type::String => {
                let long =
                    ["a long text, the same up to here: 1", "a long text, the same up to here: 2"];
                Value::Text((*random.pick(&["", "a", "A", "a\0", long[0], long[1]])).to_owned())
            }
            Type::Binary(_) | Type::Blob => {
                Value::Bytes(random.pick(&[&[][..], &[0], &[0, 255], &[7]]).to_vec())
            }
            Type::Date => Value::Date(*random.pick(&[i32::MIN, -1, 0, 1])),
            Type::Time => Value::Time(*random.pick(&[0, 1, 86_399_999_999_999])),
            Type::DateTime => Value::DateTime(*random.pick(&[-1, 0, 1, i64::MAX])),
            Type::Enum(id) => {
                let members = &self.dictionary.enumeration(*id).unwrap().members;
                Value::Enum(random.pick(members).1)
            }
            Type::Struct(id) => {
                let fields = &self.dictionary.structure(*id).unwrap().fields;
                Value::Struct(fields.iter().map(|field| self.field(field)).collect())
            }
            Type::Ref(class) => {
                let is_target = |target: &&(ClassId, Reference)| target.0 == *class;
                let targets: Vec<_> = self.targets.iter().filter(is_target).collect();
                match targets.is_empty() || random.one_in(4) {
                    true if in_list => Value::Ref(Handle::NOTHING),
                    true => Value::Null,
                    false => Value::Ref(random.pick(&targets).1),
                }
            }
            Type::Vector(item) => {
                let count = random.below(3);
                Value::List((0..count).map(|_| self.value(item, true)).collect())
            }
            Type::Array(item, count) => {
                Value::List((0..*count).map(|_| self.value(item, true)).collect())
            }
            Type::Autoid => Value::Null,
        }
    }
}
