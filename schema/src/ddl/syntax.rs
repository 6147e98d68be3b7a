//! DDL as written: declarations by name, with their places, nothing checked but the syntax.

use std::ops::Range;

use crate::IndexForm;
use crate::expiry::RuleKind;

/// The place of a declaration that comes from no text.
pub(crate) const NOWHERE: Range<usize> = 0..0;

/// A name and where it stands.
#[derive(Clone, Debug)]
pub(crate) struct Name {
    pub(crate) text: String,
    pub(crate) span: Range<usize>,
    /// The names that the thing had before, the newest first.
    pub(crate) was: Vec<Name>,
    /// It stands in backticks. The rules for names then hold only for its first name.
    pub(crate) is_quoted: bool,
}

impl Name {
    pub(crate) fn new(text: &str) -> Name {
        Name::at(text, NOWHERE)
    }

    pub(crate) fn at(text: &str, span: Range<usize>) -> Name {
        Name { text: text.to_owned(), span, was: Vec::new(), is_quoted: false }
    }

    /// A name with those before it, the newest first.
    pub(crate) fn that_was(text: &str, was: &[String]) -> Name {
        let was: Vec<Name> = was.iter().map(|former| Name::new(former)).collect();
        Name { is_quoted: !was.is_empty(), was, ..Name::new(text) }
    }

    /// The name under which the data has the thing.
    pub(crate) fn first(&self) -> &str {
        &self.was.last().unwrap_or(self).text
    }

    /// True if the thing has or had this name.
    pub(crate) fn covers(&self, text: &str) -> bool {
        self.text == text || self.was.iter().any(|former| former.text == text)
    }
}

/// All declarations of a text, by kind.
#[derive(Clone, Debug, Default)]
pub(crate) struct Declarations {
    pub(crate) databases: Vec<Name>,
    /// The structs in `declare oid`.
    pub(crate) oids: Vec<Name>,
    /// True if there is a `declare auto_oid`.
    pub(crate) has_auto_oid: bool,
    pub(crate) enums: Vec<EnumSyntax>,
    pub(crate) structs: Vec<StructSyntax>,
    pub(crate) classes: Vec<ClassSyntax>,
    /// Classes that are dropped.
    pub(crate) dropped: Vec<Name>,
    /// True if there is a `declare strict_conversion`.
    pub(crate) is_strict: bool,
    /// True if a declaration could not be read, so that a name not found may be its.
    pub(crate) incomplete: bool,
}

impl Declarations {
    /// True if a class, struct or enum has or had this name.
    pub(crate) fn uses(&self, name: &str) -> bool {
        let classes = self.classes.iter().map(|class| &class.name);
        let structs = self.structs.iter().map(|declared| &declared.name);
        let enums = self.enums.iter().map(|declared| &declared.name);
        classes.chain(structs).chain(enums).chain(&self.dropped).any(|own| own.covers(name))
    }
}

#[derive(Clone, Debug)]
pub(crate) struct EnumSyntax {
    pub(crate) name: Name,
    pub(crate) members: Vec<(Name, Option<NumberSyntax>)>,
    /// Members that are dropped.
    pub(crate) dropped: Vec<Name>,
}

#[derive(Clone, Debug)]
pub(crate) struct StructSyntax {
    pub(crate) name: Name,
    pub(crate) fields: Vec<FieldSyntax>,
    /// Fields that are dropped.
    pub(crate) dropped: Vec<Name>,
    /// False if a field could not be read.
    pub(crate) complete: bool,
}

impl StructSyntax {
    pub(crate) fn new(name: &str, fields: Vec<FieldSyntax>) -> StructSyntax {
        StructSyntax { name: Name::new(name), fields, dropped: Vec::new(), complete: true }
    }
}

#[derive(Clone, Debug)]
pub(crate) struct ClassSyntax {
    pub(crate) name: Name,
    pub(crate) local: bool,
    pub(crate) fields: Vec<FieldSyntax>,
    /// Fields that are dropped.
    pub(crate) dropped: Vec<Name>,
    pub(crate) indexes: Vec<IndexSyntax>,
    /// The positions of the indexes that a text calls `patricia` or `trie`.
    pub(crate) tries: Vec<usize>,
    pub(crate) events: Vec<EventSyntax>,
    /// At most one of each kind.
    pub(crate) rules: Vec<RuleSyntax>,
    pub(crate) list: bool,
    /// The place of `oid;`.
    pub(crate) oid: Option<Range<usize>>,
    /// False if a member could not be read.
    pub(crate) complete: bool,
}

impl ClassSyntax {
    /// A class without members.
    pub(crate) fn new(name: Name, local: bool) -> ClassSyntax {
        ClassSyntax {
            name,
            local,
            fields: Vec::new(),
            dropped: Vec::new(),
            indexes: Vec::new(),
            tries: Vec::new(),
            events: Vec::new(),
            rules: Vec::new(),
            list: false,
            oid: None,
            complete: true,
        }
    }

    /// The position of the first index that a rule by this field can use.
    pub(crate) fn tree_of(&self, field: &str) -> Option<usize> {
        self.indexes.iter().position(|index| index.ascends_by(field))
    }

    /// True if a field or index has or had this name.
    pub(crate) fn uses(&self, name: &str) -> bool {
        let fields = self.fields.iter().map(|field| &field.name);
        let indexes = self.indexes.iter().map(|index| &index.name);
        fields.chain(indexes).chain(&self.dropped).any(|own| own.covers(name))
    }
}

#[derive(Clone, Debug)]
pub(crate) struct FieldSyntax {
    pub(crate) name: Name,
    pub(crate) nullable: bool,
    pub(crate) ty: TypeSyntax,
    /// The `[n]` after the name.
    pub(crate) count: Option<NumberSyntax>,
    pub(crate) default: Option<LiteralSyntax>,
}

