//! `tests/semantics/api/jsonb.rs` compares both directions with PostgreSQL.

use super::*;

#[test]
fn the_first_special_byte_is_found_at_each_position_and_among_all_neighbours() {
    for filler in [b' ', b'!', b'#', b']', 0x7f, 0x80, 0xa2, 0xdc, 0xff] {
        for byte in 0..=255 {
            for at in 0..19 {
                let mut bytes = [filler; 19];
                bytes[at] = byte;
                let expected = if byte < 0x20 || byte == b'"' || byte == b'\\' { at } else { 19 };
                assert_eq!(plain_length(&bytes, 19), expected);
                assert_eq!(plain_length(&bytes, 10), expected.min(10));
            }
        }
    }
}

#[test]
fn deep_and_large_documents_are_left_to_postgresql() {
    let nested = |depth| "[".repeat(depth) + &"]".repeat(depth);
    let deepest = from_text(&nested(MAX_DEPTH)).unwrap();
    assert_eq!(to_text(&deepest).unwrap(), nested(MAX_DEPTH).as_bytes());
    assert_eq!(from_text(&nested(MAX_DEPTH + 1)), None);
    let one_more = [(ARRAY | 1).to_ne_bytes(), (CONTAINER | deepest.len() as u32).to_ne_bytes()];
    assert_eq!(to_text(&[one_more.as_flattened(), &deepest].concat()), None);

    let largest = format!("\"{}\"", "x".repeat(MAX_BYTES - 2));
    assert_eq!(to_text(&from_text(&largest).unwrap()), None);
    assert_eq!(from_text(&(largest + " ")), None);
}
