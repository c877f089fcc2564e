//! Reads JSON objects, and returns the raw text of their values.
//!
//! Returning raw text avoids copying and changing payloads. The error messages of this module do not quote values,
//! unlike those of serde.

use super::PayloadError;
use crate::limits;
use crate::slips::{Misplaced, Slip};
use serde::de::{DeserializeSeed, Deserializer, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::cell::OnceCell;
use std::fmt;

/// A list is counted when so many of its elements are converted. So an ordinary list is read only once, and one that is too long is
/// refused before it takes much memory.
const UNCOUNTED_ELEMENTS: usize = 100_000;

/// Returns the length of a JSON array, without using memory for its elements. Returns 0 for any other text.
pub fn count_elements(json: &str) -> usize {
    serde_json::from_str::<Vec<IgnoredAny>>(json).map_or(0, |elements| elements.len())
}

/// Refuses a JSON array that is too long. Leaves any other fault to its parser.
pub(crate) fn check_length(json: &str, what: &str) -> Result<(), PayloadError> {
    // An element and its comma take at least two bytes.
    if json.len() / 2 > limits::MAX_ELEMENTS {
        limits::check_element_count(what, count_elements(json))?;
    }
    Ok(())
}

/// Reads a JSON array of objects, and converts each object with `convert`.
///
/// `convert` gets the index of the object, and for each key in `keys` the raw text of its value, or `None` if the key
/// is missing. If a key occurs several times, its last value is used. `what` is the name of the array in error
/// messages. Other keys are ignored, unless they are [slips](crate::slips).
pub(crate) fn list<'a, const N: usize, T>(
    json: &'a str,
    what: &'static str,
    keys: &'static [&'static str; N],
    convert: impl FnMut(usize, [Option<&'a str>; N]) -> Result<T, PayloadError>,
) -> Result<Vec<T>, PayloadError> {
    list_without(json, what, keys, &[], convert)
}

/// Reads an array like [`list`], and also refuses the `misplaced` keys.
pub(crate) fn list_without<'a, const N: usize, T>(
    json: &'a str,
    what: &'static str,
    keys: &'static [&'static str; N],
    misplaced: &[Misplaced],
    mut convert: impl FnMut(usize, [Option<&'a str>; N]) -> Result<T, PayloadError>,
) -> Result<Vec<T>, PayloadError> {
    let check = SlipCheck { misplaced, problem: OnceCell::new() };
    list_with(json, what, Keys { known: keys, others: Others::Checked(&check) }, |index, fields| {
        match check.problem.get() {
            Some(problem) => Err(slip_in(what, index, problem)),
            None => convert(index, fields),
        }
    })
}

/// Returns the error for a slip in an element of the array `what`.
pub(crate) fn slip_in(what: &str, index: usize, problem: &str) -> PayloadError {
    PayloadError::Slip { problem: format!("{what}[{index}]: {problem}") }
}

/// The keys to read from an object.
#[derive(Clone, Copy)]
pub(crate) struct Keys<'u, const N: usize> {
    pub known: &'static [&'static str; N],
    pub others: Others<'u>,
}

/// What happens to the other keys of an object, before it is converted.
#[derive(Clone, Copy)]
pub(crate) enum Others<'u> {
    Ignored,
    Checked(&'u SlipCheck<'u>),
    /// The cell gets the first one.
    Reported(&'u OnceCell<String>),
}

pub(crate) struct SlipCheck<'u> {
    misplaced: &'u [Misplaced],
    /// Describes the first slip whose value would be lost.
    problem: OnceCell<String>,
}

/// Reads an array like [`list`], but leaves the other keys to the caller.
pub(crate) fn list_with<'a, const N: usize, T>(
    json: &'a str,
    what: &'static str,
    keys: Keys<'_, N>,
    mut convert: impl FnMut(usize, [Option<&'a str>; N]) -> Result<T, PayloadError>,
) -> Result<Vec<T>, PayloadError> {
    let convert = |index, fields| {
        if index == UNCOUNTED_ELEMENTS {
            check_length(json, what)?;
        }
        // A list with a syntax error cannot be counted.
        limits::check_element_count(what, index + 1)?;
        convert(index, fields)
    };
    let mut failure = None;
    let mut deserializer = serde_json::Deserializer::from_str(json);
    let list = List { keys, convert, failure: &mut failure };
    let result = deserializer.deserialize_seq(list).and_then(|v| deserializer.end().map(|()| v));
    match (result, failure) {
        (_, Some(failure)) => Err(failure),
        (Ok(list), None) => Ok(list),
        (Err(error), None) => {
            let problem = unquoted(&error);
            Err(PayloadError::NotAList { what, problem })
        }
    }
}

/// Reads a JSON object. Returns for each key in `keys` the raw text of its value, or `None` if the key is missing. If a
/// key occurs several times, returns its last value. Returns [`PayloadError::NotAnObject`] if the text is not a JSON
/// object.
pub fn read_object<'a, const N: usize>(
    json: &'a str,
    keys: &'static [&'static str; N],
) -> Result<[Option<&'a str>; N], PayloadError> {
    object_with(json, Keys { known: keys, others: Others::Ignored })
}

