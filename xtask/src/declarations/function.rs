//! Checks that a function has the fields that the tests read, and that the library exports it.

use crate::reference::Function;
use eyre::{Result, ensure};

pub const EXPORTS: &str = "src/sql_functions.rs";

/// `exports` is the text of [`EXPORTS`].
pub fn check(function: &Function, exports: &str) -> Result<()> {
    let name = &function.name;
    let fields = &function.header.fields;
    ensure!(function.file.ends_with(&format!("/{name}.sql")), "name the file {name}.sql, after its function");
    if function.is_granted() || fields.get("Read-only").is_some() {
        let read_only = fields.required("Read-only", "yes (if it works on a standby), or no")?;
        ensure!(read_only == "yes" || read_only == "no", "`Read-only:` must be yes or no, not \"{read_only}\"");
    }
    if function.is_granted() {
        let call = fields.get("Test").or(fields.get("Example")).unwrap_or_default();
        ensure!(
            names_only(call, name),
            "the tests of rights need a call that uses nothing of queen but this function; write it into the header: \
             -- Test: {} queen.{name}(…);",
            if function.is_procedure { "CALL" } else { "SELECT" }
        );
    }
    if let Some(symbol) = &function.symbol {
        let access = if fields.get("Read-only") == Some("yes") { "Reads" } else { "Writes" };
        ensure!(
            exports.contains(&format!(" {symbol} => ")),
            "add this line to {EXPORTS}: {symbol} => {access} api::MODULE::{name};"
        );
    }
    Ok(())
}

/// Another object would need other rights. And if it gave no row, the function would not be called at all.
fn names_only(call: &str, name: &str) -> bool {
    call.contains("queen.") && call.split("queen.").skip(1).all(|rest| rest.starts_with(&format!("{name}(")))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SCRIPT: &str = "-- Does it.\n--\n-- Example: SELECT queen.f();\n-- Read-only: yes
        CREATE FUNCTION queen.f() RETURNS int LANGUAGE c AS 'MODULE_PATHNAME', 'queen_f';
        REVOKE ALL ON FUNCTION queen.f() FROM PUBLIC;
        GRANT EXECUTE ON FUNCTION queen.f() TO one;";

    fn check_script(script: &str) -> Result<()> {
        check(&Function::parse("sql/f.sql", script)?, " queen_f => Reads api::f;")
    }

    #[test]
    fn an_incomplete_function_is_refused_with_the_line_to_add() -> Result<()> {
        for (right, wrong, problem) in [
            ("-- Read-only: yes", "", "add this line to the header: -- Read-only: yes"),
            ("yes", "true", "must be yes or no"),
            ("f();", "f() FROM queen.flows;", "-- Test: SELECT queen.f(…);"),
            ("queen_f", "queen_g", "src/sql_functions.rs: queen_g => Reads api::MODULE::f;"),
            ("queen.f", "queen.g", "name the file g.sql"),
        ] {
            let checked = check_script(&SCRIPT.replace(right, wrong));
            assert!(checked.is_err_and(|error| error.to_string().contains(problem)), "{problem}");
        }
        check_script(SCRIPT)?;
        check_script(&SCRIPT.replace("f();", "f() FROM queen.flows;\n-- Test: SELECT queen.f();"))
    }
}
