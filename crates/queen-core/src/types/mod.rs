//! Gives each kind of number its own type, so that the compiler refuses a group for a partition, or a duration for a time.
//!
//! Only code that stores a value, or exchanges it with PostgreSQL or a user, calls `raw`. `cargo xtask layers` refuses
//! that call in `src/broker/`.

mod id;
mod micros;
mod number;
pub mod of;
mod offset;
mod time;

pub use id::{DeadLetterId, FlowId, Id, KindHash, LeaseId, MessageId, PartitionId, PlanId, TenantId, TraceId};
pub use micros::Micros;
pub use number::{GroupNo, Number, PartitionNo, QueueNo};
pub use offset::Offset;
pub use time::{Moment, Steady, Timestamp};
