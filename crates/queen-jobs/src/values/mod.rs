//! The data of jobs, and its JSON.

pub(crate) mod decode;
pub(crate) mod envelope;
pub(crate) mod floats;
pub(crate) mod headers;
mod no_arguments;
pub(crate) mod outcomes;
pub(crate) mod returned;
