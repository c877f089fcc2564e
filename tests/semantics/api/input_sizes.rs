//! Input beyond a limit is refused before it takes much memory, and the largest allowed input works.

use crate::support::{Db, file_dead_letter};

/// Arguments with a limit of their own, or that are cut. The tests of pushes and acknowledgments have them.
const CONTENT: &str =
    "{payload, headers, data, repair, items, operations, error, reason, job, traceback, result, failure,
                        acknowledgments, acks, requests, note}";

/// A call for each text, JSON or array argument of a granted function. It gets a huge value, and the other arguments a small one.
const CALLS: &str = r#"
    WITH argument AS (
        SELECT p.oid, p.prokind, a.n, a.name, format_type(a.type, NULL) AS type, t.typname, t.typcategory,
               a.n > p.pronargs - p.pronargdefaults AS has_default, a.mode
          FROM pg_proc p, unnest(coalesce(p.proallargtypes, p.proargtypes::oid[]), p.proargmodes, p.proargnames)
               WITH ORDINALITY a(type, mode, name, n) JOIN pg_type t ON t.oid = a.type
         WHERE p.pronamespace = 'queen'::regnamespace AND cardinality(p.proacl) > 1 AND coalesce(a.mode, 'i') <> 'o' AND a.mode IS DISTINCT FROM 't'
           -- It gets what a query has read.
           AND p.proname <> 'shorten_texts')
    SELECT format('%s %s(%s)', CASE h.prokind WHEN 'p' THEN 'CALL' ELSE 'SELECT' END, h.oid::regproc, (
               SELECT string_agg(quote_ident(a.name) || ' => ' || CASE
                          WHEN a.n = h.n AND a.typcategory = 'A' THEN format('array_fill(NULL::%s, ARRAY[1000001])', rtrim(a.type, '[]'))
                          WHEN a.n = h.n THEN format('huge_%s()', a.type)
                          WHEN a.typname = 'uuid' THEN 'gen_random_uuid()'
                          WHEN a.typname = 'timestamptz' THEN 'now()'
                          WHEN a.typcategory = 'A' OR a.typname IN ('json', 'jsonb') THEN '''{}''::' || a.type
                          WHEN a.typname = 'jsonpath' THEN '''$''::jsonpath'
                          ELSE '''1''::' || a.type END, ', ' ORDER BY a.n)
                 FROM argument a WHERE a.oid = h.oid AND (a.n = h.n OR NOT a.has_default)))
      FROM argument h
     WHERE (h.typcategory = 'A' OR h.typname IN ('text', 'json', 'jsonb')) AND h.mode IS DISTINCT FROM 'b' AND h.name <> ALL ('CONTENT')"#;

/// Returns the peak memory of the session's backend in MiB, which it has reached since its start.
async fn peak_mib(db: &Db) -> u64 {
    let peak = r"SELECT substring(pg_read_file('/proc/self/status') FROM 'VmHWM:\s*(\d+)')::bigint / 1024";
    db.rows(peak).await.parse().unwrap()
}

/// Runs a statement in a new session, and expects this refusal before the backend has used 256 MiB. A JSON path
/// may take half of that.
async fn assert_refused_early(db: &Db, sql: &str, message: &str) {
    let session = db.session().await;
    // This only protects the machine if the limit is missing.
    session.run("SET statement_timeout = '20s'").await;
    let error = session.error(sql).await;
    assert!(error.1.contains(message), "{sql}: {error:?}");
    let peak = peak_mib(&session).await;
    assert!(peak < 256, "{sql}: {peak} MiB");
}

#[tokio::test]
async fn each_text_and_array_of_a_granted_function_has_a_limit() {
    let db = Db::new().await;
    db.run(
        "CREATE TABLE huge AS SELECT t AS text, to_json(t) AS json, to_jsonb(t) AS jsonb FROM repeat(repeat('x', 1024), 9000) t;
         CREATE FUNCTION huge_text() RETURNS text RETURN (SELECT text FROM huge);
         CREATE FUNCTION huge_json() RETURNS json RETURN (SELECT json FROM huge);
         CREATE FUNCTION huge_jsonb() RETURNS jsonb RETURN (SELECT jsonb FROM huge)",
    )
    .await;
    // Without this option, `dlq_effect` does not read its arguments.
    db.configure("q", r#"{"deadLetterEffect": "public.effect"}"#).await;
    let calls = db.rows(&CALLS.replace("CONTENT", CONTENT)).await;
    assert!(calls.lines().count() > 300, "{calls}");
    let mut accepted = Vec::new();
    for call in calls.lines() {
        let answer = match db.try_rows(call).await {
            Ok(_) => "accepted".to_owned(),
            Err(state) if state == "QN019" => continue,
            Err(_) => db.error(call).await.1,
        };
        if !["must have at most", "must have 1 to"].iter().any(|words| answer.contains(words)) {
            accepted.push(format!("{call}: {answer:.200}"));
        }
    }
    assert!(accepted.is_empty(), "{}", accepted.join("\n"));
}

#[tokio::test]
async fn long_lists_and_texts_are_refused_before_they_are_parsed() {
    let db = Db::new().await;
    let list = |element: &str| format!("('[' || repeat('{element},', 1000000) || '{element}]')");
    let (too_many, too_long) = ("has more than 1000000 elements", "must have at most 1000 characters");
    for (call, message) in [
        (format!("ack_batch({}::json)", list("{}")), too_many),
        (format!("ack_many_json({})", list("{}")), too_many),
        (format!("push_items({})", list(r#"{"queue":"q","payload":1}"#)), too_many),
        (format!("transaction({}::json)", list("0")), too_many),
        (format!(r#"transaction(('{{"requiredLeases":' || {} || '}}')::json)"#, list(r#""""#)), too_many),
        ("find_jobs(repeat(repeat('x', 1000), 20000))".to_owned(), too_long),
        ("find_jobs(repeat('é', 1001))".to_owned(), too_long),
        ("schedule('q', 's', rpad('0', 993, ',0') || '  * * * *', '1')".to_owned(), too_long),
        ("schedule('q', 's', repeat('0,', 5000000) || '0 * * * *', '1')".to_owned(), "the limit is 1048576"),
    ] {
        assert_refused_early(&db, &format!("SELECT queen.{call}"), message).await;
    }
}

#[tokio::test]
async fn the_largest_allowed_texts_and_arrays_work() {
    let db = Db::new().await;
    db.run("SELECT queen.find_jobs(repeat('é', 1000)), queen.find_messages(repeat('x', 1048576))").await;
    db.run("SELECT queen.schedule('q', 's', rpad('0', 991, ',0') || '  * * * *', '1')").await;
    db.run("SELECT queen.ack_leases(array_fill(NULL::uuid, ARRAY[1000000]))").await;
    let leases = "(SELECT jsonb_agg(gen_random_uuid()) FROM generate_series(1, 50000))";
    db.run(&format!("SELECT queen.report_worker('w', 'g', '{{q}}', jsonb_build_object('leases', {leases}))")).await;
    // The library counts a list of this length, and goes on.
    let acks =
        r#"'[' || repeat('{"leaseId":"no lease, but long enough to be counted"},', 100000) || '{"leaseId":"x"}]'"#;
    assert_eq!(db.rows(&format!("SELECT count(*) FROM queen.ack_batch(({acks})::json)")).await, "100001");
}

#[tokio::test]
async fn a_huge_error_is_cut() {
    let db = Db::new().await;
    db.push("q", "a").await;
    db.run(
        "SELECT queen.nack(lease_id, transaction_id, huge, 'dlq', huge, job => huge, traceback => huge)
           FROM queen.pop('q'), repeat(repeat('x ', 512), 9000) huge",
    )
    .await;
    assert_eq!(db.rows("SELECT length(error) BETWEEN 4000 AND 4096 FROM queen.dlq()").await, "t");
}

/// Returns a database with a dead letter of `{"a": {"a": … 7}}`.
async fn with_nested_payload(levels: usize) -> Db {
    let db = Db::with_real_clock().await;
    let payload = format!(r#"repeat('{{"a":', {levels}) || 7 || repeat('}}', {levels})"#);
    db.run(&format!(
        r#"SELECT queen.push_items('[{{"queue":"q","transactionId":"a","payload":' || {payload} || '}}]')"#
    ))
    .await;
    file_dead_letter(&db, "g").await;
    db
}

/// Each way to filter by a JSON path, as a query that returns the number of matches.
fn filters(path: &str) -> [String; 4] {
    let filter = format!("filter => jsonb_build_object('payload', '{path}')");
    [
        format!("SELECT cardinality(offsets) FROM queen.search_messages('{path}', 'q')"),
        format!("SELECT count(*) FROM queen.dlq_export_v2(payload => '{path}')"),
        format!("SELECT queen.dlq_discard(cause => 'test', note => 'n', {filter}, dry_run => true)"),
        format!("SELECT queen.dlq_plan('r', 'c', {filter}, dry_run => true) ->> 'planned'"),
    ]
}

#[tokio::test]
async fn a_path_has_at_most_two_recursive_wildcards() {
    let db = with_nested_payload(12).await;
    for path in ["$.**.** == 7", r#"$.** == 7 || $."**.**.**" == "1e9999, **""#, "$[0, 0].** * 2 == 1e999 || exists($)"]
    {
        for query in filters(path) {
            assert_eq!(db.rows(&query).await, "1", "{query}");
        }
    }
    for (path, message) in [
        ("$.**.**.** == 7".to_owned(), "at most two **"),
        ("$.**{1} ? (@.** == $ . /* */ **)".to_owned(), "at most two **"),
        (format!("$[{}0] == 7", "0,".repeat(21)), "at most 20 commas"),
        ("$[0,0][0,0] == 7".to_owned(), "at most one list"),
        ("$[$[0,0],0] == 7".to_owned(), "at most one list"),
        (format!("${} == 7", ".keyvalue()".repeat(3)), "at most two keyvalue()"),
        (format!(r#"$.a == "{}""#, "x".repeat(65_536)), "at most 65536 characters"),
    ] {
        for query in filters(&path) {
            assert!(db.error(&query).await.1.contains(message), "{query:.200}");
        }
    }
    let huge_number = r#"SELECT queen.payload_filter('$.a /*"*/ == 1e99999 /*"*/')"#;
    assert!(db.error(huge_number).await.1.contains("at most 3 digits"));
}

#[tokio::test]
async fn a_path_is_stopped_when_it_needs_too_much_memory_for_one_payload() {
    let db = with_nested_payload(4000).await;
    for query in filters("$.** == 7") {
        assert_eq!(db.rows(&query).await, "1", "{query}");
    }
    let pairs = "$.**.**[0,0,0,0] == 7";
    for query in filters(pairs) {
        assert_refused_early(&db, &query, "the payload filter needs more than").await;
    }
    // The timer's cancel is no user's, and hits nothing else.
    let caught = format!(
        "DO $$ BEGIN PERFORM queen.search_messages('{pairs}'); RAISE 'not stopped'; EXCEPTION WHEN SQLSTATE '22023' THEN PERFORM pg_sleep(0.05); END $$"
    );
    db.run(&caught).await;
}

#[tokio::test]
async fn a_path_may_look_for_many_values_in_a_long_list() {
    let db = Db::with_real_clock().await;
    db.run("SELECT queen.push('q', jsonb_build_object('ids', array_agg(n))) FROM generate_series(1, 20000) n").await;
    let values = Vec::from_iter((20_000..20_040).map(|id| format!("@ == {id}"))).join(" || ");
    assert_eq!(db.rows(&filters(&format!("exists($.ids[*] ? ({values}))"))[0]).await, "1");
}

#[tokio::test]
async fn a_statement_timeout_still_ends_a_slow_path() {
    let db = Db::with_real_clock().await;
    // PostgreSQL looks for a cancel before each item of a filter, but not within one comparison of two lists.
    let slow = "SELECT queen.payload_matches(to_jsonb(array_fill(0, ARRAY[6000])), 'exists($[*] ? (@ < $[*]))')";
    db.run("SET statement_timeout = '20ms'").await;
    assert_eq!(db.sqlstate(slow).await, "57014");
}

#[tokio::test]
async fn a_rule_may_repeat_word_characters_and_a_larger_one_names_its_limit() {
    let db = Db::new().await;
    let configure = |pattern: &str| {
        format!(
            "SELECT queen.configure('q', jsonb_build_object('deadLetterRules', json_build_array(json_build_object('pattern', '{pattern}', 'class', 'poison'))))"
        )
    };
    for pattern in [r"\w{8}-\w{4}-\w{4}-\w{4}-\w{12}", r"^\w{64}$", "[0-9A-Za-z_]{500}"] {
        db.run(&configure(pattern)).await;
    }
    assert!(
        db.error(&configure(r"\w{500}"))
            .await
            .1
            .contains("exceeds the limit of 4 MiB; use smaller counts, or [0-9A-Za-z_]")
    );
}
