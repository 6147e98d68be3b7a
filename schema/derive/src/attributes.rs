//! The attribute `#[class(..)]` of types, fields and enum members.

use proc_macro2::TokenStream;
use quote::quote;
use syn::ext::IdentExt;
use syn::meta::ParseNestedMeta;
use syn::parse::{Parse, ParseStream};
use syn::punctuated::Punctuated;
use syn::spanned::Spanned;
use syn::{
    Attribute, Error, Expr, ExprLit, ExprPath, Ident, Lit, LitInt, LitStr, Path, Result, Token,
    UnOp,
};

/// The attributes of a class, struct or enum.
pub(crate) struct TypeAttributes {
    pub(crate) name: Option<LitStr>,
    /// Former names, the newest first.
    pub(crate) was: Vec<String>,
    /// Fields or members that are dropped.
    pub(crate) dropped: Vec<String>,
    pub(crate) local: bool,
    pub(crate) list: bool,
    pub(crate) indexes: Vec<Index>,
    pub(crate) rules: Vec<Rule>,
    /// The path of the schema crate.
    pub(crate) schema: TokenStream,
}

const KINDS: [&str; 4] = ["tree", "hash", "prefix", "spatial"];
const ANY_KIND: &str = "`tree(..)`, `hash(..)`, `prefix(..)` or `spatial(..)`";

/// `index(..)`.
pub(crate) struct Index {
    pub(crate) name: Option<String>,
    pub(crate) unique: bool,
    pub(crate) clustered: bool,
    /// One of [`KINDS`].
    pub(crate) kind: &'static str,
    pub(crate) parts: Vec<Part>,
}

/// `expires(..)` or `keep(..)`: its field, and the DDL around that.
pub(crate) struct Rule {
    pub(crate) start: String,
    pub(crate) field: Ident,
    pub(crate) end: String,
}

/// One part of an index key.
pub(crate) struct Part {
    pub(crate) path: Vec<Ident>,
    pub(crate) descending: bool,
    pub(crate) nocase: bool,
}

/// The default of a field.
pub(crate) enum Default {
    /// A literal, in DDL.
    Literal(String),
    /// A constant or enum member of the program.
    Path(Box<ExprPath>),
}

/// The attributes of a field.
pub(crate) struct FieldAttributes {
    pub(crate) name: Option<LitStr>,
    /// Former names, the newest first.
    pub(crate) was: Vec<String>,
    /// The kind, as a type of `typed::kind`.
    pub(crate) kind: Option<TokenStream>,
    pub(crate) default: Option<Default>,
}

