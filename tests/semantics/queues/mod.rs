//! Options and defaults.

mod chosen_options;
mod compatibility;
mod ineffective_rules;
mod kept_history;
mod options;
mod recommended_defaults;
mod similar_names;
