//! Options and defaults.

mod chosen_options;
mod ineffective_rules;
mod kept_history;
mod options;
mod presets;
mod recommended_defaults;
mod safe_by_default;
mod similar_names;
mod stored_queues;
