//! Reads the bytes of a file or a request as text, and cleans typed values.

use std::borrow::Cow;

const BYTE_ORDER_MARK: char = '\u{feff}';

/// Why bytes are not text. It never quotes them, because they may be a payload or a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum EncodingError {
    /// The bytes are probably in a legacy encoding, such as Windows-1252.
    #[error("not UTF-8 at byte {0}; save it as UTF-8")]
    NotUtf8(usize),
    /// The bytes begin as UTF-16, and break its rules.
    #[error("damaged UTF-16; save it as UTF-8")]
    DamagedUtf16,
    /// The bytes begin with the byte order mark of UTF-32.
    #[error("UTF-32; save it as UTF-8")]
    Utf32,
}

/// Decodes UTF-8, or UTF-16 as Notepad and PowerShell write it, and drops the byte order mark. Line ends and spaces stay.
pub fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, EncodingError> {
    let mark = utf16_mark(bytes)?;
    let rest = bytes.strip_prefix(mark).unwrap_or(bytes);
    match mark {
        [0xff, _] => utf16(rest, u16::from_le_bytes),
        [0xfe, _] => utf16(rest, u16::from_be_bytes),
        _ => {
            let text = std::str::from_utf8(bytes).map_err(|error| EncodingError::NotUtf8(error.valid_up_to() + 1))?;
            Ok(Cow::Borrowed(without_mark(text)))
        }
    }
}

/// Returns the byte order mark for a text in UTF-16 that begins with these bytes, and nothing for one in UTF-8.
pub(super) fn utf16_mark(start: &[u8]) -> Result<&'static [u8], EncodingError> {
    // No text has a NUL, so one beside an ASCII character shows UTF-16 without a mark.
    match start {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => Err(EncodingError::Utf32),
        [0xff, 0xfe, ..] | [1..=0x7f, 0, ..] => Ok(&[0xff, 0xfe]),
        [0xfe, 0xff, ..] | [0, 1..=0x7f, ..] => Ok(&[0xfe, 0xff]),
        _ => Ok(&[]),
    }
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<Cow<'static, str>, EncodingError> {
    let (pairs, []) = bytes.as_chunks::<2>() else { return Err(EncodingError::DamagedUtf16) };
    let text: Result<String, _> = char::decode_utf16(pairs.iter().copied().map(unit)).collect();
    text.map(Cow::Owned).map_err(|_| EncodingError::DamagedUtf16)
}

/// Drops the byte order mark from the start of a text.
pub fn without_mark(text: &str) -> &str {
    text.strip_prefix(BYTE_ORDER_MARK).unwrap_or(text)
}

/// Drops what copying and saving leave around a value: spaces, line ends, a byte order mark, and invisible characters.
pub fn trim(text: &str) -> &str {
    text.trim_matches(|c: char| c.is_whitespace() || is_invisible(c))
}

/// Reads a word that queen writes in lower case, such as a status, a class or a fingerprint.
pub fn word(text: &str) -> String {
    trim(text).to_ascii_lowercase()
}

/// Returns whether a character takes no space, or reorders the text around it. The joiners U+200C and U+200D are
/// ordinary parts of emoji and of several scripts, so they do not count.
pub fn is_invisible(c: char) -> bool {
    matches!(
        c,
        '\u{ad}'
            | '\u{61c}'
            | '\u{180e}'
            | '\u{200b}'
            | '\u{200e}'
            | '\u{200f}'
            | '\u{2028}'..='\u{202e}'
            | '\u{2060}'..='\u{206f}'
            | BYTE_ORDER_MARK
            | '\u{fff9}'..='\u{fffb}'
            | '\u{e0000}'..='\u{e007f}'
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn other_encodings_are_named() {
        assert_eq!(decode(b"caf\xe9"), Err(EncodingError::NotUtf8(4)));
        assert_eq!(decode(b"\xff\xfea\0b"), Err(EncodingError::DamagedUtf16));
        assert_eq!(decode(b"\xff\xfe\x3d\xd8a\0"), Err(EncodingError::DamagedUtf16));
        assert_eq!(decode(b"\xff\xfe\0\0a\0\0\0"), Err(EncodingError::Utf32));
    }

    #[test]
    fn only_the_ends_are_trimmed() {
        assert_eq!(trim("\u{feff} \u{200b}a \u{200b}b\u{a0}\r\n"), "a \u{200b}b");
    }
}
