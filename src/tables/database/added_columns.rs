//! Finds the columns that an administrator has added to the extension's tables.

use crate::pg::calls::spi;
use crate::pg::rows::table_layout::TABLE_DEFINITIONS;

/// The names are quoted as SQL needs them.
pub struct AddedColumn {
    pub table: String,
    pub column: String,
}

/// Returns the added columns, sorted by table and position. An inherited column counts only for the parent table.
pub fn all() -> Vec<AddedColumn> {
    let (tables, columns): (Vec<&str>, Vec<String>) =
        definitions().map(|(table, body)| (table, column_names(body).collect::<Vec<_>>().join(" "))).unzip();
    let statement = "SELECT own.oid::text, quote_ident(a.attname) \
           FROM (SELECT to_regclass('queen.' || name) AS oid, * FROM unnest($1, $2) t (name, columns) OFFSET 0) own \
          CROSS JOIN LATERAL (SELECT * FROM pg_attribute WHERE attrelid = own.oid AND attnum > 0 OFFSET 0) a \
          WHERE a.attislocal AND NOT a.attisdropped AND a.attname <> ALL (string_to_array(own.columns, ' ')) \
          ORDER BY own.name, a.attnum";
    spi::select("looking for added columns", statement, &[tables.into(), columns.into()], |row| {
        Ok(AddedColumn { table: row[1].value()?.unwrap_or_default(), column: row[2].value()?.unwrap_or_default() })
    })
}

/// Returns the name of each table, and the text of its definition up to `USING`. The catalog does not say who created a
/// column, so the install script decides which columns are queen's.
fn definitions() -> impl Iterator<Item = (&'static str, &'static str)> {
    TABLE_DEFINITIONS
        .split("\nCREATE TABLE queen.")
        .skip(1)
        .filter_map(|rest| rest.split_once(") USING ")?.0.split_once(" ("))
}

/// Each column begins a line. Other lines begin with a comment or with a key word in capitals.
fn column_names(body: &str) -> impl Iterator<Item = &str> {
    body.lines()
        .filter_map(|line| Some(line.split_whitespace().next()?.trim_matches('"')))
        .filter(|word| word.starts_with(|c: char| c.is_ascii_lowercase()))
}
