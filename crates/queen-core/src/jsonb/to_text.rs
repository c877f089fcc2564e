//! Writes the text of a stored jsonb.

use super::{
    ARRAY, CONTAINER, COUNT_MASK, FALSE, HAS_OFFSET, LENGTH_MASK, MAX_BYTES, MAX_DEPTH, NULL, NUMBER, OBJECT, SCALAR,
    STRING, TRUE, TYPE_MASK, numeric, plain_length,
};

/// Returns what `jsonb_out` returns for a jsonb without its varlena header, or `None` if PostgreSQL must be asked. Like
/// `jsonb_out`, it copies strings without checking their encoding.
pub fn to_text(stored: &[u8]) -> Option<Vec<u8>> {
    if stored.len() > MAX_BYTES {
        return None;
    }
    let mut out = Vec::with_capacity(stored.len() + 16);
    container(stored, 1, &mut out)?;
    Some(out)
}

fn container(stored: &[u8], depth: usize, out: &mut Vec<u8>) -> Option<()> {
    if depth > MAX_DEPTH {
        return None;
    }
    let (header, rest) = stored.split_first_chunk()?;
    let header = u32::from_ne_bytes(*header);
    let (kind, count) = (header & !COUNT_MASK, (header & COUNT_MASK) as usize);
    let (keys, rest) = rest.split_at_checked(if kind == OBJECT { count * 4 } else { 0 })?;
    let (values, data) = rest.split_at_checked(count * 4)?;
    let (keys, values) = (keys.as_chunks::<4>().0, values.as_chunks::<4>().0);

    let is_scalar = kind == ARRAY | SCALAR && count == 1 && depth == 1;
    match kind {
        OBJECT => out.push(b'{'),
        ARRAY => out.push(b'['),
        _ if is_scalar => {}
        _ => return None,
    }
    let mut key_start = 0;
    let mut start = keys.iter().try_fold(0, |start, key| end_of(key, start, data))?;
    for (n, value) in values.iter().enumerate() {
        if n > 0 {
            out.extend_from_slice(b", ");
        }
        if let Some(key) = keys.get(n) {
            let key_end = end_of(key, key_start, data)?;
            string(data.get(key_start..)?, key_end - key_start, out)?;
            out.extend_from_slice(b": ");
            key_start = key_end;
        }
        let end = end_of(value, start, data)?;
        let aligned = || data.get(start.next_multiple_of(4)..end);
        match u32::from_ne_bytes(*value) & TYPE_MASK {
            STRING => string(data.get(start..)?, end - start, out)?,
            NUMBER => numeric::to_text(aligned()?, out)?,
            FALSE => out.extend_from_slice(b"false"),
            TRUE => out.extend_from_slice(b"true"),
            NULL => out.extend_from_slice(b"null"),
            CONTAINER => container(aligned()?, depth + 1, out)?,
            _ => return None,
        }
        start = end;
    }
    if !is_scalar {
        out.push(if kind == OBJECT { b'}' } else { b']' });
    }
    Some(())
}

/// Returns where the child that begins at `start` ends in `data`.
#[inline]
fn end_of(entry: &[u8; 4], start: usize, data: &[u8]) -> Option<usize> {
    let entry = u32::from_ne_bytes(*entry);
    let end = (entry & LENGTH_MASK) as usize + if entry & HAS_OFFSET == 0 { start } else { 0 };
    (start <= end && end <= data.len()).then_some(end)
}

/// Writes the first `length` bytes of `data` as a JSON string.
#[inline]
fn string(mut data: &[u8], mut length: usize, out: &mut Vec<u8>) -> Option<()> {
    out.push(b'"');
    loop {
        let (plain, rest) = data.split_at_checked(plain_length(data, length))?;
        out.extend_from_slice(plain);
        if plain.len() == length {
            out.push(b'"');
            return Some(());
        }
        let (special, rest) = rest.split_first()?;
        escape(*special, out)?;
        (data, length) = (rest, length - plain.len() - 1);
    }
}

fn escape(byte: u8, out: &mut Vec<u8>) -> Option<()> {
    let letter = match byte {
        0 => return None,
        b'"' | b'\\' => byte,
        0x08 => b'b',
        0x0c => b'f',
        b'\n' => b'n',
        b'\r' => b'r',
        b'\t' => b't',
        _ => {
            let low = *b"0123456789abcdef".get(usize::from(byte % 16))?;
            out.extend_from_slice(&[b'\\', b'u', b'0', b'0', b'0' + byte / 16, low]);
            return Some(());
        }
    };
    out.extend_from_slice(&[b'\\', letter]);
    Some(())
}