impl TypeAttributes {
    /// Reads the attributes of a type; only a class has `local`, `list`, `index` and rules.
    pub(crate) fn read(attributes: &[Attribute], is_class: bool) -> Result<TypeAttributes> {
        let mut read = TypeAttributes {
            name: None,
            was: Vec::new(),
            dropped: Vec::new(),
            local: false,
            list: false,
            indexes: Vec::new(),
            rules: Vec::new(),
            schema: quote!(::quorate::schema),
        };
        for attribute in attributes.iter().filter(|a| a.path().is_ident("class")) {
            attribute.parse_nested_meta(|meta| {
                if meta.path.is_ident("name") {
                    read.name = Some(meta.value()?.parse()?);
                } else if meta.path.is_ident("was") {
                    read.was.push(meta.value()?.parse::<LitStr>()?.value());
                } else if meta.path.is_ident("drop") {
                    let content;
                    syn::parenthesized!(content in meta.input);
                    let names = content.parse_terminated(Ident::parse_any, Token![,])?;
                    read.dropped.extend(names.iter().map(|name| name.unraw().to_string()));
                } else if meta.path.is_ident("crate") {
                    let path: Path = meta.value()?.parse::<LitStr>()?.parse()?;
                    read.schema = quote!(#path);
                } else if is_class && meta.path.is_ident("local") {
                    read.local = true;
                } else if is_class && meta.path.is_ident("list") {
                    read.list = true;
                } else if is_class && meta.path.is_ident("index") {
                    let index = index(&meta)?;
                    if index.clustered && read.indexes.iter().any(|other| other.clustered) {
                        return Err(meta.error("a class can have only one `clustered` index"));
                    }
                    read.indexes.push(index);
                } else if is_class && meta.path.is_ident("expires") {
                    read.rules.push(rule(&meta, expires, "expires(field, after = \"30 s\")")?);
                } else if is_class && meta.path.is_ident("keep") {
                    read.rules.push(rule(&meta, keep, "keep(1000, by = field)")?);
                } else if is_class {
                    let known = "expected `name`, `was`, `drop`, `local`, `list`, `index`, \
                                 `expires`, `keep` or `crate`";
                    return Err(meta.error(known));
                } else {
                    return Err(meta.error("expected `name`, `was`, `drop` or `crate`"));
                }
                Ok(())
            })?;
        }
        Ok(read)
    }
}

impl FieldAttributes {
    /// Reads the attributes of a field or enum member; a member has `name` and `was` only.
    pub(crate) fn read(attributes: &[Attribute], is_field: bool) -> Result<FieldAttributes> {
        let mut read = FieldAttributes { name: None, was: vec![], kind: None, default: None };
        for attribute in attributes.iter().filter(|a| a.path().is_ident("class")) {
            attribute.parse_nested_meta(|meta| {
                if meta.path.is_ident("name") {
                    read.name = Some(meta.value()?.parse()?);
                } else if meta.path.is_ident("was") {
                    read.was.push(meta.value()?.parse::<LitStr>()?.value());
                } else if is_field && meta.path.is_ident("default") {
                    read.default = Some(default(meta.value()?.parse()?)?);
                } else if let Some(kind) = kind(&meta).filter(|_| is_field) {
                    if read.kind.replace(kind?).is_some() {
                        return Err(meta.error(
                            "a field can have only one of `autoid`, `char`, `binary`, `blob`, \
                             `date`, `time` and `datetime`",
                        ));
                    }
                } else if is_field {
                    let known = "expected `name`, `was`, `default`, `autoid`, `char`, `binary`, \
                                 `blob`, `date`, `time` or `datetime`";
                    return Err(meta.error(known));
                } else {
                    return Err(meta.error("expected `name` or `was`"));
                }
                Ok(())
            })?;
        }
        Ok(read)
    }
}

/// The kind of field an attribute names; none if it names something else.
fn kind(meta: &ParseNestedMeta<'_>) -> Option<Result<TokenStream>> {
    let limit = || -> Result<LitInt> { meta.value()?.parse() };
    let name = meta.path.get_ident()?.to_string();
    Some(match name.as_str() {
        "autoid" => Ok(quote!(Autoid)),
        "blob" => Ok(quote!(Blob)),
        "date" => Ok(quote!(Date)),
        "time" => Ok(quote!(Time)),
        "datetime" => Ok(quote!(DateTime)),
        "char" => limit().map(|limit| quote!(Char<#limit>)),
        "binary" => limit().map(|limit| quote!(Binary<#limit>)),
        _ => return None,
    })
}

fn index(meta: &ParseNestedMeta<'_>) -> Result<Index> {
    let mut name: Option<LitStr> = None;
    let (mut unique, mut clustered) = (false, false);
    let mut key: Option<(&'static str, Vec<Part>)> = None;
    meta.parse_nested_meta(|meta| {
        if meta.path.is_ident("name") {
            name = Some(meta.value()?.parse()?);
        } else if meta.path.is_ident("unique") {
            unique = true;
        } else if meta.path.is_ident("clustered") {
            clustered = true;
        } else if let Some(kind) = KINDS.into_iter().find(|kind| meta.path.is_ident(kind)) {
            let content;
            syn::parenthesized!(content in meta.input);
            let parts = Punctuated::<Part, Token![,]>::parse_terminated(&content)?;
            if parts.is_empty() {
                return Err(meta.error("an index needs at least one field"));
            }
            if key.replace((kind, parts.into_iter().collect())).is_some() {
                return Err(meta.error(format!("an index can have only one {ANY_KIND}")));
            }
        } else {
            let known = format!("expected `name`, `unique`, `clustered`, {ANY_KIND}");
            return Err(meta.error(known));
        }
        Ok(())
    })?;
    let Some((kind, parts)) = key else {
        return Err(meta.error(format!("an index needs {ANY_KIND}")));
    };
    if clustered && kind == "hash" {
        return Err(meta.error("only a `tree(..)` can be `clustered`: a hash index has no order"));
    }
    Ok(Index { name: name.map(|name| name.value()), unique, clustered, kind, parts })
}

mod word {
    syn::custom_keyword!(after);
    syn::custom_keyword!(by);
}

fn rule(
    meta: &ParseNestedMeta<'_>,
    read: fn(ParseStream<'_>) -> Result<Rule>,
    example: &str,
) -> Result<Rule> {
    let content;
    syn::parenthesized!(content in meta.input);
    read(&content).map_err(|error| Error::new(error.span(), format!("{error}, as in `{example}`")))
}

fn expires(input: ParseStream<'_>) -> Result<Rule> {
    let (field, mut end) = (input.call(Ident::parse_any)?, String::new());
    if !input.is_empty() {
        input.parse::<Token![,]>()?;
        input.parse::<word::after>()?;
        input.parse::<Token![=]>()?;
        let time: LitStr = input.parse()?;
        // The unit is checked when the dictionary is built.
        let text = time.value();
        let count = text.trim_end_matches(|char: char| char.is_ascii_alphabetic());
        if count == text || count.trim().parse::<u64>().is_err() {
            return Err(Error::new(time.span(), "expected a whole number and a unit"));
        }
        end = format!(" after {text}");
    }
    Ok(Rule { start: "expires".to_owned(), field, end })
}

fn keep(input: ParseStream<'_>) -> Result<Rule> {
    let count: u64 = input.parse::<LitInt>()?.base10_parse()?;
    input.parse::<Token![,]>()?;
    input.parse::<word::by>()?;
    input.parse::<Token![=]>()?;
    let field = input.call(Ident::parse_any)?;
    Ok(Rule { start: format!("keep {count} by"), field, end: String::new() })
}

impl Parse for Part {
    fn parse(input: ParseStream<'_>) -> Result<Self> {
        let mut path = vec![input.call(Ident::parse_any)?];
        while input.peek(Token![.]) {
            input.parse::<Token![.]>()?;
            path.push(input.call(Ident::parse_any)?);
        }
        let (mut descending, mut nocase) = (None, false);
        while !input.is_empty() && !input.peek(Token![,]) {
            let word: Ident = input.parse()?;
            if word == "nocase" && !nocase {
                nocase = true;
            } else if (word == "asc" || word == "desc") && descending.is_none() {
                descending = Some(word == "desc");
            } else {
                return Err(Error::new(
                    word.span(),
                    "expected `nocase`, `asc`, `desc`, `,` or `)`",
                ));
            }
        }
        Ok(Part { path, descending: descending == Some(true), nocase })
    }
}

fn default(expression: Expr) -> Result<Default> {
    match expression {
        Expr::Path(path) => Ok(Default::Path(Box::new(path))),
        literal => self::literal(&literal).map(Default::Literal),
    }
}

/// A Rust literal in DDL.
fn literal(expression: &Expr) -> Result<String> {
    let wrong = || Error::new(expression.span(), "expected a literal or a path");
    match expression {
        Expr::Lit(ExprLit { lit, .. }) => match lit {
            Lit::Int(number) => Ok(number.base10_digits().to_owned()),
            Lit::Float(number) => Ok(number.base10_digits().to_owned()),
            Lit::Bool(value) => Ok(value.value.to_string()),
            Lit::Str(text) => Ok(quoted(&text.value())),
            Lit::ByteStr(bytes) => {
                String::from_utf8(bytes.value()).map(|text| quoted(&text)).map_err(|_| wrong())
            }
            _ => Err(wrong()),
        },
        Expr::Unary(unary) if matches!(unary.op, UnOp::Neg(_)) => {
            Ok(format!("-{}", literal(&unary.expr)?))
        }
        _ => Err(wrong()),
    }
}

/// Text as DDL quotes it.
fn quoted(text: &str) -> String {
    let mut out = String::from("\"");
    for char in text.chars() {
        match char {
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            '\0' => out.push_str("\\0"),
            '"' | '\\' => out.extend(['\\', char]),
            char => out.push(char),
        }
    }
    out.push('"');
    out
}
