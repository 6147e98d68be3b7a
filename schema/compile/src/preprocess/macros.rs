//! Replaces defined names by their meanings, with arguments, `#` and `##`.

use std::rc::Rc;

use super::Fault;
use super::directives::{DEPTH_MAX, Reader, spelled};
use super::tokens::{Kind, Token, Tokens};

/// As many as C promises.
const PARAMETERS_MAX: usize = 127;

pub(super) struct Macro {
    pub(super) parameters: Option<Vec<Rc<str>>>,
    is_variadic: bool,
    pub(super) body: Vec<Token>,
}

/// A token that is still to be read, and the macros that it came from.
type Pending = (Token, Rc<[Rc<str>]>);

impl Macro {
    /// Of the tokens behind its name.
    pub(super) fn of(tokens: &[Token]) -> Macro {
        if !tokens.first().is_some_and(|it| it.is("(") && !it.follows_blank) {
            return Macro { parameters: None, is_variadic: false, body: tokens.to_vec() };
        }
        let mut halves = tokens[1..].splitn(2, |it| it.is(")"));
        let (list, body) = (halves.next().unwrap_or_default(), halves.next().unwrap_or_default());
        let names = list.split(|it| it.is(",")).filter_map(<[Token]>::first).take(PARAMETERS_MAX);
        let name = |it: &Token| if it.is(".") { "__VA_ARGS__".into() } else { Rc::clone(&it.text) };
        let is_variadic = list.last().is_some_and(|it| it.is("."));
        Macro { parameters: Some(names.map(name).collect()), is_variadic, body: body.to_vec() }
    }
}

impl Reader<'_> {
    pub(super) fn expanded(&mut self, tokens: &[Token]) -> Result<Vec<Token>, Fault> {
        let none: Rc<[_]> = Rc::new([]);
        self.expand(tokens.iter().map(|it| (it.clone(), Rc::clone(&none))).collect(), 0)
    }

    fn expand(&mut self, mut pending: Vec<Pending>, depth: usize) -> Result<Vec<Token>, Fault> {
        let mut out = Vec::new();
        pending.reverse();
        while let Some((mut token, within)) = pending.pop() {
            token.is_final |= within.contains(&token.text);
            let is_call = pending.last().is_some_and(|(next, _)| next.is("("));
            let found = self.definitions.get(&token.text).filter(|_| !token.is_final);
            let Some(found) = found.filter(|it| it.parameters.is_none() || is_call).cloned() else {
                out.push(token);
                continue;
            };
            if within.len().max(depth) >= DEPTH_MAX {
                return Err(Fault::at(&token, format!("macros nest deeper than {DEPTH_MAX}")));
            }
            let arguments = arguments(&token, &found, &mut pending)?;
            let meaning = self.substituted(&token, &found, &arguments, depth)?;
            let within: Rc<[_]> = within.iter().cloned().chain([token.text]).collect();
            pending.extend(meaning.into_iter().rev().map(|it| (it, Rc::clone(&within))));
        }
        Ok(out)
    }

    fn substituted(
        &mut self,
        name: &Token,
        found: &Macro,
        arguments: &[Vec<Pending>],
        depth: usize,
    ) -> Result<Vec<Token>, Fault> {
        let (mut out, mut has_left) = (Vec::<Token>::new(), false);
        let is_at = |at: usize, sign| found.body.get(at).is_some_and(|it| it.is(sign));
        for (at, part) in found.body.iter().enumerate() {
            if part.is("##") || part.is("#") && found.parameters.is_some() {
                self.spend(name, 0)?;
                continue;
            }
            let (is_pasted, is_quoted) = ["##", "#"].map(|it| is_at(at.wrapping_sub(1), it)).into();
            let position = found.parameters.iter().flatten().position(|it| *it == part.text);
            let mut tokens = vec![part.clone()];
            if let Some(argument) = position.map(|position| &arguments[position]) {
                self.spend(name, 0)?;
                argument.iter().try_for_each(|(it, _)| self.spend(name, it.text.len()))?;
                tokens = argument.iter().map(|(token, _)| token.clone()).collect();
                if is_quoted {
                    let text = spelled(&tokens).replace('\\', "\\\\").replace('"', "\\\"");
                    let text = format!("\"{text}\"").into();
                    tokens = vec![Token { kind: Kind::Other, text, ..part.clone() }];
                } else if !is_pasted && !is_at(at + 1, "##") {
                    tokens = self.expand(argument.clone(), depth + 1)?;
                }
            }
            has_left &= is_pasted;
            if let Some(left) = out.pop_if(|_| has_left && !tokens.is_empty()) {
                let text = format!("{}{}", left.text, tokens[0].text);
                tokens.splice(..1, Tokens::of(&text, 0));
            }
            has_left |= !tokens.is_empty();
            for token in tokens {
                self.spend(name, token.text.len())?;
                out.push(Token { origin: name.origin, is_of_definition: true, ..token });
            }
        }
        Ok(out)
    }
}

/// Takes one argument for each parameter, and the parentheses.
fn arguments(
    name: &Token,
    found: &Macro,
    pending: &mut Vec<Pending>,
) -> Result<Vec<Vec<Pending>>, Fault> {
    let Some(parameters) = &found.parameters else { return Ok(Vec::new()) };
    let wrong = || {
        let form = format!("{}({})", name.text, parameters.join(", "));
        Fault::at(name, format!("the arguments do not match the macro `{form}`"))
    };
    let (mut all, mut current, mut depth) = (Vec::new(), Vec::new(), 1);
    pending.pop();
    while depth > 0 {
        let next = pending.pop().ok_or_else(wrong)?;
        depth += i32::from(next.0.is("(")) - i32::from(next.0.is(")"));
        let takes_rest = found.is_variadic && all.len() + 1 == parameters.len();
        if depth == 0 || depth == 1 && next.0.is(",") && !takes_rest {
            all.push(std::mem::take(&mut current));
        } else {
            current.push(next);
        }
    }
    if found.is_variadic && all.len() < parameters.len() {
        all.push(Vec::new());
    }
    if all.len() == parameters.len().max(1) { Ok(all) } else { Err(wrong()) }
}
