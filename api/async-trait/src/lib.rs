//! `#[async_trait]`: turns the `async fn`s of a trait or its implementation into methods that return a boxed future.
//!
//! The published crate gives each reference its own lifetime and relates them in a `where` clause. Under such a clause rustc
//! does not cache trait evaluations, so every method proves `Send` and `Sync` again for the whole engine or manager. This
//! expansion has one lifetime and no such clause:
//!
//! ```text
//! async fn get(&self, id: &str) -> T   →   fn get<'call>(&'call self, id: &'call str) -> Pin<Box<dyn Future<Output = T> + Send + 'call>>
//! ```
//!
//! It is substituted by `[patch.crates-io]`, so that tonic's generated traits use it too. The project also builds without the patch.

use proc_macro::TokenStream;
use quote::{ToTokens, format_ident, quote};
use syn::{Block, FnArg, ImplItem, Item, Lifetime, ReceiverKind, ReturnType, Signature, TraitItem, Type};
use syn::{parse_macro_input, parse_quote, visit_mut::VisitMut};

#[proc_macro_attribute]
pub fn async_trait(arguments: TokenStream, item: TokenStream) -> TokenStream {
    parse_macro_input!(arguments as syn::parse::Nothing);
    let mut item = parse_macro_input!(item as Item);
    match &mut item {
        Item::Trait(definition) => {
            for member in &mut definition.items {
                if let TraitItem::Fn(method) = member {
                    box_future(&mut method.sig, method.default.as_mut());
                }
            }
        }
        Item::Impl(implementation) => {
            for member in &mut implementation.items {
                if let ImplItem::Fn(method) = member {
                    box_future(&mut method.sig, Some(&mut method.block));
                }
            }
        }
        _ => return quote!(compile_error!("#[async_trait] needs a trait or an impl block");).into(),
    }
    item.into_token_stream().into()
}

fn box_future(signature: &mut Signature, body: Option<&mut Block>) {
    if signature.asyncness.take().is_none() {
        return;
    }
    signature.generics.params.insert(0, parse_quote!('call));
    let mut bindings = Vec::new();
    for (index, input) in signature.inputs.iter_mut().enumerate() {
        match input {
            FnArg::Receiver(receiver) => {
                if let ReceiverKind::Reference(_, lifetime, _) = &mut receiver.kind {
                    lifetime.get_or_insert_with(|| parse_quote!('call));
                }
            }
            FnArg::Typed(argument) => {
                NameLifetimes.visit_type_mut(&mut argument.ty);
                if body.is_some() {
                    // As in an `async fn`, the future owns every argument, used or not.
                    let name = format_ident!("__argument{index}");
                    let pattern = std::mem::replace(&mut *argument.pat, parse_quote!(#name));
                    bindings.push(quote!(let __owned = #name; let #pattern = __owned;));
                }
            }
        }
    }
    let output: Type = match &signature.output {
        ReturnType::Default => parse_quote!(()),
        ReturnType::Type(_, output) => (**output).clone(),
    };
    signature.output =
        parse_quote!(-> ::std::pin::Pin<Box<dyn ::std::future::Future<Output = #output> + Send + 'call>>);
    if let Some(body) = body {
        let statements = &body.stmts;
        body.stmts = parse_quote!(Box::pin(async move {
            #(#bindings)*
            // An async block cannot declare its type, and takes it from its first `return`.
            if let Some(never) = None::<#output> {
                return never;
            }
            #(#statements)*
        }));
    }
}

/// Names an argument's outermost elided lifetimes. Those behind a reference outlive it implicitly.
struct NameLifetimes;

impl VisitMut for NameLifetimes {
    fn visit_type_reference_mut(&mut self, reference: &mut syn::TypeReference) {
        reference.lifetime.get_or_insert_with(|| parse_quote!('call));
    }

    fn visit_lifetime_mut(&mut self, lifetime: &mut Lifetime) {
        if lifetime.ident == "_" {
            *lifetime = parse_quote!('call);
        }
    }

    /// The lifetimes in `Fn(&T)` belong to each call of that function.
    fn visit_parenthesized_generic_arguments_mut(&mut self, _: &mut syn::ParenthesizedGenericArguments) {}
}
