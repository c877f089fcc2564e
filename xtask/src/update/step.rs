//! The step from one version to the next: what follows from the difference of their install scripts.

use super::statement::Statement;

pub const ROUTINE: &[&str] = &["CREATE FUNCTION", "CREATE PROCEDURE"];
pub const TABLE: &[&str] = &["CREATE TABLE"];
const TABLE_OR_TYPE: &[&str] = &["CREATE TABLE", "CREATE TYPE"];
const INDEX: &[&str] = &["CREATE INDEX", "CREATE UNIQUE INDEX"];
pub const VIEW: &[&str] = &["CREATE VIEW"];
const TRIGGER: &[&str] = &["CREATE TRIGGER"];
const CAST: &[&str] = &["CREATE CAST"];
const ROW_CHANGE: &[&str] = &["INSERT INTO", "DELETE FROM"];

/// Returns whether a statement of the install script belongs to a step. The others run again in every update.
pub fn covers(statement: &Statement) -> bool {
    [TABLE_OR_TYPE, CAST, ROW_CHANGE].iter().any(|kind| statement.name_after(kind).is_some())
        || is_index_or_tuning(statement)
}

/// These statements run only if they have changed, so an administrator's own storage parameters stay.
fn is_index_or_tuning(statement: &Statement) -> bool {
    statement.name_after(INDEX).is_some()
        || (statement.starts_with("ALTER TABLE ") && statement.words.contains(" SET ("))
}

/// Returns the PL/pgSQL statements that give a database of the script `old` the tables, types and indexes of `new`.
/// `by_hand` has the changes of existing tables and types.
pub fn between(old: &[Statement], new: &[Statement], by_hand: &str) -> String {
    let is_in = |script: &[Statement], statement: &Statement| script.iter().any(|s| s.words == statement.words);
    let is_new = |name: &str| find(old, TABLE_OR_TYPE, name).is_none();
    let mut before = Vec::new();
    for statement in old.iter().filter(|statement| !is_in(new, statement)) {
        if let Some(index) = statement.name_after(INDEX) {
            before.push(format!("DROP INDEX queen.{index}"));
        } else if let Some(trigger) = statement.name_after(TRIGGER) {
            let table = statement.words.split(" ON ").nth(1).and_then(|rest| rest.split(' ').next());
            before.push(format!("DROP TRIGGER IF EXISTS {trigger} ON {}", table.unwrap_or_default()));
        } else if let Some(routine) = statement.name_after(ROUTINE) {
            if find(new, ROUTINE, routine).is_none_or(|next| next.signature() != statement.signature()) {
                before.push(format!("outdated := outdated || '{routine}'::text"));
            }
        } else if let Some(view) = statement.name_after(VIEW) {
            // Users' views depend on the public views, so those are replaced in place, and only get new last columns.
            let is_public = statement.words.contains("security_barrier");
            if !is_public || find(new, VIEW, view).is_none() {
                before.push(format!("outdated := outdated || '{view}'::text"));
            }
        }
    }
    let is_created = |s: &&Statement| s.name_after(TABLE_OR_TYPE).is_some_and(is_new);
    // A base type names its functions, as in `INPUT = queen.grantee_in`.
    let options = new.iter().filter(is_created).flat_map(Statement::list);
    let type_functions: Vec<&str> = options.filter_map(|option| Some(option.split_once(" = ")?.1)).collect();
    let serves_type = |s: &Statement| {
        s.name_after(ROUTINE).is_some_and(|name| type_functions.contains(&name))
            || (s.name_after(CAST).is_some() && !is_in(old, s))
    };
    before.extend(new.iter().filter(|s| is_created(s) || serves_type(s)).map(|s| s.text.clone()));
    // The install script also inserts and deletes rows to allocate pages. That must not touch tables with users' rows.
    let after = new
        .iter()
        .filter(|s| s.name_after(ROW_CHANGE).is_some_and(is_new) || (is_index_or_tuning(s) && !is_in(old, s)));
    let after: Vec<String> = after.map(|s| s.text.clone()).collect();
    format!("{}{by_hand}{}", super::joined(&before), super::joined(&after))
}

fn find<'a>(script: &'a [Statement], kind: &[&str], name: &str) -> Option<&'a Statement> {
    script.iter().find(|statement| statement.name_after(kind) == Some(name))
}

#[cfg(test)]
mod tests {
    use super::super::statement::split;

    fn step(old: &str, new: &str) -> String {
        super::between(&split(old), &split(new), "BY HAND;\n")
    }

    #[test]
    fn rows_are_written_only_to_new_tables() {
        let new = "CREATE TABLE a (x int, y int); DELETE FROM a; CREATE TABLE b (x int); INSERT INTO b VALUES (1);";
        assert_eq!(
            step("CREATE TABLE a (x int);", new),
            "CREATE TABLE b (x int);\nBY HAND;\nINSERT INTO b VALUES (1);\n"
        );
    }

    #[test]
    fn a_changed_index_is_built_after_the_changes_by_hand() {
        let (old, new) =
            ("CREATE INDEX i ON a (x); CREATE INDEX j ON a (x);", "CREATE INDEX i ON a (y); CREATE INDEX j ON a (x);");
        assert_eq!(step(old, new), "DROP INDEX queen.i;\nBY HAND;\nCREATE INDEX i ON a (y);\n");
    }

    #[test]
    fn a_base_type_comes_once_with_its_functions_and_casts() {
        let base_type =
            "CREATE TYPE t;\nCREATE FUNCTION i(cstring);\nCREATE TYPE t (INPUT = i);\nCREATE CAST (t AS oid);\n";
        assert_eq!(step("", &format!("{base_type}CREATE FUNCTION other();")), format!("{base_type}BY HAND;\n"));
        assert_eq!(step(base_type, base_type), "BY HAND;\n");
    }

    #[test]
    fn only_another_signature_outdates_a_function() {
        let old = "CREATE FUNCTION f(a int) RETURNS int LANGUAGE sql AS '1'; CREATE FUNCTION g() RETURNS int LANGUAGE sql AS '1';";
        let new = "CREATE FUNCTION f(a int) RETURNS int LANGUAGE sql AS '2'; CREATE FUNCTION g(b int) RETURNS int LANGUAGE sql AS '1';";
        assert_eq!(step(old, new), "outdated := outdated || 'g'::text;\nBY HAND;\n");
    }
}
