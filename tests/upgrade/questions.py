"""The queries whose answers must be the same before and after an upgrade."""

import hashlib

from database import JOBS_TENANT, OTHER_TENANT

# Columns whose values depend on the clock, or that are documented as opaque.
UNSTABLE = {
    "lag_seconds",
    "max_time_lag_seconds",
    "oldest_pending_seconds",
    "arrivals_per_minute",
    "net_per_minute",
    "exhaustion_rate",
    "page_cursor",
}


def questions(facts):
    """Returns name -> query. Each query returns one jsonb for each row."""
    asked = {
        "queues": "SELECT to_jsonb(v) FROM queen.queues v ORDER BY queue",
        "partitions": "SELECT to_jsonb(v) FROM queen.partitions v ORDER BY queue, partition",
        "groups": "SELECT to_jsonb(v) FROM queen.consumer_groups v ORDER BY queue, consumer_group",
        "positions": "SELECT to_jsonb(v) FROM queen.group_partitions v ORDER BY queue, consumer_group, partition",
        "messages": "SELECT to_jsonb(m) FROM queen.partitions p, queen.read(p.partition_id, 0, 1000) m ORDER BY p.queue, p.partition, m.offset",
        "messages by id": "SELECT to_jsonb(f.offset) FROM queen.partitions p, queen.read(p.partition_id, 0, 1000) m, "
        "queen.message(m.partition_id, m.transaction_id) f ORDER BY p.queue, p.partition, m.offset",
        "dead letters": "SELECT to_jsonb(d) FROM queen.dlq_list_v2(status => 'all', max_rows => 1000) d ORDER BY id",
        "dead letter depth": "SELECT to_jsonb(v) FROM queen.dlq_depth v ORDER BY queue, consumer_group",
        "dead letter stats": "SELECT to_jsonb(s) FROM queen.dlq_stats() s ORDER BY queue, consumer_group",
        "plans": "SELECT to_jsonb(v) FROM queen.replay_plans v ORDER BY planned_at",
        "plan status": "SELECT queen.dlq_plan_status(plan_id) FROM queen.replay_plans ORDER BY planned_at",
        "events": "SELECT to_jsonb(e) FROM queen.dlq_events(max_rows => 1000) e ORDER BY seq",
        "ancestry": "SELECT to_jsonb(a) FROM queen.messages('up.pay') m, queen.dlq_ancestry(m.message_id) a "
        "WHERE m.offset > 0 ORDER BY m.partition, a.hops",
        "traces": "SELECT to_jsonb(t) || jsonb_build_object('data', t.data::text) FROM queen.traces_by_name('customer ada') t ORDER BY id",
        "trace names": "SELECT to_jsonb(n) FROM queen.trace_names() n ORDER BY trace_name",
        "user view of a view": "SELECT to_jsonb(v) FROM shop.backlog v ORDER BY queue",
        "user view with *": "SELECT to_jsonb(v) FROM shop.groups v ORDER BY queue, consumer_group",
        "user view of messages()": "SELECT to_jsonb(v) FROM shop.recent v ORDER BY v.offset",
        "user view of dlq()": "SELECT to_jsonb(v) FROM shop.failures v ORDER BY transaction_id",
        "user table of queen.message": "SELECT to_jsonb(m) || jsonb_build_object('label', shop.label(m)) FROM shop.inbox ORDER BY (m).offset",
        "user grants": "SELECT jsonb_build_object('function', proname, 'role', r, 'may', has_function_privilege(r, oid, 'EXECUTE')) "
        "FROM pg_proc, unnest(ARRAY['upg_app', 'queen_sidecar']) r WHERE pronamespace = 'queen'::regnamespace "
        "AND proname IN ('push', 'pop', 'dlq_purge') ORDER BY proname, r",
    }
    if facts.get("timers"):
        asked["timers"] = (
            "SELECT to_jsonb(v) || to_jsonb(queen.timer(queue, timer_key)) FROM queen.timers v ORDER BY queue, timer_key"
        )
    return asked


def job_questions(jobs):
    """Returns the queries that only the tenant of stored_jobs.py is asked."""
    ids = ", ".join(f"('{name}', '{id}'::uuid)" for name, id in sorted(jobs["ids"].items()))
    return {
        "schedules": "SELECT to_jsonb(v) FROM queen.schedules v ORDER BY queue, name",
        "job states": f"SELECT jsonb_build_object(name, queen.job_state('jobs.work', id, 'workers')) FROM (VALUES {ids}) v(name, id)",
        "failures": "SELECT to_jsonb(f) - 'last_hour' FROM queen.dlq_failures_v2() f ORDER BY queue, fingerprint",
        "records of plans": "SELECT to_jsonb(r) FROM queen.replay_plans p, queen.dlq_plan_records(p.plan_id) r ORDER BY p.planned_at",
    }


def compact(value):
    if isinstance(value, dict):
        return {key: compact(item) for key, item in value.items() if key not in UNSTABLE}
    if isinstance(value, list):
        return [compact(item) for item in value]
    if isinstance(value, str) and len(value) > 300:
        return "sha256:" + hashlib.sha256(value.encode()).hexdigest()
    return value


def answer(db, tenant, sql):
    with db.as_tenant(tenant):
        return [compact(next(iter(row.values()))) for row in db.rows(sql)]


def each_question(facts):
    if "plain" in facts:
        for name in ("queues", "partitions", "groups", "positions", "messages", "dead letters", "events"):
            yield name, None, questions(facts)[name]
        yield "flows", None, "SELECT to_jsonb(v) FROM queen.flows v ORDER BY name"
        return
    for name, sql in questions(facts).items():
        yield name, None, sql
        if name in ("queues", "messages", "positions", "dead letters", "events"):
            yield f"{name} of the other tenant", OTHER_TENANT, sql
        if "jobs" in facts and not name.startswith(("user", "trace", "ancestry")):
            yield f"{name} of the jobs", JOBS_TENANT, sql
    if "jobs" in facts:
        for name, sql in job_questions(facts["jobs"]).items():
            yield name, JOBS_TENANT, sql
