//! Expands `iso_ms(time)` and `iso_us(time)` in the sidecar's SQL. They write a `timestamptz` in UTC, with milliseconds or
//! microseconds, whatever the settings of the session are.
//!
//! They are macros, so that the format of the HTTP API is no part of the extension. The integration tests include this
//! file to run the queries, so it uses nothing else of the crate.

/// What replaces the closing parenthesis of each macro.
const END_OF_MS: &[u8] = br#" AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.MS"Z"')"#;
const END_OF_US: &[u8] = br#" AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS.US"Z"')"#;

/// Writes as much of the expanded `sql` as fits into `out`, and returns its whole length. A macro's argument is a column
/// or a function call.
pub const fn expand(sql: &str, out: &mut [u8]) -> usize {
    let (mut rest, mut length) = (sql.as_bytes(), 0);
    loop {
        let (plain, from_macro) = rest.split_at(next_macro(rest));
        length = append(out, length, plain);
        let [_, _, _, _, unit, _, _, inside @ ..] = from_macro else { return length };
        let (argument, after) = split_argument(inside);
        length = append(out, length, b"to_char(");
        length = append(out, length, argument);
        length = append(out, length, if *unit == b'm' { END_OF_MS } else { END_OF_US });
        rest = after;
    }
}

/// Returns where the first macro begins, or else the length. The loop calls nothing, because the compiler interprets it for each byte.
const fn next_macro(sql: &[u8]) -> usize {
    let mut rest = sql;
    loop {
        match rest {
            [] | [b'i', b's', b'o', b'_', b'm' | b'u', b's', b'(', ..] => return sql.len() - rest.len(),
            [_, others @ ..] => rest = others,
        }
    }
}

/// Returns what stands before and after the parenthesis that closes an argument.
const fn split_argument(sql: &[u8]) -> (&[u8], &[u8]) {
    let (mut at, mut depth) = (0, 0);
    loop {
        match sql[at] {
            b')' if depth == 0 => return (sql.split_at(at).0, sql.split_at(at + 1).1),
            b')' => depth -= 1,
            b'(' => depth += 1,
            _ => {}
        }
        at += 1;
    }
}

const fn append(out: &mut [u8], at: usize, bytes: &[u8]) -> usize {
    let end = at + bytes.len();
    if end <= out.len() {
        out.split_at_mut(end).0.split_at_mut(at).1.copy_from_slice(bytes);
    }
    end
}
