//! Decodes a job, unless its type would drop one of its arguments. `vectors/arguments.json` holds all libraries to one rule.
//!
//! The arguments are the members of the payload that are not null, and those of an enum's variant. serde drops unknown ones
//! in silence, and behind `flatten` or a tag, no deserializer can watch it. So this module tries whether the type reads them.

use super::decode::job_from_json;
use super::difference::difference;
use super::no_arguments::{Members, fields_of, members_of};
use super::shape::Shape;
use crate::common::panic::catch;
use serde::Serialize;
use serde::de::{DeserializeOwned, Error as _};
use serde_json::value::RawValue;
use serde_json::{Error, Value};
use std::collections::BTreeMap;

const MAX_NAME_BYTES: usize = 100;

pub(crate) fn decode_job<J: Serialize + DeserializeOwned>(json: &str) -> Result<J, Error> {
    let (job, arguments, fields) = (job_from_json::<J>(json), arguments_in(json), fields_of::<J>());
    let unknown = match (&job, fields) {
        (Ok(_), Some(fields)) if are_declared(&arguments, fields) => None,
        (Ok(job), _) => {
            let shape = shape_of(job);
            Trial { json, job, shape: &shape }.unknown_among(arguments, &shape)
        }
        // serde's error for a unit struct names no argument.
        (Err(_), Some([])) => arguments.into_keys().next(),
        (Err(_), _) => None,
    };
    match unknown {
        Some(name) => {
            Err(Error::custom(format!("unknown field `{}`", &name[..name.floor_char_boundary(MAX_NAME_BYTES)])))
        }
        None => job,
    }
}

fn arguments_in(json: &str) -> Members<'_> {
    let mut members = members_of(json).unwrap_or_default();
    members.retain(|_, value| value.get() != "null");
    members
}

/// Decides the usual case without a trial. An enum with `tag` and `content` looks like a struct with these two fields.
fn are_declared(arguments: &Members<'_>, fields: &[&str]) -> bool {
    let has = |start| arguments.values().any(|value| value.get().starts_with(start));
    let may_be_enum = fields.len() == 2 && has('"') && has('{');
    !may_be_enum && arguments.keys().all(|name| fields.contains(&name.as_str()))
}

/// A program that only runs a job may have no working `Serialize` for it.
fn shape_of(job: &impl Serialize) -> Shape {
    catch(|| Shape::of(job)).ok().and_then(Result::ok).unwrap_or(Shape::None)
}

struct Trial<'a, J> {
    json: &'a str,
    job: &'a J,
    shape: &'a Shape,
}

impl<J: Serialize + DeserializeOwned> Trial<'_, J> {
    /// `part` is what the job has made of the object with these arguments.
    fn unknown_among(&self, arguments: Members<'_>, part: &Shape) -> Option<String> {
        let entries = match part.unwrapped() {
            Shape::Raw(..) => return None,
            Shape::Variant(_, _, content) => return self.unknown_in(arguments.values().next()?, content.as_ref()?),
            Shape::Object(_, entries) => &entries[..],
            _ => &[],
        };
        let written: BTreeMap<_, _> = entries.iter().filter_map(|entry| Some((entry.0.as_key()?, entry))).collect();
        let is_kept = |name: &str, given: &RawValue| match written.get(name) {
            Some((Shape::Field(_), value)) => {
                serde_json::to_value(value).is_ok_and(|value| given.get().parse::<Value>().ok() == Some(value))
            }
            in_map => in_map.is_some(),
        };
        let unknown = arguments.iter().find(|(name, given)| !is_kept(name, given) && !self.reads(name, given));
        unknown.map(|(name, _)| name.clone()).or_else(|| match (part.unwrapped(), entries) {
            (Shape::Object(name, _), [(_, Shape::Variant(tagged, _, None)), (key, content)]) if name == tagged => {
                self.unknown_in(arguments.get(&*key.as_key()?)?, content)
            }
            _ => None,
        })
    }

    fn unknown_in(&self, object: &RawValue, part: &Shape) -> Option<String> {
        self.unknown_among(arguments_in(object.get()), part)
    }

    /// Repeats the argument with an odd value. A type that reads it then fails with `duplicate field`, or changes.
    fn reads(&self, name: &str, given: &RawValue) -> bool {
        // The value is a slice of the payload.
        let end = given.get().as_ptr().addr() - self.json.as_ptr().addr() + given.get().len();
        let (before, after) = self.json.split_at(end);
        let differs = |json: &str| {
            job_from_json::<J>(json).map(|other| {
                let is_other_variant = std::mem::discriminant(self.job) != std::mem::discriminant(&other);
                is_other_variant || difference(self.shape, &shape_of(&other)).is_some()
            })
        };
        match differs(&format!("{before},{}:[[{{}}]]{after}", Value::from(name))) {
            // A default such as a new id changes the job anyway.
            Ok(has_changed) => has_changed && differs(self.json).is_ok_and(|changes_anyway| !changes_anyway),
            Err(_) => true,
        }
    }
}
