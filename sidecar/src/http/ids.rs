//! Parses ids in paths and query parameters.

use uuid::Uuid;

/// Parses a UUID as leniently as PostgreSQL, allowing upper case, braces, and extra or missing hyphens.
pub fn parse(text: &str) -> Option<Uuid> {
    let text = text.strip_prefix('{').and_then(|text| text.strip_suffix('}')).unwrap_or(text);
    Uuid::try_parse(&text.replace('-', "")).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_are_accepted_in_every_form_that_postgresql_accepts() {
        let id = Uuid::from_u128(0x01a2_8418_21c0_7e52_9142_0982_8ab9_f254);
        for text in [
            "01a28418-21c0-7e52-9142-09828ab9f254",
            "01A28418-21C0-7E52-9142-09828AB9F254",
            "01a2841821c07e52914209828ab9f254",
            "01a2-8418-21c0-7e52-9142-0982-8ab9-f254",
            "{01a28418-21c07e52-91420982-8ab9f254}",
        ] {
            assert_eq!(parse(text), Some(id), "{text}");
        }
        for text in ["", "x", "{01a28418-21c0-7e52-9142-09828ab9f254", "01a28418-21c0-7e52-9142-09828ab9f25"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
