//! Writes jobs, events and results as JSON, and refuses those that would not arrive as they are.
//!
//! A job is read back as its worker would read it. The readers of an event or a result have types of their own, so these
//! are checked only for what JSON loses.

use super::arguments::decode_job;
use super::difference::{Problem, changed, difference};
use super::jsonb::as_jsonb;
use super::shape::Shape;
use crate::common::panic::catch;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde::ser::Error as _;
use serde_json::value::{RawValue, to_raw_value};
use serde_json::{Error, Value};
use std::mem::discriminant;

const NOT_FINITE: &str = "is NaN or infinite, which JSON would turn into null; use None, or a text";
const REPEATED_KEY: &str = "occurs twice with different values, and JSON would keep only one; give each its own key";
const BAD_KEY: &str = "has a key that JSON cannot write; use texts or numbers as keys, or a list of pairs";
const HAS_NUL: &str = "has the character NUL, which PostgreSQL cannot store; remove it, or encode the text";

/// How a function of the broker takes its JSON.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum SentAs {
    Text,
    Jsonb,
}

pub(crate) struct Encoded {
    pub json: Box<RawValue>,
    /// Whether it must be cast to `jsonb`, which merges repeated keys, and refuses raw JSON that the broker could not read.
    pub needs_jsonb: bool,
}

pub(crate) fn encode_job<J: Serialize + DeserializeOwned>(job: &J, sent_as: SentAs) -> Result<Encoded, Error> {
    let sent = Shape::of(job)?;
    let mut findings = Findings::of(&sent).map_err(Error::custom)?;
    let mut json = to_raw_value(&sent)?;
    if findings.needs_jsonb || sent_as == SentAs::Jsonb {
        json = RawValue::from_string(as_jsonb(&json))?;
    }
    catch(|| read_back(job, &sent, json.get()))
        .unwrap_or_else(|_| Err(Error::custom("its own worker could not read it: its Deserialize panics")))
        // A type can undo a loss, as one that reads null as NaN does. So this only explains a failure.
        .map_err(|error| findings.loss.take().map_or(error, Error::custom))?;
    Ok(Encoded { json, needs_jsonb: findings.needs_jsonb })
}

fn read_back<J: Serialize + DeserializeOwned>(job: &J, sent: &Shape, json: &str) -> Result<(), Error> {
    let read = decode_job::<J>(json).map_err(|error| {
        // The caller has never seen the JSON, so a position in it would not help.
        let text = error.to_string();
        Error::custom(format!("its own worker could not read it: {}", text.split(" at line ").next().unwrap_or(&text)))
    })?;
    let arrived = Shape::of(&read)?;
    // A value that differs from itself cannot be compared, as one that is encrypted with a nonce.
    let is_comparable = || Shape::of(&read).is_ok_and(|again| difference(&arrived, &again).is_none());
    let problem = match discriminant(job) == discriminant(&read) {
        true => difference(sent, &arrived).filter(|_| is_comparable()),
        false => Some(changed()),
    };
    problem.map_or(Ok(()), |problem| Err(Error::custom(problem)))
}

pub(crate) fn encode_event(event: &impl Serialize) -> Result<Encoded, Error> {
    let shape = Shape::of(event)?;
    match Findings::of(&shape) {
        Ok(Findings { loss: None, needs_jsonb }) => Ok(Encoded { json: to_raw_value(&shape)?, needs_jsonb }),
        Ok(Findings { loss: Some(problem), .. }) | Err(problem) => Err(Error::custom(problem)),
    }
}

/// Returns what JSON would lose of a value.
pub(super) fn loss_in(shape: &Shape) -> Option<Problem> {
    Findings::of(shape).ok()?.loss
}

#[derive(Default)]
struct Findings {
    /// The first part that JSON loses.
    loss: Option<Problem>,
    needs_jsonb: bool,
}

impl Findings {
    /// Fails if the value cannot be stored at all.
    fn of(shape: &Shape) -> Result<Self, Problem> {
        let mut found = Self::default();
        match shape.unwrapped() {
            Shape::F32(bits) if !f32::from_bits(*bits).is_finite() => found.loss = Some(Problem::new(NOT_FINITE)),
            Shape::F64(bits) if !f64::from_bits(*bits).is_finite() => found.loss = Some(Problem::new(NOT_FINITE)),
            Shape::Text(text) if text.contains('\0') => return Err(Problem::new(HAS_NUL)),
            Shape::Char('\0') => return Err(Problem::new(HAS_NUL)),
            Shape::Raw(_, json) => found.needs_jsonb = !is_ordinary(json),
            Shape::Variant(_, name, Some(inner)) => found.add(inner, |problem| problem.at_name(name))?,
            Shape::List(items) | Shape::Tuple(_, items) => {
                for (n, item) in items.iter().enumerate() {
                    found.add(item, |problem| problem.at_index(n))?;
                }
            }
            Shape::Object(_, entries) => found.add_entries(entries)?,
            _ => {}
        }
        Ok(found)
    }

    fn add(&mut self, part: &Shape, place: impl Fn(Problem) -> Problem) -> Result<(), Problem> {
        let Self { loss, needs_jsonb } = Self::of(part).map_err(&place)?;
        self.needs_jsonb |= needs_jsonb;
        if let (None, Some(loss)) = (&self.loss, loss) {
            self.loss = Some(place(loss));
        }
        Ok(())
    }

    fn add_entries(&mut self, entries: &[(Shape, Shape)]) -> Result<(), Problem> {
        let mut by_text = Vec::with_capacity(entries.len());
        for (key, value) in entries {
            let text = key.as_key().ok_or_else(|| Problem::new(BAD_KEY))?;
            if text.contains('\0') {
                return Err(Problem::new(HAS_NUL));
            }
            self.add(value, |problem| problem.at_key(key))?;
            by_text.push((text, key, value));
        }
        by_text.sort_by(|one, other| one.0.cmp(&other.0));
        for pair in by_text.windows(2).filter(|pair| pair[0].0 == pair[1].0) {
            self.needs_jsonb = true;
            if serde_json::to_string(pair[0].2).ok() != serde_json::to_string(pair[1].2).ok() {
                self.loss.get_or_insert_with(|| Problem::new(REPEATED_KEY).at_key(pair[0].1));
            }
        }
        Ok(())
    }
}

/// Returns whether raw JSON has the same length after it is read and written, which it has not with a repeated key.
fn is_ordinary(json: &str) -> bool {
    serde_json::from_str::<Value>(json).is_ok_and(|value| value.to_string().len() == json.len())
}
