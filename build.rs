//! Stops a build by cargo-pgrx before it has copied a file.
//!
//! cargo-pgrx takes an extension's SQL from the macros of pgrx. queen's is in `sql/`, so cargo-pgrx would install an
//! extension without functions and without updates, even over a working one.

fn main() {
    println!("cargo::rerun-if-env-changed=CARGO_PGRX");
    if std::env::var_os("CARGO_PGRX").is_some() {
        println!(
            "cargo::error=cargo-pgrx would install queen without its SQL. Run `make package`, or `make install`, \
             which respects PG_CONFIG and DESTDIR: see docs/guides/install.md"
        );
    }
}
