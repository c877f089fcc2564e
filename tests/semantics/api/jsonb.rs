//! queen converts ordinary payloads between jsonb and text itself. The results are PostgreSQL's, byte for byte.

use crate::support::Db;
use fastrand::Rng;
use queen_core::jsonb::{from_text, to_text};

const CHARACTERS: [&str; 12] = ["a", "b", "Z", "0", " ", "/", "é", "€", "😀", "\x7f", "{", "plain text"];
const ESCAPES: &str = r#"\" \\ \/ \b \f \n \r \t \u0001 \u001F \u0022 \u007f \u00e9 \u20AC \uffff \ud83d\uDE00"#;

/// Valid or not, these are left to PostgreSQL.
const UNUSUAL: &str = r#"1e2 1E+2 -1.50e-3 1e100 1e-100 0e0 1e999999 {"a":1,"a":2} {"a":"\u0000","a":2} {"\u0061":1,"a":2}
    {"\n":1} "\u0000" "\ud83d" "\ude00" "\ud83dx" "\ud83d\n" "\ud83d\u0041" "\ud83d\ud83d" "\u+123" "\u12" "\x" "\ "a
    01 -01 1. .5 - --1 1-1 1.2.3 +1 0x1 1_0 NaN [1,] [,1] [,] [1 [1}  {"a"} {"a":} {"a":1,} {1:1} {,} tru truex nul []] [][]"#;

fn random_string(rng: &mut Rng, pieces: &[&str]) -> String {
    (0..rng.usize(..9)).map(|_| pieces[rng.usize(..pieces.len())]).collect()
}

fn random_number(rng: &mut Rng) -> String {
    let digits = |rng: &mut Rng, most: usize| -> String {
        let (most, zeros) = (if rng.u8(..10) == 0 { most } else { 10 }, rng.u8(..=4));
        (0..rng.usize(1..=most)).map(|_| if rng.u8(..4) < zeros { '0' } else { rng.digit(10) }).collect()
    };
    let whole = digits(rng, 256);
    let whole = Some(whole.trim_start_matches('0')).filter(|whole| !whole.is_empty()).unwrap_or("0");
    let fraction = if rng.bool() { format!(".{}", digits(rng, 63)) } else { String::new() };
    format!("{}{whole}{fraction}", if rng.bool() { "-" } else { "" })
}

fn random_document(rng: &mut Rng, depth: usize) -> String {
    let children = if depth < 2 && rng.u8(..8) == 0 { rng.usize(15..70) } else { rng.usize(..5) };
    let value = match rng.u8(..if depth < 4 { 8 } else { 5 }) {
        0 => ["true", "false", "null"][rng.usize(..3)].to_owned(),
        1 | 2 => random_number(rng),
        3 => format!("\"{}\"", random_string(rng, &CHARACTERS)),
        4 => format!("\"{}\"", random_string(rng, &ESCAPES.split(' ').chain(CHARACTERS).collect::<Vec<_>>())),
        5 => format!("[{}]", (0..children).map(|_| random_document(rng, depth + 1)).collect::<Vec<_>>().join(",")),
        _ => {
            let mut keys: Vec<String> = (0..children).map(|_| random_string(rng, &CHARACTERS)).collect();
            keys.sort();
            keys.dedup();
            rng.shuffle(&mut keys);
            let members: Vec<String> =
                keys.iter().map(|key| format!(" \"{key}\" :{}", random_document(rng, depth + 1))).collect();
            format!("{{{}}}", members.join(","))
        }
    };
    let mut space = || ["", "", "", " ", "\t\r\n "][rng.usize(..5)];
    format!("{}{value}{}", space(), space())
}

/// Documents that queen converts itself.
fn ordinary(random_count: usize) -> Vec<String> {
    let listed = r#"0 -0 -0.00 0.0 10000 100000000.00000001 0.0001 0.00001 9999.99990 "" {} [] [[],{}] {"":0} ["a",1,"ab",[1]]
        {"b":1,"aa":2,"a":3,"é":4,"zz":5} {"order":1,"paid":true,"items":[{"sku":"a-1","n":2}],"total":12.50}"#;
    let mut rng = Rng::with_seed(1);
    let limits = ["9".repeat(256), format!("-0.{}1", "0".repeat(62)), "[".repeat(64) + &"]".repeat(64)];
    let random = (0..random_count).map(|_| random_document(&mut rng, 0));
    listed.split_whitespace().map(str::to_owned).chain(limits).chain(random).collect()
}

fn unusual() -> Vec<String> {
    let limits = ["9".repeat(257), format!("0.{}", "1".repeat(64)), "[".repeat(65) + &"]".repeat(65)];
    let spaces = ["", " ", "1 2", "\"\n\"", "\x0c1", "\u{a0}1"];
    UNUSUAL.split_whitespace().chain(spaces).map(str::to_owned).chain(limits).collect()
}

