//! The implementations that the derives write.

use proc_macro2::TokenStream;
use quote::quote;
use syn::ext::IdentExt;
use syn::{Data, DeriveInput, Error, Fields, Ident, Result, Type};

use crate::attributes::{Default, FieldAttributes, Index, Rule, TypeAttributes};

/// One field of a struct.
struct Field<'i> {
    rust_name: &'i Ident,
    ty: &'i Type,
    name: String,
    was: Vec<String>,
    kind: TokenStream,
    default: TokenStream,
}

pub(crate) fn class(input: &DeriveInput) -> Result<TokenStream> {
    let attributes = TypeAttributes::read(&input.attrs, true)?;
    let TypeAttributes { schema, local, list, .. } = &attributes;
    let fields = fields(input, schema)?;
    let ident = &input.ident;
    let name = name_of(&attributes, ident);
    let names: Vec<&String> = fields.iter().map(|field| &field.name).collect();
    let declared = declared(&fields);
    let values = values(&fields, schema);
    let mut members = dropped(&attributes);
    for index in &attributes.indexes {
        members.push(index_text(index, &fields)?);
    }
    for Rule { start, field, end } in &attributes.rules {
        members.push(format!("{start}<{}>{end};", known_field(field, &fields)?));
    }
    if *list {
        members.push("list;".to_owned());
    }
    let was = &attributes.was;
    let rust_names = fields.iter().map(|field| field.rust_name);
    let values_for = fields.iter().map(|Field { rust_name, ty, name, kind, .. }| {
        quote!(#schema::typed::value_for::<#ty, #kind>(&self.#rust_name, #name, class, dictionary))
    });
    let reads = fields.iter().enumerate().map(|(position, field)| {
        let (Field { ty, name, kind, .. }, position) = (field, position as u32);
        quote!(#schema::typed::read_field::<#ty, #kind>(record, #position, #name)?)
    });
    Ok(quote! {
        impl #schema::typed::Class for #ident {
            const NAME: &'static str = #name;
            const FIELDS: &'static [&'static str] = &[#(#names),*];
            const WAS: &'static [&'static str] = &[#(#was),*];

            fn definition(builder: &mut #schema::typed::DictionaryBuilder) {
                builder.add_class::<Self>(#local, |builder| {
                    ::std::vec![#(#declared,)* #(::std::string::String::from(#members)),*]
                });
            }

            fn to_values(&self) -> ::std::vec::Vec<#schema::Value> {
                ::std::vec![#(#values),*]
            }

            fn to_values_for(
                &self,
                class: &#schema::ClassDef,
                dictionary: &#schema::Dictionary,
            ) -> ::std::vec::Vec<#schema::Value> {
                ::std::vec![#(#values_for),*]
            }

            fn from_record(
                record: &#schema::RecordRef<'_>,
            ) -> ::std::result::Result<Self, #schema::ValueError> {
                ::std::result::Result::Ok(Self { #(#rust_names: #reads),* })
            }
        }
    })
}

pub(crate) fn structure(input: &DeriveInput) -> Result<TokenStream> {
    let attributes = TypeAttributes::read(&input.attrs, false)?;
    let schema = &attributes.schema;
    let fields = fields(input, schema)?;
    let ident = &input.ident;
    let name = name_of(&attributes, ident);
    let declared = declared(&fields);
    let values = values(&fields, schema);
    let rust_names = fields.iter().map(|field| field.rust_name);
    let count = fields.len();
    let reads = fields.iter().map(
        |Field { ty, kind, .. }| quote!(#schema::typed::next_field::<#ty, #kind>(&mut values)?),
    );
    let markers = markers(ident, schema);
    let (head, dropped) = (with_past(&name, &attributes.was), dropped(&attributes));
    let members = fields.iter().map(|Field { ty, name, kind, .. }| {
        let field = quote!(<#ty as #schema::typed::Field<#kind>>);
        quote!(#schema::typed::StructField {
            name: #name,
            from_data: #field::from_data,
            for_data: #field::for_data,
        })
    });
    let members = quote!(&[#(#members),*]);
    Ok(quote! {
        impl #schema::typed::Field for #ident {
            fn shape(builder: &mut #schema::typed::DictionaryBuilder) -> #schema::typed::Shape {
                builder.add_struct::<Self>(#head, |builder| {
                    ::std::vec![#(#declared,)* #(::std::string::String::from(#dropped)),*]
                });
                #schema::typed::Shape::of(#name)
            }

            const HAS_STRUCTS: bool = true;

            fn from_data(
                value: #schema::Value,
                ty: &#schema::Type,
                dictionary: &#schema::Dictionary,
            ) -> #schema::Value {
                #schema::typed::struct_from_data(value, ty, dictionary, #members)
            }

            fn for_data(
                value: #schema::Value,
                ty: &#schema::Type,
                dictionary: &#schema::Dictionary,
            ) -> #schema::Value {
                #schema::typed::struct_for_data(value, ty, dictionary, #members)
            }

            fn to_value(&self) -> #schema::Value {
                #schema::Value::Struct(::std::vec![#(#values),*])
            }

            fn from_value(
                value: #schema::Value,
            ) -> ::std::result::Result<Self, #schema::Value> {
                match value {
                    #schema::Value::Struct(values) if values.len() == #count => {
                        let mut values = values.into_iter();
                        ::std::result::Result::Ok(Self { #(#rust_names: #reads),* })
                    }
                    other => ::std::result::Result::Err(other),
                }
            }
        }
        #markers
    })
}

pub(crate) fn enumeration(input: &DeriveInput) -> Result<TokenStream> {
    let attributes = TypeAttributes::read(&input.attrs, false)?;
    let schema = &attributes.schema;
    let ident = &input.ident;
    let Data::Enum(data) = &input.data else {
        return Err(Error::new(ident.span(), "`Enum` can only be derived for enums"));
    };
    let mut variants = Vec::new();
    let mut names = Vec::new();
    for variant in &data.variants {
        if !matches!(variant.fields, Fields::Unit) {
            return Err(Error::new(
                variant.ident.span(),
                "the variants of an `Enum` cannot hold data",
            ));
        }
        let read = FieldAttributes::read(&variant.attrs, false)?;
        let name = read.name.map_or(variant.ident.unraw().to_string(), |name| name.value());
        names.push(with_past(&name, &read.was));
        variants.push(&variant.ident);
    }
    let name = name_of(&attributes, ident);
    let markers = markers(ident, schema);
    let (head, dropped) = (with_past(&name, &attributes.was), &attributes.dropped);
    Ok(quote! {
        impl #schema::typed::Field for #ident {
            fn shape(builder: &mut #schema::typed::DictionaryBuilder) -> #schema::typed::Shape {
                let members = &[#((#names, Self::#variants as i32)),*];
                builder.add_enum_without::<Self>(#head, members, &[#(#dropped),*]);
                #schema::typed::Shape::of(#name)
            }

            fn to_value(&self) -> #schema::Value {
                #schema::Value::Enum(match self {
                    #(Self::#variants => Self::#variants as i32),*
                })
            }

            fn from_value(
                value: #schema::Value,
            ) -> ::std::result::Result<Self, #schema::Value> {
                match value {
                    #(
                        #schema::Value::Enum(number) if number == Self::#variants as i32 => {
                            ::std::result::Result::Ok(Self::#variants)
                        }
                    )*
                    other => ::std::result::Result::Err(other),
                }
            }
        }
        #markers
    })
}

