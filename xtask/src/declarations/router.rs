//! The field `Router:` of a function, which becomes its row of the view `queen_shards.rule`.

use crate::reference::{Catalog, Function};
use eyre::{Context, Result, bail, ensure};

/// Returns the rows of `VALUES` for all granted functions.
pub fn rules(catalog: &Catalog) -> Result<String> {
    let mut rows = Vec::new();
    for function in catalog.functions() {
        rows.extend(rule(function).wrap_err_with(|| function.file.clone())?);
    }
    rows.sort();
    Ok(rows.join(",\n    "))
}

fn rule(function: &Function) -> Result<Option<String>> {
    let fields = &function.header.fields;
    if !function.is_granted() {
        ensure!(fields.get("Router").is_none(), "remove `Router:`, because a router forwards only granted functions");
        return Ok(None);
    }
    let text = fields.required("Router", "refused; REASON (or another rule of shards/50-rules.sql)")?;
    let parts: Vec<&str> = text.split(';').map(str::trim).collect();
    ensure!(!parts.contains(&""), "`Router: {text}` has an empty part");
    let (shards, detail) = match (function.is_procedure, parts.as_slice()) {
        (_, ["refused", _]) | (true, ["own" | "each"]) | (false, ["local"]) => (None, None),
        (false, ["one" | "any" | "all" | "complete" | "repeatable", shards]) => (Some(*shards), None),
        (false, ["all" | "complete" | "repeatable" | "items", shards, detail]) => (Some(*shards), Some(*detail)),
        (true, _) => bail!("`Router: {text}` has none of the forms that shards/50-rules.sql lists for procedures"),
        (false, _) => bail!("`Router: {text}` has none of the forms that shards/50-rules.sql lists for functions"),
    };
    for name in placeholders(shards.unwrap_or_default()) {
        ensure!(function.argument_names().contains(&name), "`Router:` uses {{{name}}}, which is not an argument");
    }
    Ok(Some(format!("('{}', '{}', {}, {})", function.name, parts[0], literal(shards), literal(detail))))
}

/// Returns the names in braces. Constants such as `'{}'` and `'{0}'` are none.
fn placeholders(expression: &str) -> impl Iterator<Item = &str> {
    let in_braces = expression.split('{').skip(1).filter_map(|rest| rest.split('}').next());
    in_braces.filter(|name| name.starts_with(char::is_alphabetic))
}

fn literal(text: Option<&str>) -> String {
    text.map_or("NULL".to_owned(), |text| format!("'{}'", text.replace('\'', "''")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rule_of(field: &str) -> Result<String> {
        let script = format!(
            "-- Does it.\n--\n-- Arguments:\n--   queue  A queue.\n-- Example: SELECT 1;\n-- {field}
             CREATE FUNCTION queen.f(queue text) RETURNS int LANGUAGE sql AS '';
             REVOKE ALL ON FUNCTION queen.f(text) FROM PUBLIC;
             GRANT EXECUTE ON FUNCTION queen.f(text) TO one;"
        );
        Ok(rule(&Function::parse("sql/f.sql", &script)?)?.unwrap_or_default())
    }

    #[test]
    fn a_rule_of_the_router_becomes_a_row() -> Result<()> {
        assert_eq!(rule_of("Router: all; of({queue},\n--   '{}'); id")?, "('f', 'all', 'of({queue}, ''{}'')', 'id')");
        assert_eq!(rule_of("Router: refused; it is new")?, "('f', 'refused', NULL, NULL)");
        Ok(())
    }

    #[test]
    fn a_missing_or_wrong_rule_of_the_router_is_an_error() {
        for (field, problem) in [
            ("Locks: None.", "add this line to the header: -- Router: refused; REASON"),
            ("Router: refused", "none of the forms"),
            ("Router: refused;", "empty part"),
            ("Router: each", "for functions"),
            ("Router: once; of({queue})", "none of the forms"),
            ("Router: one; of({name})", "{name}, which is not an argument"),
        ] {
            assert!(rule_of(field).is_err_and(|error| error.to_string().contains(problem)), "{field}");
        }
    }
}
