"""Lists the objects of the extension, and compares those of two databases."""

import difflib
import sys

from database import Database
from surface import MEMBER


def read_schema(db):
    """Returns sorted lines for all members of the extension. Rights are those that a dump takes as given, without the owner's."""
    rights = (
        "coalesce((SELECT array_agg(a::text ORDER BY a::text) FROM pg_init_privs, unnest(initprivs) a "
        "WHERE objoid = {} AND objsubid = 0 AND split_part(a::text, '=', 1) <> split_part(a::text, '/', 2))::text, '')"
    )
    # The library reads columns by position, except in replay_plan, whose column `queue` an update can only add at the end.
    rows = db.rows(f"""
        WITH r AS (SELECT c.* FROM pg_class c WHERE relnamespace = 'queen'::regnamespace)
        SELECT format('function %s: %s', p.oid::regprocedure, x) AS line FROM pg_proc p,
               unnest(ARRAY['definition ' || md5(pg_get_functiondef(p.oid)), 'rights ' || {rights.format("p.oid")},
                            'comment ' || md5(coalesce(obj_description(p.oid, 'pg_proc'), ''))]) x
         WHERE pronamespace = 'queen'::regnamespace AND {MEMBER.format("p.oid")}
        UNION ALL SELECT format('relation %s: %s %s %s dumped %s rights %s comment %s', relname, relkind, relreplident,
                                (SELECT array_agg(o ORDER BY o) FROM unnest(reloptions) o),
                                oid = ANY (SELECT unnest(extconfig) FROM pg_extension), {rights.format("r.oid")},
                                md5(concat(obj_description(oid, 'pg_class'), obj_description(reltype, 'pg_type')))) FROM r
        UNION ALL SELECT format('column %s.%s: %s %s %s %s %s %s default %s comment %s', relname, attname,
                                CASE WHEN relname <> 'replay_plan' THEN attnum END, format_type(atttypid, atttypmod), attnotnull,
                                attcollation::regcollation, attstorage, attcompression, pg_get_expr(adbin, adrelid),
                                md5(col_description(r.oid, attnum)))
                    FROM r JOIN pg_attribute ON attrelid = r.oid LEFT JOIN pg_attrdef ON (adrelid, adnum) = (attrelid, attnum)
                   WHERE attnum > 0 AND relkind <> 'i'
        UNION ALL SELECT format('view %s: %s', relname, md5(pg_get_viewdef(oid))) FROM r WHERE relkind = 'v'
        UNION ALL SELECT pg_get_indexdef(oid) FROM r WHERE relkind = 'i'
        UNION ALL SELECT format('constraint %s.%s: %s', relname, conname, pg_get_constraintdef(c.oid))
                    FROM r JOIN pg_constraint c ON conrelid = r.oid AND contype <> 'n'
        UNION ALL SELECT format('%s %s', pg_get_triggerdef(t.oid), tgenabled) FROM r JOIN pg_trigger t ON tgrelid = r.oid
        UNION ALL SELECT 'member ' || pg_describe_object(classid, objid, 0) FROM pg_depend
                   WHERE deptype = 'e' AND refobjid = (SELECT oid FROM pg_extension WHERE extname = 'queen')
        UNION ALL SELECT 'schema comment ' || md5(obj_description('queen'::regnamespace, 'pg_namespace'))""")
    return sorted(row["line"] for row in rows)


def schema(options):
    lines = read_schema(Database(options.dsn))
    if not options.same_as:
        print("\n".join(lines))
        print(f"{len(lines)} lines", file=sys.stderr)
        return 0
    changed = [
        line
        for line in difflib.unified_diff(read_schema(Database(options.same_as)), lines, n=0, lineterm="")
        if line[0] in "+-" and line[:3] not in ("+++", "---")
    ]
    print("".join(line + "\n" for line in changed) + f"{len(changed)} differences in {len(lines)} lines")
    return int(bool(changed))
