//! The state of the whole database: its version, its defaults and its restore.

pub mod added_columns;
pub mod hold;
pub mod http_preset;
pub mod restored_table;
pub mod version_history;
