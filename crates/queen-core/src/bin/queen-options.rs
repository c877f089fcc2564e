//! Prints the declarations of the queue options as JSON, for `cargo xtask schema`.

use std::io::Write;

fn main() -> std::io::Result<()> {
    writeln!(std::io::stdout(), "{}", queen_core::options::describe())
}
