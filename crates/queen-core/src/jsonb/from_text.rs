//! Builds a stored jsonb from text, in two passes, because a container begins with its size and has sorted keys.

use super::{
    ARRAY, CONTAINER, FALSE, HAS_OFFSET, MAX_BYTES, MAX_DEPTH, NULL, NUMBER, OBJECT, SCALAR, STRING, TRUE, numeric,
    plain_length,
};

/// Of this many entries, the first has an offset.
const OFFSET_STRIDE: usize = 32;

/// Returns what `jsonb_in` returns in a UTF8 database, without the varlena header, or `None` if PostgreSQL must be asked.
/// That includes numbers with an exponent, repeated keys, and keys with an escape.
pub fn from_text(text: &str) -> Option<Vec<u8>> {
    if text.len() > MAX_BYTES {
        return None;
    }
    let mut parser = Parser { rest: text.as_bytes(), open: Vec::with_capacity(16), children: Vec::with_capacity(40) };
    let root = parser.value(1)?;
    if parser.peek().is_some() {
        return None;
    }
    let mut out = Vec::with_capacity(2 * text.len() + 16);
    match root {
        Node::Container { .. } => _ = write(&root, &parser.children, &mut out)?,
        scalar => write_container(ARRAY | SCALAR | 1, &[scalar], &[], &mut out)?,
    }
    Some(out)
}

#[derive(Clone, Copy)]
enum Node<'a> {
    Plain(&'a [u8]),
    /// A string whose escapes are not checked yet.
    Escaped(&'a [u8]),
    /// Digits, points and minus signs, whose order is not checked yet.
    Number(&'a [u8]),
    /// The type of `true`, `false` or `null`.
    Word(u32),
    /// `start..end` is a range of [`Parser::children`].
    Container {
        header: u32,
        start: usize,
        end: usize,
    },
}

struct Parser<'a> {
    rest: &'a [u8],
    /// The keys and values of the containers that have not ended. An element of an array has an empty key.
    open: Vec<(&'a [u8], Node<'a>)>,
    /// The children of the other containers, in their stored order.
    children: Vec<Node<'a>>,
}

impl<'a> Parser<'a> {
    /// Skips white space, and returns the next byte.
    #[inline]
    fn peek(&mut self) -> Option<u8> {
        loop {
            match self.rest {
                [b' ' | b'\t' | b'\n' | b'\r', rest @ ..] => self.rest = rest,
                rest => return rest.first().copied(),
            }
        }
    }

    #[inline]
    fn take(&mut self, length: usize) -> Option<&'a [u8]> {
        self.rest.split_off(..length)
    }

    /// Skips white space, and takes `byte` if it follows.
    #[inline]
    fn accept(&mut self, byte: u8) -> bool {
        self.peek() == Some(byte) && self.take(1).is_some()
    }

    #[inline(always)]
    fn value(&mut self, depth: usize) -> Option<Node<'a>> {
        match self.peek()? {
            b'"' => self.string(),
            b'{' => self.container(OBJECT, b'}', depth),
            b'[' => self.container(ARRAY, b']', depth),
            b't' => (self.take(4)? == b"true").then_some(Node::Word(TRUE)),
            b'f' => (self.take(5)? == b"false").then_some(Node::Word(FALSE)),
            b'n' => (self.take(4)? == b"null").then_some(Node::Word(NULL)),
            _ => {
                let length = self.rest.iter().take_while(|byte| matches!(byte, b'0'..=b'9' | b'.' | b'-')).count();
                self.take(length).map(Node::Number)
            }
        }
    }

    #[inline(always)]
    fn string(&mut self) -> Option<Node<'a>> {
        self.accept(b'"').then_some(())?;
        let (mut length, mut has_escape) = (0, false);
        loop {
            let rest = self.rest.get(length..)?;
            length += plain_length(rest, rest.len());
            match self.rest.get(length)? {
                b'"' => break,
                b'\\' => (length, has_escape) = (length + 2, true),
                _ => return None,
            }
        }
        let content = self.take(length)?;
        self.take(1)?;
        Some(if has_escape { Node::Escaped(content) } else { Node::Plain(content) })
    }

    fn container(&mut self, kind: u32, closer: u8, depth: usize) -> Option<Node<'a>> {
        if depth > MAX_DEPTH {
            return None;
        }
        self.take(1)?;
        let first = self.open.len();
        while !self.accept(closer) {
            if self.open.len() > first && !self.accept(b',') {
                return None;
            }
            let mut key = &[][..];
            if kind == OBJECT {
                let Node::Plain(plain) = self.string()? else { return None };
                key = self.accept(b':').then_some(plain)?;
            }
            let value = self.value(depth + 1)?;
            self.open.push((key, value));
        }

        let (members, start) = (self.open.get_mut(first..)?, self.children.len());
        if kind == OBJECT {
            members.sort_unstable_by_key(|&(key, _)| (key.len(), key));
            if members.array_windows().any(|[a, b]| a.0 == b.0) {
                return None;
            }
            self.children.extend(members.iter().map(|&(key, _)| Node::Plain(key)));
        }
        self.children.extend(members.iter().map(|&(_, value)| value));
        let header = kind | members.len() as u32;
        self.open.truncate(first);
        Some(Node::Container { header, start, end: self.children.len() })
    }
}

