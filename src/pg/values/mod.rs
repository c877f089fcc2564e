//! PostgreSQL's values and rows, as Rust reads and builds them.

pub mod column;
pub mod datum;
pub mod hash;
pub mod jsonb;
pub mod row;
pub mod sorter;
pub mod timestamp;
mod varlena;
