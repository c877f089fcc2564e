use super::*;

fn name_and_value(&Setting { scope, name, value, .. }: &Setting) -> String {
    let name = match scope {
        Behaviour | Database => name.to_owned(),
        Copies => format!("`{name}` of `*.dead`"),
        Queue | Worker => format!("`{name}`"),
    };
    format!("{name}: **{}**", value.trim_matches('"'))
}

/// `UPDATE_EXPECT=1` writes the table.
fn assert_page_has(page: &str, table: &str) {
    let file = format!("{}/../../docs/{page}", env!("CARGO_MANIFEST_DIR"));
    let page = std::fs::read_to_string(&file).unwrap();
    let (before, rest) = page.split_once("<!-- defaults: begin -->\n").unwrap();
    let (stored, after) = rest.split_at(rest.find("<!-- defaults: end -->").unwrap());
    if std::env::var_os("UPDATE_EXPECT").is_some() {
        return std::fs::write(file, format!("{before}<!-- defaults: begin -->\n{table}{after}")).unwrap();
    }
    assert_eq!(stored, table);
}

#[test]
fn the_manual_has_the_table_of_the_defaults() {
    let mut table = String::new();
    let sections: [(&str, &[Scope]); 3] =
        [("New queues", &[Queue, Copies, Behaviour]), ("The database", &[Database]), ("Workers", &[Worker])];
    for (title, scopes) in sections {
        table += &format!("\n### {title}\n\n| setting | effect |\n| --- | --- |\n");
        let all = VERSIONS.iter().flat_map(|(_, settings)| settings.iter());
        for setting in all.filter(|setting| scopes.contains(&setting.scope)) {
            table +=
                &format!("| {} | {} |\n", name_and_value(setting), setting.effect.replace("DELETES", "**deletes**"));
        }
    }
    assert_page_has("reference/defaults.md", &table);
}

#[test]
fn the_manual_has_the_table_of_the_older_values() {
    let mut table = String::from("\n| since | setting | before |\n| --- | --- | --- |\n");
    for &(defaults, settings) in VERSIONS.iter().rev() {
        for setting in settings {
            table += &format!("| `{}` | {} | {} |\n", defaults.version(), name_and_value(setting), setting.before);
        }
    }
    assert_page_has("older-versions/older-defaults.md", &table);
}

/// No command rewrites these values: a better default belongs in the newest version.
#[test]
fn the_defaults_0_4_are_as_released() {
    let released = json!({
        "version": "0.4",
        "queue": {
            "completedRetentionSeconds": 604_800, "retryLimit": 12, "retryBackoff": "exponential", "retryJitter": 0.2,
            "maxDeliveries": 20, "leaseTime": 300, "deadlines": true, "replayTo": "group", "overlappingPushes": "all",
        },
        "worker": {
            "attempts": 13, "maxPause": 3600, "timeout": 3600, "grace": 25, "unknownJobsWait": 900, "linkDelayedJobs": true,
        },
    });
    assert_eq!(Defaults::V0_4.to_json(), released);
    assert_eq!(Defaults::V0_4.values(&[Copies]), json!({"retentionSeconds": 2_592_000}));
    assert_eq!(Defaults::V0_4.describe().count(), 20);
    let rules = [
        Rule::RetentionWaitsForAllGroups,
        Rule::DeliveriesFollowRetries,
        Rule::PushCreatesLikeConfigure,
        Rule::CopiesHaveNoDeadline,
        Rule::ReplaysReachOneGroup,
        Rule::CopiesHaveNoNamespace,
        Rule::GroupsStartAtOldest,
        Rule::PopNeedsKey,
    ];
    assert_eq!(Vec::from_iter(Defaults::V0_4.changes().filter_map(|setting| setting.rule)), rules);
}

#[test]
fn the_defaults_0_5_are_as_released() {
    let mut released = Defaults::V0_4.to_json();
    released["version"] = json!("0.5");
    for flag in [
        "undoneCompletionFails",
        "lostLeasesFailProbe",
        "bigIntegersAsStrings",
        "convertAllAnnotations",
        "gatherEvents",
    ] {
        released["worker"][flag] = json!(true);
    }
    assert_eq!(Defaults::V0_5.to_json(), released);
    assert_eq!(Defaults::V0_5.values(&[Copies]), Defaults::V0_4.values(&[Copies]));
    assert_eq!(Defaults::V0_5.describe().count(), 30);
    let rules = [
        Rule::ChosenOptionsWin,
        Rule::WorkersKeepSharedHistory,
        Rule::UnusedHoldsLapse,
        Rule::LowDiskIsFault,
        Rule::SubscribersBlockKeys,
    ];
    assert_eq!(Vec::from_iter(table::V0_5.iter().filter_map(|setting| setting.rule)), rules);
}

#[test]
fn the_defaults_0_6_are_as_released() {
    let mut released = Defaults::V0_5.to_json();
    released["version"] = json!("0.6");
    for flag in [
        "stuckSlotsWarn",
        "retriesInherit",
        "timeoutsHoldKeys",
        "onceLeavesConnection",
        "stallsFailProbe",
        "rebuildsRefuseGaps",
        "forksDropConnections",
        "secondCommitIsFatal",
        "logKeys",
    ] {
        released["worker"][flag] = json!(true);
    }
    assert_eq!(Defaults::V0_6.to_json(), released);
    assert_eq!(Defaults::V0_6.values(&[Copies]), Defaults::V0_4.values(&[Copies]));
    assert_eq!(Defaults::V0_6.describe().count(), 46);
    let rules = [
        Rule::FewLateKeysOnlyWarn,
        Rule::FewLateKeysOnlyWarn,
        Rule::WaitReasonIsError,
        Rule::ForeignReplaysEndPop,
        Rule::KeyedTimersWaitForCommit,
        Rule::MarksFollowRetention,
        Rule::PreparedGroupsBlockKeys,
    ];
    assert_eq!(Vec::from_iter(table::V0_6.iter().filter_map(|setting| setting.rule)), rules);
}

#[test]
fn each_behaviour_has_a_rule_and_each_other_setting_a_valid_value() {
    for &(defaults, settings) in VERSIONS {
        assert_eq!(Defaults::parse(defaults.version()).unwrap(), defaults);
        assert!(defaults <= Defaults::RECOMMENDED);
        defaults.of_queue("q.dead", &QueueOptions::default()).unwrap();
        for setting in settings {
            match setting.scope {
                Behaviour | Database => assert!(setting.rule.is_some(), "{}", setting.name),
                _ => assert!(serde_json::from_str::<Value>(setting.value).is_ok(), "{}", setting.name),
            }
        }
    }
}
