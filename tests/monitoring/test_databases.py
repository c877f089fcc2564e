"""The alerts and the dashboard tell databases apart, as Prometheus's own promtool evaluates them."""

import json
import re
import subprocess
from pathlib import Path

import pytest

MONITORING = Path(__file__).resolve().parents[2] / "monitoring"
ALERTS = MONITORING / "alerts.yml"
GROUP = 'queue="q", group="g"'

# A metric, its labels, and its values in a healthy database and in one that raises every alert. A new alert needs a line.
SERIES = [
    ("up", "", "1+0", "1+0"),
    ("queen_database_up", "", "1+0", "0+0"),
    ("queen_database_bytes", "", "90000000000+0", "20000000000+100000000"),
    ("queen_disk_low", "", "0+0", "2+0"),
    ("queen_keys_invalid", "", "0+0", "1+0"),
    ("queen_maintenance_age_seconds", "", "1+0", "4000+0"),
    ("queen_retention_behind_seconds", "", "0+0", "700+0"),
    ("queen_retention_held_messages", GROUP, "0+0", "200000+0"),
    ("queen_stalled", 'queue="q",what="flow"', "0+0", "1+0"),
    ("queen_blocked_keys", GROUP, "_", "1+0"),
    ("queen_blocking_transactions", "", "0+0", "1+0"),
    ("queen_deleted_unread_total", GROUP, "5+0", "0+1"),
    ("queen_timers_overdue", "", "0+0", "3+0"),
    ("queen_group_due_seconds", GROUP, "700+0", "700+0"),
    ("queen_group_at_rate_limit", GROUP, "1+0", "0+0"),
    ("queen_group_few_keys_late", GROUP, "1+0", "0+0"),
    ("queen_group_due_seconds", 'queue="q", group="hooks"', "0+0", "700+0"),
    ("queen_group_late_keys", 'queue="q", group="hooks"', "0+0", "3+0"),
    ("queen_group_few_keys_late", 'queue="q", group="hooks"', "0+0", "1+0"),
    ("queen_group_without_worker", GROUP, "0+0", "1+0"),
    ("queen_group_failing", GROUP, "0+0", "100+0"),
    ("queen_schedule_last_run_failed", 'queue="q", schedule="s"', "0+0", "1+0"),
    ("queen_queue_groups", 'queue="q"', "1+0", "0+0"),
    ("queen_queue_depth", 'queue="q"', "1+0", "1+0"),
    ("queen_queue_dead_letter_sources", 'queue="q"', "1+0", "_"),
    ("queen_dlq_depth", "", "0+0", "_"),
    ("queen_dlq_queue_info", 'queue="q", owner="ada"', "1+0", "_"),
    ("queen_dlq_queue_info", 'queue="q", owner="bob"', "_", "1+0"),
    ("queen_dlq_pending_by_class", GROUP + ', class="policy"', "0+0", "1+0"),
    ("queen_dlq_oldest_pending_age_seconds", GROUP, "0+0", "4000+0"),
    ("queen_dlq_net_growth_per_minute", GROUP, "0+0", "2+0"),
    ("queen_dlq_fingerprint", GROUP, "0+0", "60+0"),
    ("queen_dlq_replays_failed_again", GROUP, "0+0", "0+1"),
    ("queen_dlq_unprotected", 'queue="q"', "0+0", "1+0"),
    ("queen_dlq_exhaustion_rate", GROUP, "0+0", "1+0"),
    ("queen_dlq_arrivals_per_minute", GROUP, "0+0", "1+0"),
]


def series(metric, database, values, labels="", job="queen"):
    label = f'database="{database}", ' if database else ""
    return {"series": f'{metric}{{job="{job}", {label}{labels}}}', "values": f"{values}x400"}


def expect(expression, time, label_sets):
    samples = [{"labels": f"{{{labels}}}", "value": 1} for labels in label_sets]
    return {"expr": expression, "eval_time": time, "exp_samples": samples}


def promtool(folder, inputs, expectations):
    test = {"interval": "1m", "input_series": inputs, "promql_expr_test": expectations}
    file = folder / "test.yml"
    file.write_text(json.dumps({"rule_files": [str(ALERTS)], "evaluation_interval": "5m", "tests": [test]}))
    subprocess.run(["promtool", "test", "rules", file], check=True)


FIRING = 'count by (alertname, database) (ALERTS{alertstate="firing"})'


@pytest.mark.parametrize("database", ["shop1", None], ids=["beside a healthy one", "alone and without the label"])
def test_each_alert_fires_once_for_the_database_that_has_the_problem(tmp_path, database):
    inputs = [series(metric, database, bad, labels) for metric, labels, _, bad in SERIES]
    if database:
        inputs += [series(metric, "shop0", good, labels) for metric, labels, good, _ in SERIES]
    label = f', database="{database}"' if database else ""
    names = re.findall(r"- alert: (\w+)", ALERTS.read_text())
    promtool(tmp_path, inputs, [expect(FIRING, "390m", [f'alertname="{name}"{label}' for name in names])])


def test_a_database_is_reported_if_none_of_its_sidecars_has_ever_answered(tmp_path):
    inputs = [
        *(series(metric, "shop0", "1+0") for metric in ["up", "queen_database_up", "queen_dlq_depth"]),
        series("up", "shop0", "0+0", 'instance="second"'),
        series("up", "shop1", "0+0"),
        series("up", "without queen", "1+0", job="postgres"),
    ]
    promtool(tmp_path, inputs, [expect(FIRING, "10m", ['alertname="DeadLettersUnknown", database="shop1"'])])


def test_each_panel_shows_the_chosen_databases_apart(tmp_path):
    dashboard = json.loads((MONITORING / "grafana-dashboard.json").read_text())
    every = {variable["name"]: variable.get("allValue") for variable in dashboard["templating"]["list"]}
    choices = {every["database"]: ['database="shop0"', 'database="shop1"', ""], "shop1": ['database="shop1"']}
    metrics, expectations = set(), []
    for panel in dashboard["panels"]:
        for target in panel["targets"]:
            assert panel["type"] == "table" or "{{database}}" in target["legendFormat"], panel["title"]
            metrics.update(re.findall(r"queen_\w+", target["expr"]))
            for choice, shown in choices.items():
                query = target["expr"].replace("$queue", every["queue"]).replace("$database", choice)
                # Between two scrapes, which are a minute apart by default.
                expectations.append(expect(f"count by (database) ({query})", "10m30s", shown))
    inputs = [series(metric, database, "1+1", GROUP) for metric in metrics for database in ["shop0", "shop1", None]]
    promtool(tmp_path, inputs, expectations)
