//! Decodes a job, and warns of the arguments that its type drops.

use crate::envelope::Envelope;
use crate::job::Job;
use crate::log::{Escaped, Warned};
use serde_ignored::Path;
use tracing::warn;

const MAX_NAME_BYTES: usize = 100;

pub(super) fn decode<J: Job>(envelope: &Envelope, warned: &Warned) -> Result<J, serde_json::Error> {
    let (mut json, mut dropped) = (serde_json::Deserializer::from_str(envelope.payload.get()), Vec::new());
    let job = serde_ignored::deserialize(&mut json, |path| match path {
        // Deeper keys can be data.
        Path::Map { parent, key } if is_top(parent) => dropped.push(key),
        _ => {}
    });
    // serde_ignored refuses some keys of maps that serde_json accepts, such as floats.
    let Ok(job) = job else { return crate::decode::from_json(envelope.payload.get()) };
    for name in dropped.iter().map(|name| &name[..name.floor_char_boundary(MAX_NAME_BYTES)]) {
        if warned.insert(name) {
            warn!("the job `{}` has no argument `{}` in this worker, and runs without it", J::NAME, Escaped(name));
        }
    }
    Ok(job)
}

fn is_top(path: &Path<'_>) -> bool {
    match path {
        Path::Root => true,
        Path::Some { parent } | Path::NewtypeStruct { parent } => is_top(parent),
        _ => false,
    }
}
