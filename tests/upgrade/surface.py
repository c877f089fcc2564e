"""Records what programs can use, and compares a record with a database."""

import json
import sys

from database import Database

ROLES = ["queen_admin", "queen_consumer", "queen_operator", "queen_producer", "queen_sidecar", "queen_viewer"]
ROLES += ["queen_service"]
COLUMNS = (
    "(SELECT jsonb_agg(jsonb_build_object('name', attname, 'type', format_type(atttypid, atttypmod)) ORDER BY attnum) "
    "FROM pg_attribute WHERE attrelid = {} AND attnum > 0 AND NOT attisdropped)"
)
MEMBER = "EXISTS (SELECT FROM pg_depend WHERE objid = {} AND deptype = 'e')"


def read_surface(db):
    """Returns what at least one of queen's roles may use."""
    functions = {}
    for row in db.rows(
        f"""
            SELECT proname, prokind, proretset, format_type(prorettype, NULL) AS result,
                   ARRAY(SELECT r FROM unnest(%s::text[]) r WHERE has_function_privilege(r, p.oid, 'EXECUTE')) AS roles,
                   (SELECT jsonb_agg(jsonb_build_object('name', proargnames[n], 'type', format_type(t, NULL),
                                     'mode', coalesce(proargmodes[n], 'i'), 'default', pg_get_function_arg_default(p.oid, n::int)) ORDER BY n)
                      FROM unnest(coalesce(proallargtypes, proargtypes::oid[])) WITH ORDINALITY a(t, n)) AS arguments
              FROM pg_proc p WHERE pronamespace = 'queen'::regnamespace AND {MEMBER.format("p.oid")} ORDER BY 1""",
        ROLES,
    ):
        if row["roles"]:
            arguments = row["arguments"] or []
            assert row["proname"] not in functions, f"{row['proname']} is overloaded"
            functions[row["proname"]] = {
                "returns": ("procedure " if row["prokind"] == "p" else "setof " if row["proretset"] else "")
                + row["result"],
                "roles": row["roles"],
                "arguments": [
                    {key: a[key] for key in ("name", "type", "default")} for a in arguments if a["mode"] in "ibv"
                ],
                "columns": [{key: a[key] for key in ("name", "type")} for a in arguments if a["mode"] in "obt"],
            }
    relations = db.rows(
        f"""
        SELECT relname, relkind, {COLUMNS.format("c.oid")} AS columns,
               ARRAY(SELECT r FROM unnest(%s::text[]) r WHERE relkind = 'v' AND has_table_privilege(r, c.oid, 'SELECT')) AS roles
          FROM pg_class c WHERE relnamespace = 'queen'::regnamespace AND relkind IN ('v', 'c') ORDER BY 1""",
        ROLES,
    )
    db.rows("SELECT queen.current_tenant()")  # Loads the library, which declares the settings.
    settings = {
        row.pop("name"): row
        for row in db.rows(
            "SELECT name, vartype AS type, boot_val AS default, context FROM pg_settings WHERE name LIKE 'queen.%' ORDER BY 1"
        )
    }
    with db.connection.transaction(force_rollback=True):
        defaults = db.one("SELECT queen.configure('surface probe')")
    return {
        "functions": functions,
        "types": {r["relname"]: {"columns": r["columns"]} for r in relations if r["relkind"] == "c"},
        "views": {r["relname"]: {"columns": r["columns"], "roles": r["roles"]} for r in relations if r["roles"]},
        "roles": {
            role: {
                "roles": db.one(
                    "SELECT ARRAY(SELECT r FROM unnest(%s::text[]) r WHERE pg_has_role(r, %s, 'USAGE'))", ROLES, role
                )
            }
            for role in ROLES
        },
        "settings": settings,
        "queue options": {name: {"default": value} for name, value in sorted(defaults.items())},
    }


def surface(options):
    found = read_surface(Database(options.dsn))
    print(json.dumps(found, indent=1))
    print(f"{sum(map(len, found.values()))} objects", file=sys.stderr)
    return 0


def changes(old, new):
    """Yields what has changed in one function, type, view, role, setting or queue option."""
    for key in ("returns", "type", "context", "default"):
        if old.get(key) != new.get(key):
            yield f"{key} is {new.get(key)} instead of {old.get(key)}"
    for role in sorted(set(old.get("roles", [])) - set(new.get("roles", []))):
        yield f"{role} has lost the right to it"
    for key in ("arguments", "columns"):
        before, now = old.get(key, []), new.get(key, [])
        for n, was in enumerate(before):
            it = now[n] if n < len(now) else {}
            if (it.get("name"), it.get("type")) != (was["name"], was["type"]):
                yield f"{key[:-1]} {n + 1}, {was['name']} {was['type']}, is gone or has moved"
            elif was.get("default") is not None and it["default"] != was["default"]:
                yield f"the default of {was['name']} is {it['default']} instead of {was['default']}"
        for added in now[len(before) :] if key == "arguments" else []:
            if added["default"] is None:
                yield f"the new argument {added['name']} has no default"


def compat(options):
    with open(options.surface) as file:
        recorded = json.load(file)
    found = read_surface(Database(options.dsn))
    for kind, objects in recorded.items():
        for name, old in objects.items():
            for text in changes(old, found[kind][name]) if name in found[kind] else ["is gone"]:
                print(f"{kind}: {name}: {text}")
    return 0