/// The fields of a struct; only structs with named fields have any, and none is generic.
fn fields<'i>(input: &'i DeriveInput, schema: &TokenStream) -> Result<Vec<Field<'i>>> {
    if !input.generics.params.is_empty() {
        let message = "a `Class` or `Struct` cannot have generic parameters";
        return Err(Error::new(input.ident.span(), message));
    }
    let Data::Struct(data) = &input.data else {
        return Err(Error::new(input.ident.span(), "expected a struct with named fields"));
    };
    let Fields::Named(named) = &data.fields else {
        return Err(Error::new(input.ident.span(), "expected a struct with named fields"));
    };
    let mut fields = Vec::with_capacity(named.named.len());
    for field in &named.named {
        let read = FieldAttributes::read(&field.attrs, true)?;
        let rust_name = field.ident.as_ref().expect("named fields have names");
        let kind = read.kind.unwrap_or_else(|| quote!(Natural));
        let default = match read.default {
            Some(Default::Literal(text)) => {
                quote!(::std::option::Option::Some(::std::string::String::from(#text)))
            }
            Some(Default::Path(path)) => {
                quote!(::std::option::Option::Some(#schema::typed::literal(&#path)))
            }
            None => quote!(::std::option::Option::None),
        };
        fields.push(Field {
            rust_name,
            ty: &field.ty,
            name: read.name.map_or(rust_name.unraw().to_string(), |name| name.value()),
            was: read.was,
            kind: quote!(#schema::typed::kind::#kind),
            default,
        });
    }
    Ok(fields)
}

fn name_of(attributes: &TypeAttributes, ident: &Ident) -> String {
    attributes.name.as_ref().map_or(ident.unraw().to_string(), |name| name.value())
}

/// Expressions that give each field in DDL.
fn declared<'f>(fields: &'f [Field<'_>]) -> Vec<TokenStream> {
    let declare = |field: &'f Field<'_>| {
        let Field { ty, name, was, kind, default, .. } = field;
        quote!(builder.field_that_was::<#ty, #kind>(#name, &[#(#was),*], #default))
    };
    fields.iter().map(declare).collect()
}

/// A name and those before it, as DDL writes them.
fn with_past(name: &str, was: &[String]) -> String {
    let was: String = was.iter().map(|was| format!(" was {was}")).collect();
    format!("{name}{was}")
}

/// The fields that a class or struct drops, in DDL.
fn dropped(attributes: &TypeAttributes) -> Vec<String> {
    attributes.dropped.iter().map(|name| format!("drop field {name};")).collect()
}

/// Expressions that give the value of each field.
fn values(fields: &[Field<'_>], schema: &TokenStream) -> Vec<TokenStream> {
    let value = |field: &Field<'_>| {
        let Field { rust_name, ty, kind, .. } = field;
        quote!(<#ty as #schema::typed::Field<#kind>>::to_value(&self.#rust_name))
    };
    fields.iter().map(value).collect()
}

fn markers(ident: &Ident, schema: &TokenStream) -> TokenStream {
    quote! {
        impl #schema::typed::NotNull for #ident {}
        impl #schema::typed::Item for #ident {}
    }
}

fn known_field(ident: &Ident, fields: &[Field<'_>]) -> Result<String> {
    let name = ident.unraw().to_string();
    if fields.iter().all(|field| field.name != name) {
        return Err(Error::new(ident.span(), format!("the class has no field `{name}`")));
    }
    Ok(name)
}

/// An index in DDL. That its fields exist is checked here, where the error has a place in the
/// program; everything else when the dictionary is built.
fn index_text(index: &Index, fields: &[Field<'_>]) -> Result<String> {
    let mut parts = Vec::with_capacity(index.parts.len());
    let mut default_name = String::from("by");
    for part in &index.parts {
        known_field(&part.path[0], fields)?;
        let names: Vec<String> = part.path.iter().map(|name| name.unraw().to_string()).collect();
        for name in &names {
            default_name.push('_');
            default_name.push_str(name);
        }
        let order = if part.descending { " desc" } else { "" };
        let case = if part.nocase { " nocase" } else { "" };
        parts.push(format!("{}{case}{order}", names.join(".")));
    }
    let unique = if index.unique { "unique " } else { "" };
    let clustered = if index.clustered { "clustered " } else { "" };
    let name = index.name.as_ref().unwrap_or(&default_name);
    Ok(format!("{unique}{clustered}{}<{}> {name};", index.kind, parts.join(", ")))
}
