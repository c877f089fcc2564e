//! Checks what the headers of functions, views and tables declare, and generates the lists that follow from them.
//! `docs/internals/declarations.md` describes each field.

mod function;
pub mod inheritance;
pub mod table;

use crate::reference::{Catalog, read};
use eyre::{Context, Result};
use std::path::Path;

/// Fails if a function or a view lacks a field, or has a wrong one.
pub fn check(root: &Path, catalog: &Catalog) -> Result<()> {
    let exports = read(&root.join(function::EXPORTS))?;
    for declared in catalog.functions() {
        function::check(declared, &exports).wrap_err_with(|| declared.file.clone())?;
    }
    inheritance::rows(root, catalog)?;
    Ok(())
}
