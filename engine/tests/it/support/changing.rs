//! A random schema that changes at random, mostly in ways that its records can follow.

use quorate_kit::Random;

/// Types with a default; each can be widened to the next in its row.
const TYPES: [&[(&str, &str)]; 11] = [
    &[("unsigned<1>", "7"), ("unsigned<2>", "7"), ("signed<4>", "-7"), ("signed<8>", "7")],
    &[("unsigned<4>", "1"), ("unsigned<8>", "1")],
    &[("unsigned<8>", "2")],
    &[("float", "1.5"), ("double", "1.5")],
    &[("char<2>", "\"ab\""), ("char<9>", "\"ab\""), ("string", "\"abc\"")],
    &[("string", "\"\"")],
    &[("binary<2>", ""), ("binary", "")],
    &[("Kind", "low")],
    &[("ref<C0>", "")],
    &[("Part", "")],
    &[("vector<Part>", "")],
];

/// The rows of [`TYPES`] that a struct's fields have.
const PLAIN: usize = 9;

#[derive(Clone)]
struct Field {
    name: String,
    ty: (usize, usize),
    is_nullable: bool,
    is_renamed: bool,
}

#[derive(Clone)]
struct Index {
    number: u64,
    head: String,
    /// A field, and the rest of the part.
    parts: Vec<(String, &'static str)>,
    has_suffix: bool,
}

/// A class, or the struct.
#[derive(Clone, Default)]
struct Declared {
    name: String,
    is_local: bool,
    has_autoid: bool,
    fields: Vec<Field>,
    indexes: Vec<Index>,
    drops: String,
}

/// See the module.
#[derive(Clone, Default)]
pub(crate) struct Changing {
    /// The members of the enum after the first, and those that were dropped.
    members: (Vec<u32>, String),
    part: Declared,
    classes: Vec<Declared>,
    drops: String,
    names: u32,
}

impl Changing {
    pub(crate) fn new(random: &mut Random) -> Changing {
        let mut schema = Changing { members: (vec![1, 2], String::new()), ..Changing::default() };
        schema.part.fields.push(Field {
            name: "a".into(),
            ty: (0, 0),
            is_nullable: false,
            is_renamed: false,
        });
        (0..2 + random.below(2)).for_each(|at| schema.add_class(random, at as usize));
        schema
    }

    fn field(&mut self, random: &mut Random, types: usize) -> Field {
        self.names += 1;
        let ty = (random.below(types as u64) as usize, 0);
        let is_nullable = (random.one_in(3) || ty.0 == 6) && ty.0 != 10;
        Field { name: format!("f{}", self.names), ty, is_nullable, is_renamed: false }
    }

    fn add_class(&mut self, random: &mut Random, at: usize) {
        let name = format!("C{}", self.names);
        let is_local = !self.classes.is_empty() && random.one_in(4);
        let fields = (0..2 + random.below(3)).map(|_| self.field(random, TYPES.len())).collect();
        let has_autoid = random.one_in(3);
        let mut class = Declared { name, is_local, has_autoid, fields, ..Declared::default() };
        (0..random.below(4)).for_each(|_| class.put_index(random));
        self.classes.insert(at, class);
    }

    /// Makes one change.
    pub(crate) fn change(&mut self, random: &mut Random) {
        let at = random.below(self.classes.len() as u64) as usize;
        let is_in_struct = random.one_in(5);
        let new = self.field(random, if is_in_struct { PLAIN } else { TYPES.len() });
        let declared = if is_in_struct { &mut self.part } else { &mut self.classes[at] };
        let field = random.below(declared.fields.len() as u64) as usize;
        match random.below(16) {
            0 | 1 => declared.fields.insert(field + random.below(2) as usize, new),
            2 if declared.fields.len() > 1 && declared.fields[field].name != "a" => {
                let name = declared.fields.remove(field).name;
                declared.indexes.retain(|index| index.parts.iter().all(|part| part.0 != name));
                declared.drops += &format!("drop field {name}; ");
            }
            3 | 4 => {
                let (row, column) = &mut declared.fields[field].ty;
                *column = (*column + 1).min(TYPES[*row].len() - 1);
            }
            5 => declared.fields[field].is_nullable = declared.fields[field].ty.0 != 10,
            6 if !is_in_struct => declared.fields[field].is_renamed = true,
            7 => drop(self.classes[at].indexes.pop()),
            8 => {
                // The later classes get other numbers, unless it is the last.
                let at = *random.pick(&[at, self.classes.len()]);
                self.add_class(random, at);
            }
            9 if self.classes[at].name != "C0" => {
                self.drops += &format!("drop class {};\n", self.classes.remove(at).name);
                if random.one_in(2) {
                    self.add_class(random, at);
                }
            }
            10 => match self.members.0.pop().filter(|_| random.one_in(2)) {
                Some(member) => self.members.1 += &format!("drop member m{member}, "),
                None => self.members.0.push(2 + self.names),
            },
            _ => self.classes[at].put_index(random),
        }
    }

