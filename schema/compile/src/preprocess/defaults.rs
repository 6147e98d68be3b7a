//! Gives a field's default the value that the same initialiser has in C.

use super::Fault;
use super::expression::{Rules, evaluate, released};
use super::folding::Folder;
use super::numbers::{Number, Type};
use super::scope::of_schema;
use super::tokens::{Kind, Token};

const TEXT_TYPES: [&str; 9] =
    ["string", "char", "nstring", "wstring", "nchar", "wchar", "binary", "varbinary", "blob"];

pub(super) enum Field {
    Number(Type),
    Time,
    Text,
}

impl Field {
    /// The type that a statement begins with. None for an enum: its numbers are the schema's.
    pub(super) fn of(statement: &[Token]) -> Option<Field> {
        let words = statement.iter().take(8).map(|it| &*it.text);
        let words: Vec<_> = words.skip_while(|it| matches!(*it, "nullable" | "optional")).collect();
        let ty = match words[..] {
            ["signed", "<", bytes, ..] => of_schema(&format!("int{bytes}")),
            ["unsigned", "<", bytes, ..] => of_schema(&format!("uint{bytes}")),
            ["boolean", ..] => Some(Type::Bool),
            ["date", ..] => Some(Type::Signed(32)),
            ["time", ..] => return Some(Field::Time),
            ["datetime", ..] => Some(Type::Signed(64)),
            [name, ..] if TEXT_TYPES.contains(&name) => return Some(Field::Text),
            [name, ..] => of_schema(name),
            [] => None,
        };
        ty.map(Field::Number)
    }
}

impl Folder<'_> {
    /// The literal for the default in `tokens`. None leaves them to the schema's parser.
    pub(super) fn default(&mut self, tokens: &[Token], of: Field) -> Result<Option<String>, Fault> {
        let bare: Vec<_> = tokens.iter().filter(|it| !it.is("(") && !it.is(")")).collect();
        let is_negative =
            |(value, _): (Number, _)| Type::Signed(64).wrapped(value.integer().unwrap_or(0)) < 0;
        let ty = match of {
            _ if bare.is_empty() => return Ok(None),
            Field::Text => return Ok(self.text(&bare)),
            Field::Number(ty) => ty,
            // `1 << 31` is no time of day in C, so it keeps its released value.
            Field::Time
                if evaluate(tokens, &self.scope, Rules::C, false).is_ok_and(is_negative) =>
            {
                return Ok(None);
            }
            Field::Time => Type::Signed(64),
        };
        let is_literal = match bare[..] {
            [one] if one.kind == Kind::Word => {
                matches!(&*one.text, "null" | "now" | "true" | "false")
                    || !self.scope.members.contains_key(&one.text)
            }
            // Thus `int1 x = 200` stays an error.
            [one] if tokens.len() == 1 && ty != Type::Bool => {
                !one.is_octal() && one.text.bytes().all(|it| it.is_ascii_digit())
                    || one.text.starts_with('"')
            }
            _ => false,
        };
        if is_literal { Ok(None) } else { self.number(tokens, ty) }
    }

    fn number(&mut self, tokens: &[Token], ty: Type) -> Result<Option<String>, Fault> {
        let has_names = tokens.iter().any(|it| it.kind == Kind::Word);
        let before = released(tokens, &self.scope, false)
            .filter(|(value, length)| *length == tokens.len() && !has_names && ty.holds(*value))
            .map(|(value, _)| value);
        let value = match (evaluate(tokens, &self.scope, Rules::C, false), before) {
            (Ok((_, length)), _) if length < tokens.len() => return Ok(None),
            (Ok((value, _)), _) => value,
            (Err(why), Some(value)) => {
                let text = format!("this default stays {value}, although {}", why.message);
                self.warnings.push(Fault::at(&tokens[0], text));
                return Ok(Some(value.to_string()));
            }
            (Err(why), None) => return Err(why),
        };
        let value = match (value, ty) {
            (_, Type::Bool) => return Ok(Some(value.is_true().to_string())),
            (Number::Real(real, _), Type::Signed(_) | Type::Unsigned(_)) if real.fract() == 0.0 => {
                real as i128
            }
            (Number::Real(real, _), Type::Float) if (real as f32).is_finite() => {
                return Ok(Some(format!("{:?}", real as f32)));
            }
            (Number::Real(real, _), _) => return Ok(Some(format!("{real:?}"))),
            (Number::Integer(value, own), _) => {
                // `-1` and `~0u` lose only copies of their sign. The parser refuses other losses.
                let fits = Type::Signed(ty.bits()).holds(Type::Signed(own.bits()).wrapped(value))
                    || Type::Unsigned(ty.bits()).holds(value);
                if fits || before.is_some() { ty.wrapped(value) } else { value }
            }
        };
        if let Some(before) = before.filter(|before| *before != value) {
            let text = format!(
                "this default is {value}, as in C. Earlier releases read {before}, and existing \
                 records keep their values. Write the decimal number that you mean"
            );
            self.changed(&tokens[0], text);
        }
        Ok(Some(value.to_string()))
    }

    /// Joins adjacent strings, and resolves the escapes that the schema's parser lacks.
    fn text(&mut self, parts: &[&Token]) -> Option<String> {
        let first = parts.first().filter(|first| parts.len() > 1 || first.text.contains('\\'))?;
        let bytes = parts.iter().map(|it| it.unquoted()).collect::<Option<Vec<_>>>()?.concat();
        let mut text = String::from_utf8(bytes).ok()?;
        let spelled = first.text.replace("\\\\", " ");
        if spelled.split("\\0").skip(1).any(|it| it.starts_with(|next: char| next.is_digit(8))) {
            let why = "this default has an octal escape, as in C. Earlier releases read a zero \
                       byte and digits. Write the escape with \\x";
            self.changed(first, why.to_owned());
        }
        for (plain, escape) in [('\\', '\\'), ('"', '"'), ('\n', 'n'), ('\r', 'r'), ('\0', '0')] {
            text = text.replace(plain, &format!("\\{escape}"));
        }
        Some(format!("\"{text}\""))
    }

    fn changed(&mut self, at: &Token, warning: String) {
        self.has_new_values = true;
        self.warnings.push(Fault::at(at, warning));
    }
}