/// Returns a database in which a jsonb can be cast to its stored bytes.
async fn database() -> Db {
    let db = Db::new().await;
    db.run(
        "CREATE CAST (jsonb AS bytea) WITHOUT FUNCTION;
         CREATE FUNCTION try_jsonb(t text) RETURNS jsonb LANGUAGE plpgsql
             AS 'BEGIN RETURN t::jsonb; EXCEPTION WHEN data_exception THEN RETURN NULL; END';
         CREATE FUNCTION slow_conversions() RETURNS bigint LANGUAGE c AS '$libdir/queen', 'queen_slow_jsonb_conversions';
         CREATE TABLE document (n bigint, source text, value jsonb);
         SELECT FROM queen.pop('q')",
    )
    .await;
    db
}

async fn insert(db: &Db, texts: &[String]) {
    let sql = "INSERT INTO document SELECT n, t, try_jsonb(t) FROM unnest($1::text[]) WITH ORDINALITY AS u (t, n)";
    db.client.execute(sql, &[&texts]).await.expect("the documents");
}

/// Returns each document's source, and PostgreSQL's stored bytes and text if it is valid.
async fn converted(db: &Db) -> Vec<(String, Option<Vec<u8>>, Option<Vec<u8>>)> {
    let sql = "SELECT source, value::bytea, convert_to(value::text, 'UTF8') FROM document";
    let rows = db.client.query(sql, &[]).await.expect("the documents");
    rows.iter().map(|row| (row.get(0), row.get(1), row.get(2))).collect()
}

#[tokio::test]
async fn ordinary_documents_are_converted_as_postgresql_converts_them() {
    let db = database().await;
    insert(&db, &ordinary(if queen_tests::is_long() { 100_000 } else { 3000 })).await;
    for (source, stored, text) in converted(&db).await {
        let stored = stored.unwrap_or_else(|| panic!("invalid: {source}"));
        assert_eq!(to_text(&stored), text, "{source}");
        assert_eq!(from_text(&source), Some(stored), "{source}");
    }
}

#[tokio::test]
async fn other_texts_are_converted_as_postgresql_converts_them_or_not_at_all() {
    let (db, mut rng) = (database().await, Rng::with_seed(2));
    for source in unusual() {
        assert_eq!(from_text(&source), None, "{source}");
    }
    let damage = |text: String| -> String {
        let mut characters: Vec<char> = text.chars().collect();
        let (at, new) = (rng.usize(..characters.len()), rng.choice(*b"\"\\,:[]{}0.-eu \n").map(char::from));
        characters.splice(at..at + rng.usize(..2), new.filter(|_| rng.u8(..4) > 0));
        characters.into_iter().collect()
    };
    insert(&db, &ordinary(3000).into_iter().map(damage).chain(unusual()).collect::<Vec<_>>()).await;
    for (source, stored, text) in converted(&db).await {
        let written = stored.as_deref().and_then(to_text);
        assert!(written.is_none() || written == text, "{source}");
        let read = from_text(&source);
        assert!(read.is_none() || read == stored, "{source}");
    }
}

/// Pushes the valid documents one by one from their rows, as an array and as text, and compares what a pop returns.
async fn push_and_pop(db: &Db) {
    db.run(
        "DELETE FROM document WHERE value IS NULL;
         SELECT queen.push('q', value, 'single', n::text) FROM document;
         SELECT FROM queen.push_many('q', ARRAY(SELECT value FROM document ORDER BY n), 'array',
                                     ARRAY(SELECT n::text AS id FROM document ORDER BY n));
         SELECT FROM queen.push_batch((SELECT json_agg(json_build_object(
             'queue', 'q', 'partition', 'text', 'transactionId', n::text, 'payload', source::json)) FROM document))",
    )
    .await;
    let equal = "SELECT count(*) FROM queen.pop('q', batch => 10000, max_partitions => 3) m
                   JOIN document ON n::text = m.transaction_id
                  WHERE m.payload::bytea = value::bytea AND (m.partition = 'text' OR m.payload_text = value::text)";
    assert_eq!(db.rows(equal).await, db.rows("SELECT 3 * count(*) FROM document").await);
}

#[tokio::test]
async fn ordinary_payloads_need_no_conversion_by_postgresql_however_they_are_stored() {
    let db = database().await;
    let mut rng = Rng::with_seed(3);
    let incompressible: String = (0..20_000).map(|_| rng.alphanumeric()).collect();
    let long = [format!("\"{}\"", "x".repeat(20_000)), format!("[\"{incompressible}\"]")];
    insert(&db, &[ordinary(300), long.to_vec()].concat()).await;
    let forms = "SELECT bool_or(pg_column_size(value) = length(value::bytea) + 1) AS short_header,
                        bool_or(pg_column_compression(value) IS NOT NULL) AS compressed,
                        bool_or(pg_column_size(value) = length(value::bytea)) AS out_of_line FROM document";
    assert_eq!(db.rows(&format!("SELECT short_header AND compressed AND out_of_line FROM ({forms}) f")).await, "t");
    push_and_pop(&db).await;
    assert_eq!(db.rows("SELECT slow_conversions()").await, "0");
}

#[tokio::test]
async fn unusual_payloads_are_converted_by_postgresql() {
    let db = database().await;
    insert(&db, &[unusual(), vec![format!("\"{}\"", "x".repeat(1 << 20))]].concat()).await;
    push_and_pop(&db).await;
    assert_eq!(db.rows("SELECT slow_conversions() > count(*) FROM document").await, "t");
}
