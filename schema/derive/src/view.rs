//! The implementation that `#[derive(View)]` writes.

use proc_macro2::TokenStream;
use quote::quote;
use syn::ext::IdentExt;
use syn::{Data, DataStruct, DeriveInput, Error, Fields, Result};

use crate::attributes::{FieldAttributes, TypeAttributes};

const DECLARES_NOTHING: &str =
    "a view cannot have `was`, `drop` or `default`. Put them on the class";

pub(crate) fn view(input: &DeriveInput) -> Result<TokenStream> {
    let (ident, generics) = (&input.ident, &input.generics);
    let attributes = TypeAttributes::read(&input.attrs, false)?;
    if !attributes.was.is_empty() || !attributes.dropped.is_empty() {
        return Err(Error::new(ident.span(), DECLARES_NOTHING));
    }
    let of = match (generics.params.len(), generics.lifetimes().count()) {
        (0, _) => quote!(#ident),
        (1, 1) => quote!(#ident<'__record>),
        _ => {
            return Err(Error::new(
                ident.span(),
                "a view cannot have generic parameters other than one lifetime",
            ));
        }
    };
    let Data::Struct(DataStruct { fields: Fields::Named(fields), .. }) = &input.data else {
        return Err(Error::new(ident.span(), "expected a struct with named fields"));
    };
    let schema = &attributes.schema;
    let class = attributes.name.map_or(ident.unraw().to_string(), |name| name.value());
    let (mut places, mut reads) = (Vec::new(), Vec::new());
    for (position, field) in fields.named.iter().enumerate() {
        let read = FieldAttributes::read(&field.attrs, true)?;
        let (rust_name, ty) = (field.ident.as_ref().expect("named fields have names"), &field.ty);
        if !read.was.is_empty() || read.default.is_some() {
            return Err(Error::new(rust_name.span(), DECLARES_NOTHING));
        }
        let name = read.name.map_or(rust_name.unraw().to_string(), |name| name.value());
        let kind = read.kind.unwrap_or_else(|| quote!(Natural));
        let types = quote!(<#ty, #schema::typed::kind::#kind>);
        places.push(quote!(#schema::typed::place_of::#types(dictionary, class, #name)?));
        reads
            .push(quote!(#rust_name: #schema::typed::read_at::#types(&places[#position], record)?));
    }
    let count = places.len();
    let (parameters, arguments, conditions) = generics.split_for_impl();
    Ok(quote! {
        impl #parameters #schema::typed::View for #ident #arguments #conditions {
            const CLASS: &'static str = #class;
            type Of<'__record> = #of;
            type Places = [#schema::typed::FieldPlace; #count];

            fn places(
                dictionary: &#schema::Dictionary,
                class: &#schema::ClassDef,
            ) -> ::std::result::Result<Self::Places, #schema::ValueError> {
                ::std::result::Result::Ok([#(#places),*])
            }

            #[inline]
            fn read<'__record>(
                places: &Self::Places,
                record: &#schema::RecordRef<'__record>,
            ) -> ::std::result::Result<Self::Of<'__record>, #schema::ValueError> {
                ::std::result::Result::Ok(#ident { #(#reads),* })
            }
        }
    })
}
