//! Values as the guides teach to write them. Each pair has C first, and then C++.

use quorate::Value;
use quorate::schema::{FieldDef, Type};

use crate::chance::World;

impl World {
    fn ty(&self, ty: &Type) -> [String; 2] {
        let (same, name) = (|name: String| [name.clone(), name], ty.display(&self.dictionary));
        match ty {
            Type::Boolean => same("bool".into()),
            Type::Signed(size) => same(format!("int{}_t", 8 * size)),
            Type::Unsigned(size) => same(format!("uint{}_t", 8 * size)),
            Type::Float | Type::Double => same(name),
            Type::Date => self.ty(&Type::Signed(4)),
            Type::DateTime => self.ty(&Type::Signed(8)),
            Type::Time | Type::Autoid => self.ty(&Type::Unsigned(8)),
            Type::Char(_) | Type::String => ["quorate_str".into(), "std::string".into()],
            Type::Binary(_) | Type::Blob => ["quorate_blob".into(), "std::string".into()],
            Type::Ref(_) => ["quorate_handle".into(), "quorate::Handle<r::T>".into()],
            Type::Enum(_) => [format!("r_{name}"), format!("r::{name}")],
            Type::Struct(_) => [format!("r_{name}"), format!("r::{name}::Values")],
            Type::Vector(item) | Type::Array(item, _) => {
                let [c, cpp] = self.ty(item);
                let word = c.trim_start_matches("quorate_").trim_start_matches("r_");
                [format!("r_{}_list", word.trim_end_matches("_t")), format!("std::vector<{cpp}>")]
            }
        }
    }

    pub(crate) fn spell(&self, ty: &Type, value: &Value) -> [String; 2] {
        let [c, cpp] = self.ty(ty);
        let number = |text: String| [format!("({c}){text}"), format!("{cpp}({text})")];
        let string = |bytes: &[u8]| {
            let text: String = bytes.iter().map(|byte| format!("\\{byte:o}")).collect();
            let size = bytes.len();
            [format!("(({c}){{{size}, \"{text}\"}})"), format!("{cpp}(\"{text}\", {size})")]
        };
        match (value, ty) {
            (_, Type::Ref(_)) => {
                let at = self.targets.iter().position(|it| it == value).unwrap_or(2);
                [0, 1].map(|_| format!("targets[{at}]"))
            }
            (Value::Boolean(it), _) => number(it.to_string()),
            (Value::Signed(it) | Value::DateTime(it), _) => number(format!("{it:#x}ull")),
            (Value::Unsigned(it) | Value::Time(it), _) => number(format!("{it}u")),
            (Value::Date(it) | Value::Enum(it), _) => number(it.to_string()),
            (Value::Float(it), _) => number(format!("{it:?}f")),
            (Value::Double(it), _) => number(format!("{it:?}")),
            (Value::Text(it), _) => string(it.as_bytes()),
            (Value::Bytes(it), _) => string(it),
            (Value::Struct(all), _) => {
                let all =
                    joined(self.members(ty).iter().zip(all).map(|it| self.member(it.0, it.1)));
                [format!("(({c}){{{}}})", all[0]), format!("({cpp}{{{}}})", all[1])]
            }
            (Value::List(all), Type::Vector(item) | Type::Array(item, _)) => {
                let (count, all) = (all.len(), joined(all.iter().map(|it| self.spell(item, it))));
                let array = format!("({}[]){{{}}}", self.ty(item)[0], all[0]);
                let array = if count == 0 { "NULL" } else { &array };
                [format!("(({c}){{{count}, {array}}})"), format!("({cpp}{{{}}})", all[1])]
            }
            _ => ["QUORATE_NONE".into(), "std::nullopt".into()],
        }
    }

    /// A value in the initializer of a struct.
    pub(crate) fn member(&self, field: &FieldDef, value: &Value) -> [String; 2] {
        let [mut c, cpp] = self.spell(&field.ty, value);
        let has_default = match &field.default {
            None => field.ty.display(&self.dictionary) == "F",
            Some(it) => {
                ![Value::Signed(0), Value::Unsigned(0), Value::Enum(0), "".into()].contains(it)
            }
        };
        if (field.nullable || has_default) && !matches!(value, Value::Null | Value::Ref(_)) {
            c = format!("QUORATE_SOME({c})");
        }
        [format!(".{} = {c}", field.name), cpp]
    }
}

pub(crate) fn joined(pairs: impl Iterator<Item = [String; 2]>) -> [String; 2] {
    let (c, cpp): (Vec<_>, Vec<_>) = pairs.map(|[c, cpp]| (c, cpp)).unzip();
    [c.join(", "), cpp.join(", ")]
}
