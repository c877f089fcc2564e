//! What one file in `sql/functions/` says about its function: header, signature and grants.

use super::header::Header;
use crate::update::statement::{Statement, split};
use eyre::{OptionExt, Result, ensure};

const ROUTINE: &[&str] = &["CREATE FUNCTION", "CREATE PROCEDURE"];

pub struct Function {
    /// The path from the workspace's folder.
    pub file: String,
    /// Without the schema.
    pub name: String,
    pub header: Header,
    pub is_procedure: bool,
    /// Each as in the source, such as `batch int DEFAULT 1`.
    pub inputs: Vec<String>,
    /// What follows `RETURNS`, or the `OUT` parameters. Empty for a procedure.
    pub result: String,
    /// The roles that it is granted to.
    pub roles: Vec<String>,
    /// Its name in other statements, such as `FUNCTION queen.release(uuid)`.
    pub identity: String,
    /// Its name in the library, if it is written in Rust.
    pub symbol: Option<String>,
}

impl Function {
    pub fn parse(file: &str, script: &str) -> Result<Function> {
        let statements = split(script);
        let (create, name) =
            statements.iter().find_map(|s| Some((s, s.name_after(ROUTINE)?))).ok_or_eyre("it creates no function")?;
        let identity = statements
            .iter()
            .find_map(|s| s.words.strip_prefix("REVOKE ALL ON ")?.strip_suffix(" FROM PUBLIC"))
            .ok_or_eyre("it does not revoke the function from PUBLIC")?;
        ensure!(
            !statements.iter().any(|s| s.starts_with("COMMENT ON ")),
            "remove the COMMENT, because it is generated from the header"
        );
        let (outputs, inputs): (Vec<&str>, Vec<&str>) = create.list().into_iter().partition(|p| p.starts_with("OUT "));
        let symbol = create.words.split_once("'MODULE_PATHNAME', '").and_then(|(_, rest)| rest.split('\'').next());
        let function = Function {
            file: file.to_owned(),
            name: name.trim_start_matches("queen.").to_owned(),
            header: Header::parse(script)?,
            is_procedure: create.starts_with("CREATE PROCEDURE"),
            inputs: inputs.into_iter().map(str::to_owned).collect(),
            result: result(create, &outputs),
            roles: statements.iter().flat_map(grantees).collect(),
            identity: identity.to_owned(),
            symbol: symbol.map(str::to_owned),
        };
        function.check_arguments()?;
        Ok(function)
    }

    /// Returns the `COMMENT` statement.
    pub fn comment(&self) -> String {
        format!("COMMENT ON {} IS\n'{}';\n", self.identity, self.header.comment().replace('\'', "''"))
    }

    pub fn is_granted(&self) -> bool {
        !self.roles.is_empty()
    }

    fn argument_names(&self) -> Vec<&str> {
        let names = self.inputs.iter().filter_map(|input| input.trim_start_matches("INOUT ").split(' ').next());
        names.map(|name| name.trim_matches('"')).collect()
    }

    fn check_arguments(&self) -> Result<()> {
        let Some(arguments) = self.header.arguments() else { return Ok(()) };
        let described: Vec<&str> = arguments.iter().map(|(name, _)| *name).collect();
        let declared = self.argument_names();
        ensure!(described == declared, "the header describes the arguments {described:?} instead of {declared:?}");
        Ok(())
    }
}

fn result(create: &Statement, outputs: &[&str]) -> String {
    let signature = create.words.split(" LANGUAGE ").next().unwrap_or_default();
    let returns = signature.split_once(" RETURNS ").map_or("", |(_, returns)| returns);
    if outputs.is_empty() {
        return returns.to_owned();
    }
    let columns: Vec<&str> = outputs.iter().map(|output| output.trim_start_matches("OUT ")).collect();
    format!("{}({})", if returns.starts_with("SETOF") { "TABLE " } else { "" }, columns.join(", "))
}

/// Returns the roles of a `GRANT` statement, and none for other statements.
pub fn grantees(statement: &Statement) -> Vec<String> {
    let roles = statement.words.strip_prefix("GRANT ").and_then(|grant| grant.rsplit_once(" TO "));
    roles.map(|(_, roles)| roles.split(", ").map(str::to_owned).collect()).unwrap_or_default()
}

#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod tests {
    use super::Function;

    const SCRIPT: &str = "-- It's here.\n--\n-- Arguments:\n--   a  A.\n-- Example: SELECT 1;
        CREATE FUNCTION queen.f(a text DEFAULT ',', OUT b int) RETURNS SETOF record LANGUAGE c AS 'x';
        REVOKE ALL ON FUNCTION queen.f(text) FROM PUBLIC;
        GRANT EXECUTE ON FUNCTION queen.f(text) TO one, two;";

    #[test]
    fn signature_and_roles_come_from_the_statements() {
        let function = Function::parse("sql/f.sql", SCRIPT).unwrap();
        assert_eq!(function.inputs, ["a text DEFAULT ','"]);
        assert_eq!(function.result, "TABLE (b int)");
        assert_eq!(function.roles, ["one", "two"]);
        assert_eq!(function.comment(), "COMMENT ON FUNCTION queen.f(text) IS\n'It''s here.\nExample: SELECT 1;';\n");
    }

    #[test]
    fn an_argument_that_the_header_lacks_is_an_error() {
        let function = Function::parse("sql/f.sql", &SCRIPT.replace("OUT b", "b"));
        assert!(function.is_err_and(|error| error.to_string().contains(r#"instead of ["a", "b"]"#)));
    }
}
