//! Configures the format and the levels of the log.

use crate::config::{Config, LogFormat};
use tracing_subscriber::EnvFilter;
use tracing_subscriber::filter::LevelFilter;

pub fn start(config: &Config) -> Result<(), String> {
    let filter = filter(&config.log)?;
    let log = tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr).with_target(false);
    let started = match config.log_format {
        LogFormat::Json => log.json().flatten_event(true).try_init(),
        LogFormat::Text => log.try_init(),
    };
    started.map_err(|e| e.to_string())
}

fn filter(text: &str) -> Result<EnvFilter, String> {
    // Refuse a misspelt log level, because `EnvFilter` would take it for a module name and log nothing else.
    let is_level = |word: &str| word.parse::<LevelFilter>().is_ok();
    let words = text.split(',').map(str::trim).filter(|word| !word.is_empty());
    let has_invalid_level = words.into_iter().any(|word| !word.contains(['=', '[']) && !is_level(word));
    EnvFilter::try_new(text).ok().filter(|_| !has_invalid_level).ok_or_else(|| {
        format!(
            "QUEEN_LOG is {text}, but the levels are error, warn, info, debug, trace and off; \
             queen_sidecar=debug sets the level of a module"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unknown_levels_are_refused() {
        for good in ["info", "WARN", "off", "queen_sidecar=debug,warn", "info,hyper=error", "queen_sidecar=trace"] {
            assert!(filter(good).is_ok(), "{good}");
        }
        for bad in ["loud", "verbose", "info,loud", "queen_sidecar=loud"] {
            let error = filter(bad).unwrap_err();
            assert!(error.contains("error, warn, info, debug, trace"), "{bad}: {error}");
        }
    }
}
