//! The arguments of SQL functions, as the library reads them and as SQL declares them.

use crate::support::Db;
use std::collections::BTreeMap;

/// An argument that a C symbol of the library expects.
#[derive(serde::Deserialize)]
struct Argument {
    name: String,
    sql_type: String,
    /// Whether the function refuses NULL.
    required: bool,
}

/// Returns the expected arguments of each C symbol.
async fn arguments_of_library(db: &Db) -> BTreeMap<String, Vec<Argument>> {
    db.run(
        "CREATE FUNCTION pg_temp.declared_arguments() RETURNS text LANGUAGE c AS '$libdir/queen', 'queen_declared_arguments'",
    )
    .await;
    serde_json::from_str(&db.rows("SELECT pg_temp.declared_arguments()").await).expect("JSON")
}

/// A function of the extension that is written in Rust.
struct Function {
    /// `queen.push`, for example.
    name: String,
    symbol: String,
    call: &'static str,
    /// PostgreSQL does not call a strict function if an argument is NULL.
    strict: bool,
    /// Names and types.
    arguments: Vec<String>,
}

async fn functions_of_sql(db: &Db) -> Vec<Function> {
    let functions = db
        .rows(
            "SELECT p.oid::regproc, p.prosrc, p.prokind, p.proisstrict,
                    ARRAY(SELECT name || ' ' || format_type(type, NULL)
                            FROM unnest(coalesce(p.proallargtypes, p.proargtypes::oid[]), p.proargmodes, p.proargnames)
                                 WITH ORDINALITY AS argument (type, mode, name, position)
                           WHERE coalesce(mode, 'i') IN ('i', 'b') ORDER BY position)
               FROM pg_proc p JOIN pg_language l ON l.oid = p.prolang
              WHERE p.pronamespace = 'queen'::regnamespace AND l.lanname = 'c'",
        )
        .await;
    let function = |line: &str| {
        let [name, symbol, kind, strict, arguments] = line.split('|').collect::<Vec<_>>()[..] else { panic!("{line}") };
        let arguments = arguments.trim_matches(['{', '}']).split(',').filter(|argument| !argument.is_empty());
        Function {
            name: name.to_owned(),
            symbol: symbol.to_owned(),
            call: if kind == "p" { "CALL" } else { "SELECT" },
            strict: strict == "t",
            arguments: arguments.map(|argument| argument.trim_matches('"').to_owned()).collect(),
        }
    };
    functions.lines().map(function).collect()
}

/// A wrong struct of arguments would read an integer as a pointer.
#[tokio::test]
async fn the_library_reads_the_arguments_that_sql_declares() {
    let db = Db::new().await;
    let mut library = arguments_of_library(&db).await;
    for function in functions_of_sql(&db).await {
        let Some(arguments) = library.remove(&function.symbol) else {
            panic!("{}: {} is missing in src/sql_functions.rs", function.name, function.symbol);
        };
        let read: Vec<String> = arguments.iter().map(|a| format!("{} {}", a.name, a.sql_type)).collect();
        assert_eq!(read, function.arguments, "{}: left is its struct of arguments, right its SQL", function.name);
        assert!(
            !function.strict || arguments.iter().all(|argument| argument.required),
            "{} is STRICT, so its arguments are never NULL: use no Option",
            function.name
        );
    }
    assert!(library.is_empty(), "no SQL function uses {:?}", library.into_keys());
}

#[tokio::test]
async fn null_is_refused_for_each_required_argument_by_name() {
    let db = Db::new().await;
    db.push("q", "a").await;
    let library = arguments_of_library(&db).await;
    let mut checked = 0;
    for function in functions_of_sql(&db).await.iter().filter(|function| !function.strict) {
        let arguments = &library[&function.symbol];
        for (position, tested) in arguments.iter().enumerate().filter(|(_, argument)| argument.required) {
            let value = |(n, argument): (usize, &Argument)| match argument.sql_type.as_str() {
                sql_type if n >= position || !argument.required => format!("NULL::{sql_type}"),
                "text" => "'q'".to_owned(),
                "uuid" => "'0190aaaa-0000-7000-8000-00000000000f'".to_owned(),
                "timestamp with time zone" => "now()".to_owned(),
                "interval" => "'1 hour'".to_owned(),
                "boolean" => "false".to_owned(),
                "integer" | "bigint" => "1".to_owned(),
                "uuid[]" | "jsonb" => "'{}'".to_owned(),
                other => panic!("write an example for the type {other} here"),
            };
            let values: Vec<String> = arguments.iter().enumerate().map(value).collect();
            let call = format!("{} {}({})", function.call, function.name, values.join(", "));
            assert_eq!(
                db.error(&call).await,
                ("22023".to_owned(), format!("{} must not be NULL", tested.name)),
                "{call}"
            );
            checked += 1;
        }
    }
    assert!(checked > 40, "only {checked} arguments were found");
    assert_eq!(db.rows("SELECT count(*) FROM queen.messages()").await, "1");
}
