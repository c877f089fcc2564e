//! Safe Rust wrappers for PostgreSQL's C functions. In this crate, only the module `pg` may contain `unsafe` blocks.
//!
//! Each folder uses only those before it: `process`, `values`, `shared`, `commit`, `calls`, `rows`.
//!
//! pgrx inlines about 2 kB of error handling into each call of PostgreSQL. So a wrapper with many callers makes its calls in a
//! function that is neither generic nor inlined.

pub mod calls;
pub mod commit;
pub mod process;
pub mod rows;
pub mod shared;
pub mod shared_memory;
pub mod values;
