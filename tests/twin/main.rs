//! Each scenario runs against a job table with `SKIP LOCKED`, and against queen's two kinds of partition. It returns what
//! a user would see, and that must be the same. A difference that stays must stand in `docs/guarantees.md`.

mod answers;
mod decoding;
mod memory;
mod triggers;
mod twin;
mod two_phase;
mod visibility;
mod waits;
