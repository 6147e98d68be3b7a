//! `random_calls SEED FOLDER`, for `tests/test_typed.py`: makes random calls on a random schema in
//! Rust, and writes the same calls for C and C++, with Rust's answers as assertions.

#![allow(clippy::unwrap_used, reason = "it is a test")]

mod chance;
mod spelling;

use std::ops::Bound::{Excluded, Included};
use std::{env, fs};

use quorate::schema::{ClassDef, FieldDef, FieldId, Type};
use quorate::{Access, Database, Dictionary, Handle, Isolation, Options, Transaction, Value};
use quorate_kit::Random;

use chance::World;
use spelling::joined;

/// A field of the record `k`, or something inside one.
struct Part<'w> {
    ty: &'w Type,
    nullable: bool,
    /// In C: the end of its functions' names, and their first arguments.
    name: String,
    arguments: String,
    /// In C++: its getter's call, and its setter's up to the value.
    get: String,
    set: String,
}

impl<'w> Part<'w> {
    fn field(field: &'w FieldDef) -> Self {
        let (name, get, set) = (String::new(), "k".into(), String::new());
        Part { ty: &field.ty, nullable: true, name, arguments: "&k".into(), get, set }.member(field)
    }

    fn inner(&self) -> String {
        format!("{}{}", self.get, if self.nullable { ".value()" } else { "" })
    }

    fn member(&self, field: &'w FieldDef) -> Self {
        Part {
            ty: &field.ty,
            nullable: field.nullable && !matches!(field.ty, Type::Ref(_)),
            name: format!("{}_{}", self.name, field.name),
            arguments: self.arguments.clone(),
            get: format!("{}.{}()", self.inner(), field.name),
            set: format!("{}.set_{}(", self.inner(), field.name),
        }
    }

    fn child(&self, world: &'w World, at: usize) -> Self {
        let (Type::Vector(ty) | Type::Array(ty, _)) = self.ty else {
            return self.member(&world.members(self.ty)[at]);
        };
        Part {
            ty,
            nullable: false,
            name: format!("{}_at", self.name),
            arguments: format!("{}, {at}", self.arguments),
            get: format!("{}[{at}]", self.inner()),
            set: format!("{}.set({at}, ", self.inner()),
        }
    }
}

struct Calls<'w> {
    world: &'w World,
    class: &'w ClassDef,
    random: Random,
    lines: [String; 2],
}

impl<'w> Calls<'w> {
    fn say(&mut self, c: String, cpp: String) {
        self.lines[0] += &(c + ";\n");
        self.lines[1] += &(cpp + ";\n");
    }

    fn both(&mut self, line: String) {
        self.say(line.clone(), line);
    }

    fn check(&mut self, part: &Part<'w>, value: &Value) {
        // In a list, Rust has this for a reference to nothing.
        let value = if *value == Value::Ref(Handle::NOTHING) { &Value::Null } else { value };
        let (Part { name, arguments, get, .. }, inner) = (part, part.inner());
        if part.nullable || matches!(part.ty, Type::Ref(_)) {
            let is_null = *value == Value::Null;
            let c = format!("EQUAL(r_K{name}_is_null({arguments}), {is_null})");
            self.say(c, format!("EQUAL(!{get}, {is_null})"));
        }
        if let Value::List(all) = value {
            let c = format!("EQUAL(r_K_count{name}({arguments}), {})", all.len());
            self.say(c, format!("EQUAL(walked({inner}), {})", all.len()));
        }
        let same = match value {
            Value::Null => return,
            Value::List(all) | Value::Struct(all) => {
                return (0..)
                    .zip(all)
                    .for_each(|(at, it)| self.check(&part.child(self.world, at), it));
            }
            Value::Text(_) | Value::Bytes(_) => "SAME_BYTES",
            Value::Ref(_) => "SAME_HANDLE",
            _ => "SAME",
        };
        let [c, cpp] = self.world.spell(part.ty, value);
        self.say(
            format!("{same}(r_K{name}({arguments}), {c})"),
            format!("CHECK({inner} == {cpp})"),
        );
    }

