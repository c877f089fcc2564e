//! Checks that the histories have used every queue option and every writing function of the installed extension.

use crate::reference::outcomes::Outcomes;
use std::collections::{BTreeMap, BTreeSet};

/// Options that no history sets, each with the reason.
const OPTIONS_LEFT_OUT: &[(&str, &str)] = &[
    ("requireDiscardApproval", "only refuses calls of operators, and changes no delivery"),
    ("replayTo", "is drawn and judged in neighbours.rs"),
];

/// Volatile functions that no history calls, with the reason.
const FUNCTIONS_LEFT_OUT: &[(&str, &str)] = &[
    (
        "background_problems dlq dlq_count dlq_effect dlq_failures dlq_list dlq_list_json dlq_stats due_json hold_reason \
         find_jobs has_handler has_work oldest_transaction status wait_changes",
        "only reads",
    ),
    (
        "ack_batch_json ack_many_json pop_json pop_matching_json renew_lease_json timers_json transaction_json",
        "is a call that the histories make, in the format of the HTTP API, which the layer http tests",
    ),
    (
        "delete_traces dlq_note process_once record_counts record_reveal record_trace report_worker set_actor_name",
        "writes only a table of its own, which no delivery reads",
    ),
    (
        "flow_members flow_state job_result wait_job",
        "only reads; the checks of outcomes and flows compare what it reads",
    ),
    ("declare_events dlq_plan_for pop_events", "is called and judged in neighbours.rs"),
    ("checkup job_setup problems stalls", "only reads"),
    ("cancel_after", "limits the logins of a router, and no role may call it"),
    ("dlq_request_discard dlq_approve_discard dlq_reject_discard", "are dlq_discard in two steps"),
    ("dlq_export dlq_record_reveal", "reads, and at most adds to the audit log"),
    ("declare_jobs keep_rate", "only chooses options, and stores them as configure does"),
    ("begin_background_work", "is a part of the procedures for housekeeping, and no role may call it"),
];

#[derive(Default)]
pub struct Coverage {
    /// How often each function has returned without an error.
    pub functions: BTreeMap<String, usize>,
    /// The values that `configure` has accepted for each option.
    pub options: BTreeMap<String, BTreeSet<String>>,
    /// What the flows that have ended have counted.
    pub flow_outcomes: Outcomes,
    /// How many ids have come to lead to another message.
    pub aliases: usize,
}

impl Coverage {
    pub fn record_call(&mut self, sql: &str) {
        for (name, _) in sql.split("queen.").skip(1).filter_map(|rest| rest.split_once('(')) {
            *self.functions.entry(name.to_owned()).or_default() += 1;
        }
    }

    pub fn add(&mut self, other: Self) {
        self.flow_outcomes.extend(other.flow_outcomes);
        self.aliases += other.aliases;
        for (name, calls) in other.functions {
            *self.functions.entry(name).or_default() += calls;
        }
        for (name, values) in other.options {
            self.options.entry(name).or_default().extend(values);
        }
    }

    /// Returns what is neither used nor listed, and what is listed but does not exist.
    pub fn gaps(&self, cluster: &queen_tests::Cluster) -> Vec<String> {
        let database = cluster.fresh_database_blocking();
        let options = cluster.psql(&database, "SELECT jsonb_object_keys(queen.configure('q')) EXCEPT SELECT 'queue'");
        let functions = cluster.psql(
            &database,
            "SELECT proname FROM pg_proc
              WHERE pronamespace = 'queen'::regnamespace AND provolatile = 'v' AND prorettype <> 'trigger'::regtype",
        );
        let has_varied = |name: &str| self.options.get(name).is_some_and(|values| values.len() > 1);
        let mut found = gaps("option", &options, OPTIONS_LEFT_OUT, has_varied);
        found.extend(gaps("function", &functions, FUNCTIONS_LEFT_OUT, |name| self.functions.contains_key(name)));
        if self.aliases == 0 {
            found.push("no id has moved on".to_owned());
        }
        if self.flow_outcomes.len() < 3 {
            found.push(format!("flows have counted only {:?}", self.flow_outcomes));
        }
        found
    }
}

fn gaps(kind: &str, existing: &str, left_out: &[(&str, &str)], is_used: impl Fn(&str) -> bool) -> Vec<String> {
    let existing: BTreeSet<&str> = existing.lines().collect();
    let listed: BTreeSet<&str> = left_out.iter().flat_map(|(names, _)| names.split_whitespace()).collect();
    let unused = existing.difference(&listed).filter(|name| !is_used(name));
    let unused = unused.map(|name| format!("the {kind} {name} is neither drawn nor listed with a reason"));
    unused.chain(listed.difference(&existing).map(|name| format!("the listed {kind} {name} does not exist"))).collect()
}
