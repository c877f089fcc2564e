//! Delivers a cancel, and then a terminate, at each distinct interrupt check beneath the public functions, the commit and
//! the background workers. Nothing but the interrupted transaction may suffer.
//!
//! `interrupter.c` runs inside PostgreSQL, and interrupts a statement at the first check that has not had that interrupt
//! yet. `sweep.rs` repeats the statement until it gets through, and `scene.rs` has what must hold after each interrupt.
//! Without `QUEEN_LONG=1`, each test takes only a sample.

mod calls;
mod commits;
mod interrupter;
mod scene;
mod sweep;
mod workers;