    fn change(&mut self, part: &Part<'w>, value: &mut Value) {
        let (Part { name, arguments, set, .. }, inner) = (part, part.inner());
        match (value, part.ty, self.random.below(6)) {
            (Value::List(all) | Value::Struct(all), _, 0..3) if !all.is_empty() => {
                let at = self.random.index(all.len());
                self.change(&part.child(self.world, at), &mut all[at]);
            }
            (Value::List(all), Type::Vector(_), 3) if !all.is_empty() => {
                let at = self.random.index(all.len());
                all.remove(at);
                self.say(
                    format!("OK(r_K_erase{name}({arguments}, {at}))"),
                    format!("{inner}.erase({at})"),
                );
            }
            (Value::List(all), Type::Vector(item), 0..5) => {
                let at = self.random.index(all.len() + 1);
                all.insert(at, self.world.value(&mut self.random, item, false));
                let [c, cpp] = self.world.spell(item, &all[at]);
                let c = format!("OK(r_K_insert{name}({arguments}, {at}, {c}))");
                self.say(c, format!("{inner}.insert({at}, {cpp})"));
            }
            (value, ty, _) => {
                *value = self.world.value(&mut self.random, ty, part.nullable);
                let [c, cpp] = self.world.spell(ty, value);
                let c = match value {
                    Value::Null => format!("OK(r_K_set{name}_null({arguments}))"),
                    _ => format!("OK(r_K_set{name}({arguments}, {c}))"),
                };
                self.say(c, format!("{set}{cpp})"));
            }
        }
    }

    fn insert(&mut self, tx: &Transaction<'_>, key: u64) -> Handle {
        let mut given = vec![("k", Value::Unsigned(key))];
        let (mut c, mut cpp) = (format!(".k = {key}"), format!("v.k = {key};"));
        for field in &self.class.fields[2..] {
            if self.random.one_in(2) {
                let value = self.world.value(&mut self.random, &field.ty, field.nullable);
                let spelled = self.world.member(field, &value);
                c += &format!(", {}", spelled[0]);
                cpp += &format!(" v.{} = {};", field.name, spelled[1]);
                given.push((&field.name, value));
            }
        }
        self.say(
            format!("OK(r_K_insert(con, &(r_K_values){{{c}}}, &k))"),
            format!("r::K::Values v; {cpp} k = r::K::insert(*tx, v)"),
        );
        tx.insert_values("K", &given).unwrap()
    }

    /// Searches an index for a key of this record.
    fn walk(&mut self, tx: &Transaction<'_>, handle: Handle) {
        let (index, record) = (self.random.pick(&self.class.indexes), tx.record(handle).unwrap());
        let (name, mut key, mut types) = (&index.name, Vec::new(), Vec::new());
        for part in &index.parts[..=self.random.index(index.parts.len())] {
            let ty = &self.class.fields[part.path[0].0 as usize].ty;
            types.push(self.world.members(ty).first().map_or(ty, |member| &member.ty));
            key.push(match record.as_ref().unwrap().field(part.path[0]).unwrap() {
                Value::Struct(all) => all[0].clone(),
                value => value,
            });
        }
        if key.contains(&Value::Null) {
            return;
        }
        let [c, cpp] = joined(types.iter().zip(&key).map(|(ty, it)| self.world.spell(ty, it)));
        let parts = if key.len() < index.parts.len() { "1" } else { "" };
        let cursor = tx.cursor("K", name).unwrap();
        let mut cursor = if name == "two" || parts == "1" && self.random.one_in(2) {
            let (high, flag) =
                ([self.world.value(&mut self.random, types[0], false)], "QUORATE_EXCLUDE_HIGH");
            let to = self.world.spell(types[0], &high[0]);
            self.say(
                format!("OK(r_K_range{parts}_{name}(con, {c}, {}, {flag}, &cursor))", to[0]),
                format!("cursor = r::K::{name}(*tx).range({cpp}, {}, {flag})", to[1]),
            );
            cursor.range(Included(&key), Excluded(&high)).unwrap()
        } else {
            let c = format!("OK(r_K_match{parts}_{name}(con, {c}, &cursor))");
            self.say(c, format!("cursor = r::K::{name}(*tx).match({cpp})"));
            cursor.prefix(&key).unwrap()
        };
        while let Some((_, found)) = cursor.next() {
            let Ok(Value::Unsigned(key)) = found.field(FieldId(0)) else { unreachable!() };
            self.both(format!("EQUAL(next(), {key})"));
        }
        self.both("EQUAL(next(), -1)".into());
    }

