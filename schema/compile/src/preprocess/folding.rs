//! Replaces each constant expression by its value, wherever it stands.

use super::Fault;
use super::expression::{PREFIXES, evaluate, undefined};
use super::tokens::{Kind, Token};

/// The operators that cannot follow a name in a schema.
const AFTER_NUMBERS: [&str; 9] = ["+", "-", "*", "/", "%", "<<", "&", "|", "^"];

/// The tokens without expressions, and whether there were any.
pub(super) fn folded(mut rest: &[Token]) -> Result<(Vec<Token>, bool), Fault> {
    let (mut out, mut has_expressions, mut angles) = (Vec::<Token>::new(), false, 0_usize);
    while !rest.is_empty() {
        let prefixes = rest.iter().take_while(|token| PREFIXES.contains(&&*token.text)).count();
        let operator = rest.first().filter(|first| AFTER_NUMBERS.contains(&&*first.text));
        let is_integer = rest.get(prefixes).is_some_and(|next| next.kind == Kind::Integer);
        if let Some(name) = out.last().filter(|last| last.kind == Kind::Word)
            && operator.is_some()
            && is_integer
        {
            return Err(undefined(name));
        }
        if is_integer {
            let is_plain = |token: &Token| !token.text.ends_with(['u', 'U', 'l', 'L']);
            let (spelled, after) = rest.split_at(prefixes + 1);
            if is_literal(spelled, after, angles > 0) && spelled.iter().all(is_plain) {
                out.extend_from_slice(spelled);
                rest = after;
                continue;
            }
            let (value, length) = evaluate(rest, angles > 0)?;
            out.push(rest[0].with_number(value));
            has_expressions = true;
            rest = &rest[length..];
            continue;
        }
        let (others, after) = rest.split_at(prefixes.max(1));
        for token in others {
            match &*token.text {
                "<" => angles += 1,
                ">" | ">>" => angles = angles.saturating_sub(token.text.len()),
                ";" | "{" | "}" => angles = 0,
                // As in the schema's parser, a definition may put anything in parentheses.
                "(" | ")" if token.is_of_definition => continue,
                _ => {}
            }
            out.push(token.clone());
        }
        rest = after;
    }
    Ok((out, has_expressions))
}

/// True for a number that the schema's parser reads itself: at most a minus, and no operator after.
fn is_literal(spelled: &[Token], after: &[Token], is_in_angles: bool) -> bool {
    let is_operator = |next: &Token| {
        let is_sign = next.text.starts_with(['+', '-', '*', '/', '%', '&', '|', '^', '<', '?']);
        is_sign || next.is("==") || next.is("!=") || next.text.starts_with('>') && !is_in_angles
    };
    (spelled.len() == 1 || spelled.len() == 2 && spelled[0].is("-"))
        && !after.first().is_some_and(is_operator)
}