impl FieldSyntax {
    /// True for a vector or array.
    pub(crate) fn is_list(&self) -> bool {
        self.count.is_some() || self.ty.name.text == "vector"
    }
}

/// `name` or `name<argument>`.
#[derive(Clone, Debug)]
pub(crate) struct TypeSyntax {
    pub(crate) name: Name,
    pub(crate) argument: Option<ArgumentSyntax>,
}

impl TypeSyntax {
    pub(crate) fn named(name: &str) -> TypeSyntax {
        TypeSyntax { name: Name::new(name), argument: None }
    }

    pub(crate) fn of(name: &str, inner: TypeSyntax) -> TypeSyntax {
        TypeSyntax { name: Name::new(name), argument: Some(ArgumentSyntax::Type(Box::new(inner))) }
    }

    /// The type in its `<>`.
    pub(crate) fn inner(&self) -> Option<&TypeSyntax> {
        match &self.argument {
            Some(ArgumentSyntax::Type(inner)) => Some(inner),
            _ => None,
        }
    }

    /// True for `double<numeric>`.
    pub(crate) fn is_numeric(&self) -> bool {
        let is_word = |inner: &TypeSyntax| inner.name.text == "numeric" && inner.argument.is_none();
        self.name.text == "double" && self.inner().is_some_and(is_word)
    }
}

#[derive(Clone, Debug)]
pub(crate) enum ArgumentSyntax {
    Number(NumberSyntax),
    Type(Box<TypeSyntax>),
}

/// A whole number; large enough for any literal, so that range is a matter of types.
#[derive(Clone, Debug)]
pub(crate) struct NumberSyntax {
    pub(crate) value: i128,
    pub(crate) span: Range<usize>,
}

#[derive(Clone, Debug)]
pub(crate) struct LiteralSyntax {
    pub(crate) literal: Literal,
    pub(crate) span: Range<usize>,
}

#[derive(Clone, Debug)]
pub(crate) enum Literal {
    Number(i128),
    /// As written, sign included: how many bits it is rounded to depends on the type.
    Float(String),
    Text(String),
    /// `true`, `false`, `null` or the member of an enum.
    Word(String),
}

#[derive(Clone, Debug)]
pub(crate) struct IndexSyntax {
    pub(crate) name: Name,
    pub(crate) tree: bool,
    pub(crate) form: IndexForm,
    pub(crate) unique: bool,
    /// The place of `clustered`.
    pub(crate) clustered: Option<Range<usize>>,
    pub(crate) parts: Vec<PartSyntax>,
    /// The field after `then`.
    pub(crate) suffix: Option<Name>,
}

impl IndexSyntax {
    /// An index of one field.
    pub(crate) fn of(name: Name, tree: bool, unique: bool, field: Name) -> IndexSyntax {
        let (form, parts) = (IndexForm::Values, vec![PartSyntax::of(vec![field])]);
        IndexSyntax { name, tree, form, unique, clustered: None, parts, suffix: None }
    }

    /// True for a plain tree whose first part is this field, ascending.
    pub(crate) fn ascends_by(&self, field: &str) -> bool {
        let PartSyntax { path, descending, .. } = &self.parts[0];
        self.tree
            && self.form == IndexForm::Values
            && self.parts.iter().all(|part| part.nocase.is_none() && !part.has_list)
            && descending.is_none()
            && matches!(&**path, [only] if only.text == field)
    }
}

/// A rule of expiry.
#[derive(Clone, Debug)]
pub(crate) struct RuleSyntax {
    pub(crate) kind: RuleKind,
    pub(crate) field: Name,
    /// Nanoseconds or records.
    pub(crate) limit: u64,
}

#[derive(Clone, Debug)]
pub(crate) struct PartSyntax {
    pub(crate) path: Vec<Name>,
    /// The place of `desc`.
    pub(crate) descending: Option<Range<usize>>,
    /// The place of `nocase`.
    pub(crate) nocase: Option<Range<usize>>,
    /// True if it leads through a vector or array. In a text, `rules::note_lists` finds that out.
    pub(crate) has_list: bool,
}

impl PartSyntax {
    /// A part without further words.
    pub(crate) fn of(path: Vec<Name>) -> PartSyntax {
        PartSyntax { path, descending: None, nocase: None, has_list: false }
    }

    /// The fields on its path from those of a class, as far as structs lead.
    pub(crate) fn fields<'a>(
        &'a self,
        own: &'a [FieldSyntax],
        structs: &'a [StructSyntax],
    ) -> impl Iterator<Item = &'a FieldSyntax> {
        self.path.iter().scan(None::<&FieldSyntax>, move |last, name| {
            let fields = match last {
                None => own,
                Some(last) => &structs.iter().find(|it| it.name.text == last.ty.name.text)?.fields,
            };
            *last = fields.iter().find(|field| field.name.text == name.text);
            *last
        })
    }

    /// The path as written.
    pub(crate) fn text(&self) -> String {
        self.path.iter().map(|name| name.text.as_str()).collect::<Vec<_>>().join(".")
    }

    /// The place of the whole path.
    pub(crate) fn span(&self) -> Range<usize> {
        let first = self.path.first().expect("a path has at least one name");
        let last = self.path.last().expect("a path has at least one name");
        first.span.start..last.span.end
    }
}

#[derive(Clone, Debug)]
pub(crate) struct EventSyntax {
    pub(crate) name: Name,
    pub(crate) kind: EventKindSyntax,
}

#[derive(Clone, Debug)]
pub(crate) enum EventKindSyntax {
    New,
    Update,
    Delete,
    Field(Name),
}