    fn step(&mut self, tx: &Transaction<'_>) {
        let key = self.random.below(3);
        let found = tx.look_up(&tx.lookup("K", "by_k").unwrap(), &[key.into()]).unwrap();
        self.both(format!("EQUAL(find({key}), {})", found.is_some()));
        let handle = found.map_or_else(|| self.insert(tx, key), |found| found.0);
        let read = |at: usize| tx.record(handle).unwrap().unwrap().field(FieldId(at as u32));
        for (at, field) in self.class.fields.iter().enumerate() {
            // A new record has no autoid yet.
            if let (true, Ok(value)) = (self.random.one_in(3), read(at)) {
                self.check(&Part::field(field), &value);
            }
        }
        for at in
            [self.random.between(6, 8) as usize, 2 + self.random.index(self.class.fields.len() - 2)]
        {
            let (field, mut value) = (&self.class.fields[at], read(at).unwrap());
            self.change(&Part::field(field), &mut value);
            tx.update_fields(handle, &[(&field.name, value)]).unwrap();
            self.check(&Part::field(field), &read(at).unwrap());
        }
        self.walk(tx, handle);
        if self.random.one_in(8) {
            tx.delete(handle).unwrap();
            self.say("OK(r_K_delete(&k))".into(), "k->remove()".into());
        } else {
            tx.add(handle, "sum", -9000).unwrap();
            self.say("OK(r_K_add_sum(&k, -9000))".into(), "k->add_sum(-9000)".into());
        }
    }
}

fn main() {
    let [_, seed, folder] = env::args().collect::<Vec<_>>().try_into().unwrap();
    let mut random = Random::new(seed.parse().unwrap());
    let text = chance::schema(&mut random);
    let dictionary = Dictionary::parse(&text).unwrap();
    let db = Database::open("r", dictionary.clone(), Options::default()).unwrap();
    let mut con = db.connect().unwrap();
    let targets = [0, 1].map(|_| {
        let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
        let new = tx.insert_values("T", &[]).unwrap();
        Value::Ref(tx.commit().unwrap().resolve(new).unwrap().reference())
    });
    let world = &World { dictionary, targets };
    let class = world.dictionary.class_by_name("K").unwrap();
    let mut calls = Calls { world, class, random, lines: Default::default() };
    for _ in 0..8 {
        let tx = con.begin(Access::ReadWrite, Isolation::Snapshot).unwrap();
        for _ in 0..2 {
            // Compilers of C++ take long over one large function.
            calls.say("{".into(), "[] {".into());
            calls.step(&tx);
            calls.say("}".into(), "}()".into());
        }
        let commits = !calls.random.one_in(6);
        calls.both(format!("restart({commits})"));
        if commits {
            tx.commit().unwrap();
        }
    }
    let [c, cpp] = calls.lines;
    for (name, content) in [("r.ddl", text), ("calls.h", c), ("calls.hpp", cpp)] {
        fs::write(format!("{folder}/{name}"), content).unwrap();
    }
}
