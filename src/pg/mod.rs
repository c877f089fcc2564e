//! Safe Rust wrappers for PostgreSQL's C functions. In this crate, only the module `pg` may contain `unsafe` blocks.
//!
//! Each folder uses only those before it: `process`, `values`, `shared`, `commit`, `calls`, `rows`.

pub mod calls;
pub mod commit;
pub mod process;
pub mod rows;
pub mod shared;
pub mod shared_memory;
pub mod values;
