//! The parts of a dictionary as declarations again: by name instead of by number.
//!
//! In that form they can be removed, reordered and moved to another dictionary, and `check` numbers
//! them anew. A type or default that the language cannot say becomes one that `check` refuses.

use super::syntax::*;
use crate::{
    ClassDef, Dictionary, EnumDef, EventDef, EventKind, FieldDef, IndexDef, IndexKind, IndexPart,
    StructDef, Type, Value,
};

/// Stands for a type or value that has no spelling.
const UNKNOWN: &str = "?";

impl Dictionary {
    /// All declarations under their present names, without `was`, `drop` and `clustered`.
    pub(crate) fn syntax(&self) -> Declarations {
        Declarations {
            databases: vec![Name::new(&self.name)],
            enums: self.enums.iter().map(EnumDef::syntax).collect(),
            structs: self.structs.iter().map(|declared| self.struct_syntax(declared)).collect(),
            classes: self.classes.iter().map(|class| self.class_syntax(class)).collect(),
            ..Declarations::default()
        }
    }

    pub(crate) fn struct_syntax(&self, declared: &StructDef) -> StructSyntax {
        let fields = declared.fields.iter().map(|field| self.field_syntax(field)).collect();
        StructSyntax::new(&declared.name, fields)
    }

    fn class_syntax(&self, class: &ClassDef) -> ClassSyntax {
        let mut fields: Vec<_> = class.fields.iter().map(|it| self.field_syntax(it)).collect();
        self.spell_text_types(class, &mut fields);
        ClassSyntax {
            fields,
            indexes: class.indexes.iter().map(|index| self.index_syntax(index)).collect(),
            events: class.events.iter().map(|event| event.syntax(&class.fields)).collect(),
            rules: self.rules_of(class.id).map(|rule| rule.syntax()).collect(),
            list: class.list,
            ..ClassSyntax::new(Name::new(&class.name), class.local)
        }
    }

    pub(crate) fn field_syntax(&self, field: &FieldDef) -> FieldSyntax {
        let (ty, count) = match &field.ty {
            Type::Array(item, count) => (&**item, Some(number(*count))),
            ty => (ty, None),
        };
        let literal = |value| LiteralSyntax { literal: literal(value), span: NOWHERE };
        FieldSyntax {
            name: Name::new(&field.name),
            nullable: field.nullable,
            ty: self.type_syntax(ty),
            count,
            default: field.default.as_ref().map(literal),
        }
    }

    pub(crate) fn index_syntax(&self, index: &IndexDef) -> IndexSyntax {
        let class = &self.classes[index.class.0 as usize];
        let part = |(at, part): (usize, &IndexPart)| PartSyntax {
            path: self.path_names(class, part).map(Name::new).collect(),
            descending: part.descending.then_some(NOWHERE),
            nocase: self.is_nocase(index, at).then_some(NOWHERE),
            has_list: self.is_element_part(index, at),
        };
        IndexSyntax {
            name: Name::new(&index.name),
            tree: index.kind == IndexKind::Tree,
            form: self.index_form(index),
            unique: index.unique,
            clustered: None,
            parts: index.parts.iter().enumerate().map(part).collect(),
            suffix: self.suffix_name(index).map(Name::new),
        }
    }

    /// The names of the fields on the way to a part of a key.
    pub(crate) fn path_names<'d>(
        &'d self,
        class: &'d ClassDef,
        part: &'d IndexPart,
    ) -> impl Iterator<Item = &'d str> {
        let mut fields = &class.fields;
        part.path.iter().map(move |id| {
            let field = &fields[id.0 as usize];
            if let Type::Struct(id) = field.ty.item().unwrap_or(&field.ty) {
                fields = &self.structs[id.0 as usize].fields;
            }
            &*field.name
        })
    }

    fn type_syntax(&self, ty: &Type) -> TypeSyntax {
        let sized = |word, size: u32| TypeSyntax {
            name: Name::new(word),
            argument: Some(ArgumentSyntax::Number(number(size))),
        };
        let named = |name: Option<&String>| TypeSyntax::named(name.map_or(UNKNOWN, |name| name));
        match ty {
            Type::Signed(bytes) => sized("signed", (*bytes).into()),
            Type::Unsigned(bytes) => sized("unsigned", (*bytes).into()),
            Type::Char(limit) => sized("char", *limit),
            Type::Binary(Some(limit)) => sized("binary", *limit),
            Type::Enum(id) => named(self.enumeration(*id).map(|declared| &declared.name)),
            Type::Struct(id) => named(self.structure(*id).map(|declared| &declared.name)),
            Type::Ref(id) => TypeSyntax::of("ref", named(self.class(*id).map(|class| &class.name))),
            Type::Vector(item) => TypeSyntax::of("vector", self.type_syntax(item)),
            Type::Array(..) => named(None),
            word => TypeSyntax::named(&word.display(self)),
        }
    }
}

impl EnumDef {
    pub(crate) fn syntax(&self) -> EnumSyntax {
        let member = |(name, value): &(String, i32)| (Name::new(name), Some(number(*value)));
        let members = self.members.iter().map(member).collect();
        EnumSyntax { name: Name::new(&self.name), members, dropped: Vec::new() }
    }
}

impl EventDef {
    /// `fields` are those of its class.
    pub(crate) fn syntax(&self, fields: &[FieldDef]) -> EventSyntax {
        let kind = match self.kind {
            EventKind::New => EventKindSyntax::New,
            EventKind::Update => EventKindSyntax::Update,
            EventKind::Delete => EventKindSyntax::Delete,
            EventKind::Field(id) => EventKindSyntax::Field(Name::new(&fields[id.0 as usize].name)),
        };
        EventSyntax { name: Name::new(&self.name), kind }
    }
}

fn number(value: impl Into<i128>) -> NumberSyntax {
    NumberSyntax { value: value.into(), span: NOWHERE }
}

fn literal(value: &Value) -> Literal {
    let unknown = || Literal::Word(UNKNOWN.to_owned());
    match value {
        Value::Null => Literal::Word("null".to_owned()),
        Value::Boolean(value) => Literal::Word(value.to_string()),
        Value::Signed(number) | Value::DateTime(number) => Literal::Number((*number).into()),
        Value::Unsigned(number) | Value::Time(number) => Literal::Number((*number).into()),
        Value::Date(number) | Value::Enum(number) => Literal::Number((*number).into()),
        Value::Float(number) => Literal::Float(format!("{number:?}")),
        Value::Double(number) => Literal::Float(format!("{number:?}")),
        Value::Text(text) => Literal::Text(text.clone()),
        Value::Bytes(bytes) => String::from_utf8(bytes.clone()).map_or(unknown(), Literal::Text),
        Value::Struct(_) | Value::List(_) | Value::Ref(_) => unknown(),
    }
}
