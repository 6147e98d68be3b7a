//! A dictionary made of Rust types: each adds its DDL, and the parser reads the whole.

use std::any::TypeId;
use std::collections::HashSet;

use super::{Class, Field, Shape};
use crate::{Dictionary, SchemaErrors};

/// Collects classes for a dictionary. Made by [`Dictionary::builder`].
#[derive(Clone, Debug)]
pub struct DictionaryBuilder {
    name: String,
    enums: String,
    structs: String,
    classes: String,
    dropped: String,
    /// The types whose declaration was begun.
    begun: HashSet<TypeId>,
}

impl Dictionary {
    /// Starts a dictionary of Rust types, for a database of this name.
    pub fn builder(name: impl Into<String>) -> DictionaryBuilder {
        DictionaryBuilder {
            name: name.into(),
            enums: String::new(),
            structs: String::new(),
            classes: String::new(),
            dropped: String::new(),
            begun: HashSet::new(),
        }
    }
}

impl DictionaryBuilder {
    /// Adds a class, and the structs and enums it needs. Classes it refers to are added by
    /// themselves.
    pub fn class<C: Class>(mut self) -> Self {
        C::definition(&mut self);
        self
    }

    /// Drops a class that there was before: all its records are lost when data is opened that has
    /// it. It does nothing to other data, so it may stay.
    pub fn drop_class(mut self, name: &str) -> Self {
        self.dropped += &format!("\ndrop class {name};\n");
        self
    }

    /// The DDL of everything that was added, structs and enums in the order of their first use.
    pub fn to_ddl(&self) -> String {
        let DictionaryBuilder { name, enums, structs, classes, dropped, .. } = self;
        format!("declare database {name};\n{enums}{structs}{classes}{dropped}")
    }

    /// The dictionary, or everything that is wrong with it; the errors show the DDL that the types
    /// came to.
    pub fn build(self) -> Result<Dictionary, SchemaErrors> {
        Ok(Dictionary::parse(&self.to_ddl())?.with_lookalikes(|_| true))
    }

    /// Adds class `C` with these members, each in DDL. For generated code.
    pub fn add_class<C: Class>(
        &mut self,
        local: bool,
        members: impl FnOnce(&mut DictionaryBuilder) -> Vec<String>,
    ) {
        if self.begun.insert(TypeId::of::<C>()) {
            let members = members(self).join("\n    ");
            let (local, was) = (if local { "local " } else { "" }, past(C::WAS));
            self.classes += &format!("\n{local}class {}{was} {{\n    {members}\n}};\n", C::NAME);
        }
    }

    /// Adds the struct that Rust type `S` stands for, with these fields. For generated code.
    pub fn add_struct<S: 'static>(
        &mut self,
        name: &str,
        fields: impl FnOnce(&mut DictionaryBuilder) -> Vec<String>,
    ) {
        if self.begun.insert(TypeId::of::<S>()) {
            let fields = fields(self).join("\n    ");
            self.structs += &format!("\nstruct {name} {{\n    {fields}\n}};\n");
        }
    }

    /// Adds the enum that Rust type `E` stands for. For generated code.
    pub fn add_enum<E: 'static>(&mut self, name: &str, members: &[(&str, i32)]) {
        self.add_enum_without::<E>(name, members, &[]);
    }

    /// Adds an enum as [`DictionaryBuilder::add_enum`] does, and drops members that it had. For
    /// generated code.
    pub fn add_enum_without<E: 'static>(
        &mut self,
        name: &str,
        members: &[(&str, i32)],
        dropped: &[&str],
    ) {
        if self.begun.insert(TypeId::of::<E>()) {
            let members = members.iter().map(|(name, number)| format!("    {name} = {number},\n"));
            let dropped = dropped.iter().map(|name| format!("    drop member {name},\n"));
            let members: String = members.chain(dropped).collect();
            self.enums += &format!("\nenum {name} {{\n{members}}};\n");
        }
    }

    /// The DDL of a field of Rust type `T`. For generated code.
    pub fn field<T: Field<K>, K>(&mut self, name: &str, default: Option<String>) -> String {
        self.field_that_was::<T, K>(name, &[], default)
    }

    /// The DDL of a field that had these names before, the newest first. For generated code.
    pub fn field_that_was<T: Field<K>, K>(
        &mut self,
        name: &str,
        was: &[&str],
        default: Option<String>,
    ) -> String {
        let Shape { nullable, ty, count } = T::shape(self);
        let was = past(was);
        let nullable = if nullable { "nullable " } else { "" };
        let count = count.map(|count| format!("[{count}]")).unwrap_or_default();
        let default = default.map(|default| format!(" = {default}")).unwrap_or_default();
        format!("{nullable}{ty} {name}{count}{was}{default};")
    }
}

/// Former names as DDL writes them behind the name.
fn past(was: &[&str]) -> String {
    was.iter().map(|name| format!(" was {name}")).collect()
}
