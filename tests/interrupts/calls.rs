//! Interrupts each public function and procedure.
//!
//! The calls are those of the test of idle keys, which must have one for each function, and those of `cases.txt`.

use crate::interrupter::Interrupt;
use crate::sweep::{Script, Sweep, Target, is_chosen, large_pushes};
use queen_tests::headers;
use queen_tests::session::Session;
use queen_tests::shop::{self, Case};
use std::collections::BTreeSet;

const OWN_CASES: &str = "tests/interrupts/cases.txt";

/// The cases of a short run.
const SAMPLE: &[&str] = &["push_batch", "erase, an empty partition"];

/// Pushes that are still in the session's memory when the call begins.
const PENDING_PUSHES: &str = "
    SELECT queen.push('orders', '1', 'order-100', 'pending'), queen.push('orders', '2', 'new-8'),
           queen.push('orders', '3', 'order-9', delay => '1 hour', timer_key => 'reminder'),
           queen.push_to_flow('<flow>', 'orders', '4', 'order-12')";

async fn public_functions(sweep: &Sweep) -> BTreeSet<String> {
    let session = Session::open(&sweep.cluster, &sweep.cluster.fresh_database().await).await;
    session.rows(shop::PUBLIC_FUNCTIONS).await.into_iter().flatten().flatten().collect()
}

fn cases_of(functions: &BTreeSet<String>) -> Vec<Case> {
    let mut cases = shop::read_cases(shop::CASES);
    cases.retain(|case| functions.contains(case.subject()));
    for header in headers::all().iter().filter(|header| functions.contains(&header.function)) {
        if cases.iter().all(|case| case.name != header.function) {
            cases.extend(shop::call_of_header(header).map(|sql| Case::new(&header.function, &sql)));
        }
    }
    cases.extend(shop::read_cases(OWN_CASES));
    cases
}

async fn interrupt_case(sweep: &mut Sweep, case: &Case) -> Vec<Interrupt> {
    let call = &*sweep.placeholders.replace_in(&case.sql);
    let pending = sweep.placeholders.replace_in(PENDING_PUSHES);
    let large = [large_pushes("orders", "'order-100'"), large_pushes("orders", "delay => '1 hour'"), pending.clone()]
        .join("; ");
    let mut scripts = Vec::new();
    // The procedures commit, which they cannot do within a larger transaction.
    if !call.starts_with("CALL") {
        scripts.push(("after_begin", Script::AfterBegin { earlier: &pending, call }));
        // In the same series, so that it adds only the checks of temporary files.
        scripts.push(("after_begin", Script::AfterBegin { earlier: &large, call }));
        scripts.push(("caught", Script::Caught { earlier: "SELECT", call }));
    }
    // This comes last, because only this script lets the call change the database.
    scripts.push(("autocommit", Script::Autocommit(call)));

    let mut scene = sweep.scene(&case.before).await;
    let mut interrupts = Vec::new();
    for (series, script) in scripts {
        // A terminate costs a new session, so all scripts share them, and most are delivered beside pending pushes.
        let target = Target {
            name: &case.name,
            cancel_series: series,
            terminate_series: "calls",
            function: case.subject(),
            script,
        };
        interrupts.extend(sweep.interrupt_each_check(&mut scene, target).await);
    }
    sweep.close(scene, &case.name).await;
    interrupts
}

#[tokio::test]
async fn an_interrupted_call_harms_only_its_own_transaction() {
    let Some(mut sweep) = Sweep::start().await else { return };
    let functions = public_functions(&sweep).await;
    let cases = cases_of(&functions);
    for function in functions.iter().filter(|function| cases.iter().all(|case| case.subject() != *function)) {
        sweep.add_finding(format!("{function} has no call: add one to {}", shop::CASES));
    }

    let (mut chosen, mut swept, mut in_library) = (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    for case in cases.iter().filter(|case| is_chosen(&case.name, SAMPLE)) {
        chosen.insert(case.subject());
        for interrupt in interrupt_case(&mut sweep, case).await {
            swept.insert(case.subject());
            in_library.extend(interrupt.is_beneath_library().then(|| case.subject()));
        }
    }
    for function in chosen.difference(&swept) {
        sweep.add_finding(format!("{function} was never interrupted: add a call that does more to {OWN_CASES}"));
    }
    if in_library.is_empty() && std::env::var_os("QUEEN_CASES").is_none() {
        sweep.add_finding("the interrupter has never found queen's library on the stack".to_owned());
    }
    let (swept, all, in_library) = (swept.len(), functions.len(), in_library.len());
    sweep.finish(&format!("{swept} of {all} public functions ({in_library} with checks of their own in the library)"));
}
