//! Finds the paths that a Rust file uses in `use` lines and code. Skips comments, strings and `#[cfg(test)]` items.

use proc_macro2::TokenTree;
use syn::ext::IdentExt;
use syn::parse::{ParseStream, Parser};
use syn::{Attribute, Ident, Item, ItemUse, Token, UseTree};

/// A path such as `crate::pg::clock::now`, and the line where it is used.
#[derive(Debug, PartialEq)]
pub struct UsedPath {
    pub line: usize,
    pub segments: Vec<String>,
    /// Its name in the rest of the file, if this is a `use` line.
    pub imported_as: Option<String>,
}

/// Returns the paths of a file in order. Leaves out single names, except in `use` lines.
pub fn used_paths(source: &str) -> syn::Result<Vec<UsedPath>> {
    read.parse_str(source)
}

/// Reads tokens instead of a syntax tree, so that it also finds the paths in the arguments of macros.
fn read(input: ParseStream<'_>) -> syn::Result<Vec<UsedPath>> {
    let mut paths = Vec::new();
    while !input.is_empty() {
        let is_for_tests = |attribute: &Attribute| {
            attribute.path().is_ident("cfg") && attribute.parse_args::<Ident>().is_ok_and(|word| word == "test")
        };
        if input.fork().call(Attribute::parse_outer).is_ok_and(|all| all.iter().any(is_for_tests))
            && input.fork().parse::<Item>().is_ok()
        {
            input.parse::<Item>()?;
        } else if input.peek(Token![use]) && input.fork().parse::<ItemUse>().is_ok() {
            add_imports(&input.parse::<ItemUse>()?.tree, Vec::new(), &mut paths);
        } else {
            match input.parse()? {
                TokenTree::Group(group) => paths.extend(read.parse2(group.stream())?),
                TokenTree::Ident(first) => {
                    let mut segments = vec![first.to_string()];
                    while input.peek(Token![::]) && input.peek3(Ident::peek_any) {
                        input.parse::<Token![::]>()?;
                        segments.push(Ident::parse_any(input)?.to_string());
                    }
                    if segments.len() > 1 {
                        paths.push(UsedPath { line: first.span().start().line, segments, imported_as: None });
                    }
                }
                TokenTree::Punct(_) | TokenTree::Literal(_) => {}
            }
        }
    }
    Ok(paths)
}

fn add_imports(tree: &UseTree, mut segments: Vec<String>, paths: &mut Vec<UsedPath>) {
    let (last, span, alias) = match tree {
        UseTree::Path(path) => {
            segments.push(path.ident.to_string());
            return add_imports(&path.tree, segments, paths);
        }
        UseTree::Group(group) => return group.items.iter().for_each(|item| add_imports(item, segments.clone(), paths)),
        UseTree::Name(name) => (name.ident.to_string(), name.ident.span(), None),
        UseTree::Rename(name) => (name.ident.to_string(), name.ident.span(), Some(name.rename.to_string())),
        UseTree::Glob(glob) => ("*".to_owned(), glob.star_token.span, None),
    };
    // `module::{self}` means the module itself.
    segments.extend(Some(last).filter(|last| last != "self"));
    paths.push(UsedPath { line: span.start().line, imported_as: alias.or_else(|| segments.last().cloned()), segments });
}