    pub(crate) fn ddl(&self) -> String {
        let members = self.members.0.iter().map(|number| format!("m{number} = {number}, "));
        let members = members.collect::<String>() + &self.members.1;
        let mut ddl = format!("declare database d;\nenum Kind {{ low = -3, {members}}};\n");
        ddl += &format!("struct Part {{ {}}};\n", self.part.body());
        for class in &self.classes {
            let local = if class.is_local { "local " } else { "" };
            ddl += &format!("{local}class {} {{ {}list; }};\n", class.name, class.body());
        }
        ddl + &self.drops
    }
}

impl Declared {
    /// Adds an index, perhaps in place of one with its name. The tree `i0` is clustered.
    fn put_index(&mut self, random: &mut Random) {
        let (number, is_tree) = (random.below(4), !random.one_in(3));
        let mut keys: Vec<&Field> = self.fields.iter().collect();
        let mut is_by_element = false;
        let mut parts = Vec::new();
        for _ in 0..keys.len().min(1 + random.below(2) as usize) {
            let field = keys.swap_remove(random.below(keys.len() as u64) as usize);
            if field.ty.0 > PLAIN && std::mem::replace(&mut is_by_element, true) {
                continue; // a key leads through one vector at most
            }
            let rests = match field.ty.0 {
                PLAIN.. => [".a", ".a desc"],
                4 | 5 if random.one_in(3) => [" nocase", " nocase desc"],
                _ => ["", " desc"],
            };
            parts.push((field.name.clone(), rests[usize::from(is_tree && random.one_in(4))]));
        }
        let unique = if random.one_in(3) { "unique " } else { "" };
        let kind = match is_tree {
            true if number == 0 && !is_by_element => "clustered tree",
            true => "tree",
            false => "hash",
        };
        self.indexes.retain(|index| index.number != number);
        if !parts.is_empty() {
            let at = random.below(self.indexes.len() as u64 + 1) as usize;
            let is_plain = !is_by_element && parts.iter().all(|part| !part.1.contains("nocase"));
            let has_suffix = self.has_autoid && is_tree && is_plain && unique.is_empty() && at != 1;
            self.indexes
                .insert(at, Index { number, head: format!("{unique}{kind}"), parts, has_suffix });
        }
    }

    fn body(&self) -> String {
        let name = |name: &str| {
            let is_renamed = self.fields.iter().any(|field| field.name == name && field.is_renamed);
            if is_renamed { format!("new_{name}") } else { name.to_owned() }
        };
        let mut body = if self.has_autoid { "autoid id; ".to_owned() } else { String::new() };
        for field in &self.fields {
            let (ty, default) = TYPES[field.ty.0][field.ty.1];
            let nullable = if field.is_nullable { "nullable " } else { "" };
            let was = if field.is_renamed { format!(" was {}", field.name) } else { String::new() };
            let is_null = default.is_empty() || field.is_nullable;
            let default = if is_null { String::new() } else { format!(" = {default}") };
            body += &format!("{nullable}{ty} {}{was}{default}; ", name(&field.name));
        }
        for Index { number, head, parts, has_suffix } in &self.indexes {
            let parts: Vec<String> = parts.iter().map(|(field, rest)| name(field) + rest).collect();
            let then = if *has_suffix { " then id" } else { "" };
            body += &format!("{head}<{}> i{number}{then}; ", parts.join(", "));
        }
        body + &self.drops
    }
}
