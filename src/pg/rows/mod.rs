//! Reads and writes queen's tables without SQL.

mod direct_writer;
pub mod index_scan;
pub mod invalidation;
pub mod reserve;
mod scan_state;
pub mod table;
pub mod table_layout;
pub mod table_shape;
pub mod table_size;
mod table_writer;
pub mod unique_row;
