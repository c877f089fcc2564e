//! `queen push` and `queen tail`. Like `queen dlq`, they connect to PostgreSQL with their user's login.

mod push;
mod tail;

pub use push::Push;
pub use tail::Tail;
