//! Takes from an application's C headers what a schema can use, and leaves out the rest.
//!
//! Members of enums and typedefs of numbers serve expressions. An enum or struct becomes part of
//! the schema only if that uses it. What does not look like C stays, so that the parser reports a
//! misspelt class.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::rc::Rc;

use super::Fault;
use super::expression::{Rules, evaluate};
use super::numbers::{INT, Type};
use super::scope::Scope;
use super::tokens::{Kind, Token, Tokens};

pub(super) fn is_header(path: &Path) -> bool {
    let is_known =
        |it| ["h", "hh", "hpp", "hxx"].iter().any(|known| known.eq_ignore_ascii_case(it));
    path.extension().and_then(|it| it.to_str()).is_some_and(is_known)
}

/// Tokens for the schema. Those with a name count only if that type is used.
type Part = (Option<Rc<str>>, Result<Vec<Token>, Fault>);

/// The schema's own tokens. The names that the headers declare go to `scope`.
pub(super) fn without_c(
    mut rest: &[Token],
    paths: &[PathBuf],
    scope: &mut Scope,
) -> Result<Vec<Token>, Fault> {
    let (mut parts, mut linkages) = (Vec::<Part>::new(), 0);
    while let [first, after @ ..] = rest {
        let is_in_header = first.origin.file > 0 && is_header(&paths[first.origin.file]);
        match after {
            [language, open, ..] if first.is("extern") && language.is("\"C\"") && open.is("{") => {
                (linkages, rest) = (linkages + 1, &after[2..]);
            }
            _ if first.is("}") && linkages > 0 => (linkages, rest) = (linkages - 1, after),
            _ => {
                let (declaration, after) = rest.split_at(declaration_length(rest, is_in_header)?);
                if is_in_header && is_c(declaration) {
                    parts.extend(declared_type(declaration, scope));
                } else {
                    parts.push((None, Ok(declaration.to_vec())));
                }
                rest = after;
            }
        }
    }
    only_used(parts)
}

fn nesting(token: &Token) -> isize {
    match &*token.text {
        "(" | "{" => 1,
        ")" | "}" => -1,
        _ => 0,
    }
}

/// Up to a `;`, the end of a function or class, or the end of the file.
fn declaration_length(tokens: &[Token], is_in_header: bool) -> Result<usize, Fault> {
    let (mut depth, mut has_declarators) = (0, false);
    for (at, token) in tokens.iter().enumerate() {
        if token.text.starts_with("/*") {
            return Err(Fault::at(token, "unterminated comment. Close it with `*/`"));
        }
        depth += nesting(token);
        has_declarators |= token.is("typedef");
        let Some(next) = tokens.get(at + 1).filter(|_| depth <= 0) else { continue };
        // A macro of a system header, such as `__BEGIN_DECLS`, has no `;` behind it.
        let is_last = next.origin.file != token.origin.file || next.is("typedef");
        if token.is(";") || token.is("}") && !has_declarators || is_last {
            return Ok(at + 1);
        }
    }
    if depth > 0 && is_in_header {
        return Err(Fault::at(&tokens[0], "this declaration lacks a `}` or a `)`"));
    }
    Ok(tokens.len())
}

fn is_c(declaration: &[Token]) -> bool {
    let head = declaration.split(|it| it.is("{")).next().unwrap_or_default();
    let has = |words: &[&str]| head.iter().any(|it| words.contains(&&*it.text));
    let has_body = head.len() < declaration.len();
    let is_class = has_body && head.iter().take_while(|it| !it.is("(")).any(|it| it.is("class"));
    !matches!(&*declaration[0].text, "declare" | "drop" | "direct")
        && !is_class
        && (!has_body
            || has(&["struct", "union", "enum", "="])
            || head.last().is_some_and(|it| it.is(")")))
}