/// Reads a JSON object like [`read_object`]. Also describes its first [slip](crate::slips), for which the caller
/// should refuse it.
pub fn read_checked<'a, const N: usize>(
    json: &'a str,
    keys: &'static [&'static str; N],
    misplaced: &[Misplaced],
) -> Result<([Option<&'a str>; N], Option<String>), PayloadError> {
    let check = SlipCheck { misplaced, problem: OnceCell::new() };
    let fields = object_with(json, Keys { known: keys, others: Others::Checked(&check) })?;
    Ok((fields, check.problem.into_inner()))
}

fn object_with<'a, const N: usize>(json: &'a str, keys: Keys<'_, N>) -> Result<[Option<&'a str>; N], PayloadError> {
    let mut deserializer = serde_json::Deserializer::from_str(json);
    Fields(keys)
        .deserialize(&mut deserializer)
        .and_then(|fields| deserializer.end().map(|()| fields))
        .map_err(|error| PayloadError::NotAnObject { problem: unquoted(&error) })
}

/// Returns the text of a serde error without values from the JSON text, which may be secret.
pub(crate) fn unquoted(error: &serde_json::Error) -> String {
    match error.classify() {
        // Replace serde's message about a value of the wrong type, because it quotes the value.
        serde_json::error::Category::Data => {
            format!("wrong type at line {} column {}", error.line(), error.column())
        }
        _ => error.to_string(),
    }
}

struct List<'f, const N: usize, F> {
    keys: Keys<'f, N>,
    convert: F,
    failure: &'f mut Option<PayloadError>,
}

impl<'a, const N: usize, T, F> Visitor<'a> for List<'_, N, F>
where
    F: FnMut(usize, [Option<&'a str>; N]) -> Result<T, PayloadError>,
{
    type Value = Vec<T>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'a>>(mut self, mut seq: A) -> Result<Vec<T>, A::Error> {
        let mut list = Vec::new();
        while let Some(fields) = seq.next_element_seed(Fields(self.keys))? {
            match (self.convert)(list.len(), fields) {
                Ok(item) => list.push(item),
                Err(failure) => {
                    *self.failure = Some(failure);
                    return Err(A::Error::custom("refused"));
                }
            }
        }
        Ok(list)
    }
}

/// Makes serde read the raw values of these keys from a JSON object.
struct Fields<'u, const N: usize>(Keys<'u, N>);

impl<'a, const N: usize> DeserializeSeed<'a> for Fields<'_, N> {
    type Value = [Option<&'a str>; N];

    fn deserialize<D: Deserializer<'a>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_map(self)
    }
}

impl<'a, const N: usize> Visitor<'a> for Fields<'_, N> {
    type Value = [Option<&'a str>; N];

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut fields = [None; N];
        let (mut suspect, mut slips) = (None, Vec::<Suspect>::new());
        while let Some(field) = map.next_key_seed(Key { keys: &self.0, suspect: &mut suspect })? {
            let value: &'a RawValue = map.next_value()?;
            if let Some(slot) = field.and_then(|at| fields.get_mut(at)) {
                *slot = Some(value.get());
            } else if let Some(new) = suspect.take()
                && !new.slip.is_unset(value.get())
                && slips.iter().all(|earlier| earlier.slip != new.slip)
            {
                slips.push(new);
            }
        }
        if !slips.is_empty() {
            self.report(&slips, &fields);
        }
        Ok(fields)
    }
}

