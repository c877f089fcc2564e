//! The data of jobs, and its JSON.

pub(crate) mod arguments;
pub(crate) mod decode;
mod difference;
pub(crate) mod encode;
pub(crate) mod envelope;
pub(crate) mod floats;
pub(crate) mod headers;
mod jsonb;
mod no_arguments;
pub(crate) mod outcomes;
pub(crate) mod returned;
mod shape;