/// Appends the data of a node, and returns its type.
#[inline(always)]
fn write(node: &Node<'_>, all: &[Node<'_>], out: &mut Vec<u8>) -> Option<u32> {
    let align = |out: &mut Vec<u8>| {
        let aligned = out.len().next_multiple_of(4);
        out.extend_from_slice(&[0; 4]);
        out.truncate(aligned);
    };
    match *node {
        Node::Plain(text) => {
            out.extend_from_slice(text);
            Some(STRING)
        }
        Node::Escaped(text) => unescape(text, out).map(|()| STRING),
        Node::Number(text) => {
            align(out);
            numeric::from_text(text, out).map(|()| NUMBER)
        }
        Node::Word(word) => Some(word),
        Node::Container { header, start, end } => {
            align(out);
            write_container(header, all.get(start..end)?, all, out).map(|()| CONTAINER)
        }
    }
}

fn write_container(header: u32, children: &[Node<'_>], all: &[Node<'_>], out: &mut Vec<u8>) -> Option<()> {
    out.extend_from_slice(&header.to_ne_bytes());
    let entries = out.len();
    let data = entries + 4 * children.len();
    out.resize(data, 0);
    for (n, child) in children.iter().enumerate() {
        let start = out.len();
        let kind = write(child, all, out)?;
        // `MAX_BYTES` keeps lengths far below the 28 bits of an entry.
        let (flag, from) = if n.is_multiple_of(OFFSET_STRIDE) { (HAS_OFFSET, data) } else { (0, start) };
        let entry = kind | flag | (out.len() - from) as u32;
        *out.get_mut(entries + 4 * n..)?.first_chunk_mut()? = entry.to_ne_bytes();
    }
    Some(())
}

fn unescape(mut text: &[u8], out: &mut Vec<u8>) -> Option<()> {
    loop {
        out.extend_from_slice(text.split_off(..plain_length(text, text.len()))?);
        let Some(&[_, letter]) = text.split_off(..2) else { return text.is_empty().then_some(()) };
        let character = match letter {
            b'"' | b'\\' | b'/' => char::from(letter),
            b'b' => '\x08',
            b'f' => '\x0c',
            b'n' => '\n',
            b'r' => '\r',
            b't' => '\t',
            b'u' => unicode_escape(&mut text)?,
            _ => return None,
        };
        out.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
    }
}

/// Takes what follows `\u`: four hexadecimal digits, and a second escape after the first half of a surrogate pair.
fn unicode_escape(text: &mut &[u8]) -> Option<char> {
    let hex = |digits: &[u8]| digits.iter().try_fold(0, |sum, &digit| Some(sum * 16 + char::from(digit).to_digit(16)?));
    match hex(text.split_off(..4)?)? {
        0 => None,
        high @ 0xd800..0xdc00 => {
            let low = hex(text.split_off(..6)?.strip_prefix(b"\\u")?)?;
            char::decode_utf16([high as u16, low as u16]).next()?.ok()
        }
        code => char::from_u32(code),
    }
}
