//! The short form of PostgreSQL's type `numeric`, which it uses for all numbers within the limits below.
//!
//! ```text
//! u32  size of the whole value, as in each varlena
//! u16  bits 15 and 14 are 10; bit 13 minus; bits 7 to 12 scale; bits 0 to 6 weight, with sign
//! u16  for each group of four decimal digits, without groups of zeros at either end
//! ```
//!
//! The scale is the number of decimal digits after the point. The first group counts `10000^weight`.

const HEADER_BYTES: usize = 6;
const FORM_MASK: u16 = 0xc000;
const SHORT_FORM: u16 = 0x8000;
const MINUS: u16 = 0x2000;
const SCALE_SHIFT: u16 = 7;
const MAX_SCALE: usize = 63;
const WEIGHT_MASK: u16 = 0x7f;
const MAX_WHOLE_DIGITS: usize = 256;

fn varlena_header(size: usize) -> [u8; 4] {
    let size = size as u32;
    (if cfg!(target_endian = "big") { size } else { size << 2 }).to_ne_bytes()
}

/// Appends the stored form of a JSON number without an exponent. `text` has only digits, points and minus signs.
pub(super) fn from_text(text: &[u8], out: &mut Vec<u8>) -> Option<()> {
    let (sign, digits) = text.strip_prefix(b"-").map_or((0, text), |digits| (MINUS, digits));
    let (whole, fraction) = match digits.split_at_checked(digits.iter().take_while(|b| b.is_ascii_digit()).count())? {
        ([] | [b'0', _, ..], _) => return None,
        (whole, []) => (whole, &[][..]),
        (whole, [b'.', fraction @ ..]) if !fraction.is_empty() && fraction.iter().all(u8::is_ascii_digit) => {
            (whole, fraction)
        }
        _ => return None,
    };
    if whole.len() > MAX_WHOLE_DIGITS || fraction.len() > MAX_SCALE {
        return None;
    }

    let start = out.len();
    out.extend_from_slice(&[0; HEADER_BYTES]);
    let mut weight = (whole.len() as i16 - 1) / 4;
    // The end of the last group that is not zero.
    let mut end = None;
    let mut add = |group: u16| {
        if group == 0 && end.is_none() {
            weight -= 1;
            return;
        }
        out.extend_from_slice(&group.to_ne_bytes());
        if group != 0 {
            end = Some(out.len());
        }
    };
    let value = |digits: &[u8]| digits.iter().fold(0, |sum, digit| sum * 10 + u16::from(digit - b'0'));
    let (first, groups) = whole.as_rchunks::<4>();
    if !first.is_empty() {
        add(value(first));
    }
    groups.iter().for_each(|group| add(value(group)));
    let (groups, last) = fraction.as_chunks::<4>();
    groups.iter().for_each(|group| add(value(group)));
    if !last.is_empty() {
        add((last.len()..4).fold(value(last), |group, _| group * 10));
    }

    // Zero has neither a sign nor a weight.
    let sign_and_weight = end.map_or(0, |_| sign | (weight.cast_unsigned() & WEIGHT_MASK));
    let flags = SHORT_FORM | ((fraction.len() as u16) << SCALE_SHIFT) | sign_and_weight;
    out.truncate(end.unwrap_or(start + HEADER_BYTES));
    let size = varlena_header(out.len() - start);
    out.get_mut(start..start + 4)?.copy_from_slice(&size);
    out.get_mut(start + 4..start + HEADER_BYTES)?.copy_from_slice(&flags.to_ne_bytes());
    Some(())
}

/// Appends the text of a stored number.
pub(super) fn to_text(stored: &[u8], out: &mut Vec<u8>) -> Option<()> {
    let (size, rest) = stored.split_first_chunk()?;
    let (flags, groups) = rest.split_first_chunk()?;
    let flags = u16::from_ne_bytes(*flags);
    if *size != varlena_header(stored.len()) || flags & FORM_MASK != SHORT_FORM {
        return None;
    }
    let scale = usize::from(flags >> SCALE_SHIFT) & MAX_SCALE;
    let weight = isize::from((flags << 9).cast_signed() >> 9);
    let groups = groups.as_chunks::<2>().0;
    // The groups that are left out at both ends are zeros.
    let group = |n: isize| {
        let group = usize::try_from(n).ok().and_then(|n| groups.get(n)).map_or(0, |group| u16::from_ne_bytes(*group));
        (group < 10_000).then_some(group)
    };
    let digits = |group: u16| [group / 1000, group / 100 % 10, group / 10 % 10, group % 10].map(|n| b'0' + n as u8);

    if flags & MINUS != 0 {
        out.push(b'-');
    }
    let first = if weight < 0 { 0 } else { group(0)? };
    let zeros = usize::from(first < 1000) + usize::from(first < 100) + usize::from(first < 10);
    out.extend_from_slice(digits(first).get(zeros..)?);
    for n in 1..weight + 1 {
        out.extend_from_slice(&digits(group(n)?));
    }
    if scale > 0 {
        out.push(b'.');
        let (end, mut n) = (out.len() + scale, weight);
        while out.len() < end {
            n += 1;
            out.extend_from_slice(&digits(group(n)?));
        }
        out.truncate(end);
    }
    Some(())
}
