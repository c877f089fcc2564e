//! Reads the JSON of pushes, acknowledgments, timers and transactions.

mod ack_requests;
mod acks;
mod items;
mod operations;
mod timers;

pub use ack_requests::{AckRequest, parse_ack_requests};
pub use acks::{AckItem, parse_acks};
pub use items::{PUSH_OPTIONS, PushItem, PushOptions};
pub use items::{parse_http_items, parse_items_with_options, parse_items_with_producer, parse_push_items};
pub use operations::{Operation, TransactionRequest, parse_transaction};
pub use timers::{MAX_TIMER_OPERATIONS, TimerMessage, TimerOperation, parse_timers};
