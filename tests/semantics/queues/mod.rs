//! Options and defaults.

mod chosen_options;
mod compatibility;
mod options;
mod recommended_defaults;
mod similar_names;
