//! Calls from SQL into Rust, and from Rust into SQL or a background worker.

mod argument_limits;
pub mod citus;
pub mod cursor_openers;
pub mod function_arguments;
pub mod function_call;
mod jit;
pub mod json_path;
pub mod optional_turn;
pub mod privilege;
pub mod procedure;
pub mod roles;
pub mod spi;
pub mod worker;
pub mod yielding;
