//! `queen push` and `queen tail`. Like `queen dlq`, they connect to PostgreSQL with their user's login.

mod interrupt;
mod member;
mod push;
mod tail;
mod warnings;

pub use push::Push;
pub use tail::Tail;