impl<const N: usize> Fields<'_, N> {
    #[cold]
    fn report(&self, slips: &[Suspect], fields: &[Option<&str>; N]) {
        let has =
            |key: &str| self.0.known.iter().zip(fields).any(|(known, raw)| *known == key && not_null(*raw).is_some());
        let lost = slips.iter().find(|suspect| !matches!(suspect.slip, Slip::Misspelt(meant) if has(meant)));
        if let (Others::Checked(check), Some(Suspect { key, slip })) = (self.0.others, lost) {
            check.problem.get_or_init(|| slip.problem("key", key));
        }
    }
}

/// A key that is a slip, unless its value or the rest of its object shows that nothing is lost.
struct Suspect {
    key: String,
    slip: Slip<'static>,
}

/// Makes serde read a key of a JSON object as its position in this list, or as `None` if the list does not contain the
/// key.
struct Key<'u, const N: usize> {
    keys: &'u Keys<'u, N>,
    suspect: &'u mut Option<Suspect>,
}

impl<'a, const N: usize> DeserializeSeed<'a> for Key<'_, N> {
    type Value = Option<usize>;

    fn deserialize<D: Deserializer<'a>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_bytes(self)
    }
}

impl<const N: usize> Visitor<'_> for Key<'_, N> {
    type Value = Option<usize>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a key")
    }

    // Reads the key of a JSON object as bytes, because a key with a lone surrogate is valid JSON, but not valid
    // Unicode.
    fn visit_bytes<E: Error>(self, key: &[u8]) -> Result<Self::Value, E> {
        let position = self.keys.known.iter().position(|wanted| wanted.as_bytes() == key);
        if position.is_none() {
            self.note_other(key);
        }
        Ok(position)
    }

    fn visit_str<E: Error>(self, key: &str) -> Result<Self::Value, E> {
        self.visit_bytes(key.as_bytes())
    }
}

impl<const N: usize> Key<'_, N> {
    #[cold]
    fn note_other(self, key: &[u8]) {
        match self.keys.others {
            Others::Ignored => {}
            Others::Reported(first) => _ = first.get_or_init(|| String::from_utf8_lossy(key).into_owned()),
            Others::Checked(check) => {
                let key = String::from_utf8_lossy(key);
                let slip = Slip::find(&key, self.keys.known, check.misplaced);
                *self.suspect = slip.map(|slip| Suspect { key: key.into_owned(), slip });
            }
        }
    }
}

/// Returns `None` if the JSON value is `null`, and otherwise the value itself.
pub fn not_null(raw: Option<&str>) -> Option<&str> {
    raw.filter(|raw| *raw != "null")
}

/// Returns the text of a JSON string. Returns `None` if the JSON value is not a string, or is a string with a lone
/// surrogate.
pub fn text(raw: &str) -> Option<Cow<'_, str>> {
    let inner = raw.strip_prefix('"')?.strip_suffix('"')?;
    if inner.as_bytes().contains(&b'\\') {
        serde_json::from_str::<String>(raw).ok().map(Cow::Owned)
    } else {
        Some(Cow::Borrowed(inner))
    }
}

/// The problem of a value that [`partition_name`] refuses.
pub const NO_PARTITION_NAME: &str = "partition must be a string or an integer";

/// Returns the text of a JSON string, or all digits of an integer. So `7`, `7.0` and `"7"` name the same partition.
pub fn partition_name(raw: &str) -> Option<Cow<'_, str>> {
    text(raw).or_else(|| {
        let integer = raw.strip_suffix(".0").unwrap_or(raw);
        let digits = integer.strip_prefix('-').unwrap_or(integer);
        digits.bytes().all(|byte| byte.is_ascii_digit()).then_some(Cow::Borrowed(integer))
    })
}

/// Reads the optional member `partition` of a push like [`partition_name`].
pub(crate) fn partition_or_default(raw: Option<&str>) -> Result<Cow<'_, str>, &'static str> {
    let Some(raw) = not_null(raw) else { return Ok(Cow::Borrowed(crate::names::DEFAULT_PARTITION)) };
    partition_name(raw).ok_or(NO_PARTITION_NAME)
}

/// Returns the text of a JSON string like [`text`], but replaces lone surrogates by U+FFFD.
pub(crate) fn lossy_text(raw: &str) -> Option<Cow<'_, str>> {
    struct Bytes;
    impl Visitor<'_> for Bytes {
        type Value = String;
        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("a string")
        }
        fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<String, E> {
            Ok(String::from_utf8_lossy(bytes).into_owned())
        }
    }
    raw.strip_prefix('"')?;
    text(raw).or_else(|| serde_json::Deserializer::from_str(raw).deserialize_bytes(Bytes).ok().map(Cow::Owned))
}