/// Notes the names of a declaration in C, and gives its enum or struct in a schema's words.
fn declared_type(tokens: &[Token], scope: &mut Scope) -> Option<Part> {
    let alias = match tokens {
        [first, ty @ .., name, _] if first.is("typedef") && name.kind == Kind::Word => {
            let is_enum = matches!(ty, [word, _] if word.is("enum"));
            let ty = if is_enum { Some(Type::Unsigned(32)) } else { scope.type_named(ty) };
            scope.typedefs.extend(ty.map(|ty| (Rc::clone(&name.text), ty)));
            Some(name)
        }
        _ => None,
    };
    let open = tokens.iter().position(|it| it.is("{"))?;
    let body = tokens.get(open + 1..tokens.iter().rposition(|it| it.is("}"))?)?;
    let start = tokens[..open].iter().position(|it| it.is("enum") || it.is("struct"))?;
    let head = &tokens[start..open];
    if !head.iter().all(|it| it.kind == Kind::Word) {
        return None;
    }
    let members = head[0].is("enum").then(|| members(body, scope));
    let Some(alias) = alias else {
        return Some((Some(Rc::clone(&head.get(1)?.text)), Ok(tokens[start..].to_vec())));
    };
    // No release has stored the numbers of such an enum, so they are those of C.
    let enumeration = members?.map(|members| {
        let is_signed = members.iter().any(|(_, value)| *value < 0);
        let ty = if is_signed { INT } else { Type::Unsigned(32) };
        scope.typedefs.insert(Rc::clone(&alias.text), ty);
        let members: Vec<_> = members.iter().map(|(name, it)| format!("{name} = {it}")).collect();
        let text = format!("enum {} {{ {} }};", alias.text, members.join(", "));
        Tokens::of(&text, 0).map(|it| Token { origin: alias.origin, ..it }).collect()
    });
    Some((Some(Rc::clone(&alias.text)), enumeration))
}

fn members(body: &[Token], scope: &mut Scope) -> Result<Vec<(Rc<str>, i128)>, Fault> {
    let (mut all, mut value, mut depth) = (Vec::new(), Ok(-1), 0);
    let is_between = |token: &Token| {
        depth += nesting(token);
        depth == 0 && token.is(",")
    };
    for member in body.split(is_between).filter(|it| !it.is_empty()) {
        let (name, given) = (&member[0], member.splitn(2, |it| it.is("=")).nth(1));
        value = match given.filter(|it| !it.is_empty()) {
            Some(given) => evaluate(given, scope, Rules::C, false).and_then(|(value, length)| {
                let value = value.integer().filter(|_| length == given.len());
                value.ok_or_else(|| Fault::at(name, "expected an integer"))
            }),
            None => value.map(|before| before + 1),
        };
        scope.members.insert(Rc::clone(&name.text), value.clone());
        all.push(value.clone().map(|value| (Rc::clone(&name.text), value)));
    }
    all.into_iter().collect()
}

fn only_used(parts: Vec<Part>) -> Result<Vec<Token>, Fault> {
    let named = parts.iter().enumerate().filter_map(|(at, it)| Some((it.0.clone()?, at)));
    let mut unused: HashMap<_, _> = named.collect();
    let mut open: Vec<_> = (0..parts.len()).filter(|at| parts[*at].0.is_none()).collect();
    let mut used = HashSet::new();
    while let Some(at) = open.pop() {
        used.insert(at);
        for three in parts[at].1.as_ref().map_err(Fault::clone)?.windows(3) {
            // A field or a class may have the name of a C type without using it.
            let is_type = match &*three[1].text {
                "<" => three[0].is("vector"),
                "oid" | "OID" => three[0].is("declare"),
                other => matches!(other, "{" | ";" | "(" | "nullable" | "optional"),
            };
            if is_type {
                open.extend(unused.remove(&three[2].text));
            }
        }
    }
    let kept = parts.into_iter().enumerate().filter(|(at, _)| used.contains(at));
    Ok(kept.flat_map(|(_, (_, tokens))| tokens.unwrap_or_default()).collect())
}
