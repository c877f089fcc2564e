#![no_main]
#[path = "../connection_string.rs"]
mod body;

use queen_connect::{Environment, Settings};

libfuzzer_sys::fuzz_target!(|data: &[u8]| body::connection_string(data));
