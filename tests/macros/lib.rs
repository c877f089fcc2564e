//! Attributes that take the place of `#[tokio::test]`, and choose the engine of the test's queues.
//!
//! ```text
//! #[queen_tests::on_both_engines]
//! async fn a_lease_ends() { … }       // the tests a_lease_ends::ordered and a_lease_ends::parallel
//! ```
//!
//! Arguments go to `tokio::test`: `#[on_ordered_engine(flavor = "multi_thread")]`.

use proc_macro::{TokenStream, TokenTree};

/// Runs a test twice: with all partitions ordered, and with all partitions parallel.
#[proc_macro_attribute]
pub fn on_both_engines(arguments: TokenStream, function: TokenStream) -> TokenStream {
    tests_on(&["Ordered", "Parallel"], &arguments, function)
}

/// Runs a test with all partitions ordered.
#[proc_macro_attribute]
pub fn on_ordered_engine(arguments: TokenStream, function: TokenStream) -> TokenStream {
    tests_on(&["Ordered"], &arguments, function)
}

/// Runs a test with all partitions parallel.
#[proc_macro_attribute]
pub fn on_parallel_engine(arguments: TokenStream, function: TokenStream) -> TokenStream {
    tests_on(&["Parallel"], &arguments, function)
}

/// Returns the function, and a module of the same name with one test for each engine.
fn tests_on(engines: &[&str], arguments: &TokenStream, mut function: TokenStream) -> TokenStream {
    let is_fn = |token: &TokenTree| matches!(token, TokenTree::Ident(word) if word.to_string() == "fn");
    let name = function.clone().into_iter().skip_while(|token| !is_fn(token)).nth(1).expect("an async function");
    let test = |engine: &&str| {
        format!(
            "#[tokio::test({arguments})]
             async fn {}() {{ queen_tests::Engine::{engine}.run(Box::pin(super::{name}())).await }}",
            engine.to_lowercase()
        )
    };
    let module = format!("mod {name} {{ {} }}", engines.iter().map(test).collect::<String>());
    function.extend(module.parse::<TokenStream>().expect("valid Rust"));
    function
}
