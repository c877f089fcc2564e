//! The fuzz target for connection strings. A unit test of `queen-connect` also calls it, so that CI needs no fuzzer.

use super::{Environment, Settings};

/// Any text is read or refused without a panic. Neither an error nor the address shows a password that stands before it.
pub fn connection_string(data: &[u8]) {
    const PASSWORD: &str = "kw7Zq2xVb9";
    let text = String::from_utf8_lossy(data);
    if text.contains(PASSWORD) {
        return;
    }
    for start in ["", "postgresql://", &format!("postgresql://u:{PASSWORD}@"), &format!("password={PASSWORD} ")] {
        let shown = match Settings::read(&format!("{start}{text}"), &Environment::default()) {
            Ok(settings) => settings.address(),
            Err(error) => error.to_string(),
        };
        assert!(!shown.contains(PASSWORD), "{start}{text}: {shown}");
    }
}
