//! Whatever PostgreSQL's casts read as it was meant, queen's readers accept with the same meaning.

use crate::support::Db;
use queen_core::input::{duration, flag, id};

/// Returns a database with `pg_temp.try(expression)`, which gives the value as text, or NULL after an error.
async fn database() -> Db {
    let db = Db::new().await;
    db.run(
        "SET client_min_messages = error; SET log_min_messages = error; SET TimeZone = 'America/St_Johns';
         CREATE FUNCTION pg_temp.try(expression text, OUT value text) LANGUAGE plpgsql AS $$
         BEGIN EXECUTE 'SELECT ' || expression INTO value; EXCEPTION WHEN data_exception THEN END $$",
    )
    .await;
    db
}

/// Returns the times of a query that PostgreSQL accepts, and that queen refuses or reads differently.
async fn differing_times(db: &Db, texts: &str) -> String {
    db.rows(&format!(
        "SELECT text FROM ({texts}) t(text), pg_temp.try(format('%L::timestamptz', text)) meant
          WHERE meant IS NOT NULL AND meant IS DISTINCT FROM pg_temp.try(format($$queen.read_time(%L, 't')$$, text))"
    ))
    .await
}

fn list(texts: &str) -> String {
    format!("SELECT string_to_table('{texts}', '|')")
}

#[tokio::test]
async fn times_are_read_in_the_order_of_date_style() {
    let db = database().await;
    let times = |separators: &str, condition: &str| {
        format!(
            "SELECT concat_ws(s, a, b, c) || rest
               FROM ({}) s(s), ({}) a(a), ({}) b(b), ({}) c(c), ({}) r(rest) WHERE {condition}",
            list(separators),
            list("05|12|25|2026"),
            list("5|12|25"),
            list("07|26|2026"),
            list("| 14:00 CET-1CEST"),
        )
    };
    // `12/12/26` counts as clear, and is in 2026 under every style.
    let not_clear = "a::int <> b::int OR length(c) = 4";
    for (style, separators, condition) in
        [("ISO, MDY", "/|-| ", "true"), ("SQL, DMY", "/|-|.| ", "true"), ("ISO, YMD", "/|-|.", not_clear)]
    {
        db.run(&format!("SET DateStyle = '{style}'")).await;
        assert_eq!(differing_times(&db, &times(separators, condition)).await, "", "{style}");
    }
}

#[tokio::test]
async fn rare_forms_of_times_and_all_zones_are_read() {
    let db = database().await;
    let days = list("261225|25/Dec/2026|25/Dec/26|Dec-25-2026|2026Dec25|12/25/2026|2026-12-25|J2461075|today");
    let rests = list(
        "|:14:00:00 +0000|T140000|T14:00Z| 1400|;14:00| @ 14:00| 14:00.5| 140000-08| 14:00 W-SU| 14:00 CET-1CEST\
         | 14:00 NST+3:30NDT| 14:00 GMT0BST| 14:00 GMT+0BST| 14:00 Etc/GMT+2| allballs| 14:00 UTC BC| 2:00 pm AD",
    );
    let others =
        list("J2461075.5|y2026m12d25h14mm30|now UTC|epoch Z|Dec 25 14:00 2026|14:00 2026-12-25|25 Dec 0099 BC");
    let zones =
        "SELECT name FROM pg_timezone_names WHERE name !~ '^posix/' UNION SELECT abbrev FROM pg_timezone_abbrevs";
    db.run("SET DateStyle = 'ISO, MDY'; BEGIN").await;
    let combined = format!("SELECT day || rest FROM ({days}) d(day), ({rests}) r(rest)");
    for texts in [combined, others, format!("SELECT '2026-07-01 14:00 ' || zone FROM ({zones}) z(zone)")] {
        assert_eq!(differing_times(&db, &texts).await, "");
    }
}

#[tokio::test]
async fn times_that_postgresql_misreads_are_refused() {
    let db = database().await;
    db.run("SET DateStyle = 'ISO, MDY'").await;
    for text in [
        "01.02.2020",
        "01.02.2020;14:00",
        "1753880101",
        "@1753880101",
        "\"1753880101\"",
        "UTC 1753880101",
        "1000101",
        "2026-12-25 14:00 CET+1",
        "2026-12-25 14:00 UTC+2h",
        "261225;14:00 UTC+2",
    ] {
        db.run(&format!("SELECT '{text}'::timestamptz")).await;
        assert_eq!(db.sqlstate(&format!("SELECT queen.read_time('{text}', 't')")).await, "22007", "{text}");
    }
    let east = "SELECT queen.read_time('12/05/2026 14:00 UTC+2', 't') = '2026-12-05T12:00Z'";
    assert_eq!(db.rows(east).await, "t");
}

#[tokio::test]
async fn durations_are_read_unless_postgresql_misreads_them() {
    let db = database().await;
    db.run("SET IntervalStyle = postgres").await;
    let seconds = async |text: &str| db.rows(&format!("SELECT extract(epoch FROM '{text}'::interval)")).await;
    let read = |text| {
        duration::read(text).map(|found| found.to_string()).ok().or(duration::second_reading(text).map(Into::into))
    };
    for text in
        ["1 day 12", "1 week 30", "1 5 hours", "1 day; 2 hours", "(2 days)", "1 mon 12", "PT1e2S", "1 millisecon"]
    {
        assert_eq!(seconds(&read(text).expect(text)).await, seconds(text).await, "{text}");
    }
    for (text, misread) in [("1h30", "3630"), ("1 HOUR 30", "3630"), ("1,5 hours", "104400")] {
        assert_eq!((seconds(text).await, read(text)), (format!("{misread}.000000"), None));
    }
}

#[tokio::test]
async fn flags_and_lists_of_ids_are_read() {
    let db = database().await;
    for word in ["true", "false", "yes", "no", "on", "off"] {
        for text in (1..=word.len()).map(|length| &word[..length]) {
            let meant = db.rows(&format!("SELECT coalesce(pg_temp.try($$'{text}'::boolean::text$$), '')")).await;
            assert_eq!(flag::read(text).map(|flag| flag.to_string()).unwrap_or_default(), meant, "{text}");
        }
    }
    for json in [
        r#"["ID",null]"#,
        r#"[null]"#,
        r#"[["ID"],[null]]"#,
        r#""{ID}""#,
        r#""{}""#,
        r#"" { ID , NULL,\"{ID}\" }""#,
        r#""{{ID},{ID}}""#,
    ] {
        let json = json.replace("ID", "01a28418-21c0-7e52-9142-09828ab9f254");
        let meant =
            format!(r#"SELECT array_to_string(ids, ',', '-') FROM json_to_record('{{"ids": {json}}}') r(ids uuid[])"#);
        let ids = id::read_json_list(&json).unwrap();
        let ids: Vec<String> = ids.iter().map(|id| id.map_or("-".to_owned(), |id| id.to_string())).collect();
        assert_eq!(ids.join(","), db.rows(&meant).await, "{json}");
    }
    assert!([r#""""#, r#""{7}""#, "[7]", "{}"].iter().all(|json| id::read_json_list(json).is_err()));
}
