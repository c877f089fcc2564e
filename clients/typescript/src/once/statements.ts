// The SQL statements of `once`. Those with a lock timeout run on the worker's connection, the others on the handler's.

import { LOCK_TIMEOUT } from "../worker/statements.js";

/** It changes with a failover or a crash, after which another transaction can get the same id. */
const SERVER = `concat(extract(epoch FROM pg_postmaster_start_time()), ' ',
  extract(epoch FROM pg_stat_get_bgwriter_stat_reset_time()))`;

export const TRANSACTION_STATUS = `SELECT CASE WHEN $3 = ${SERVER} THEN pg_xact_status($2::xid8) END WHERE ${LOCK_TIMEOUT}`;

const SESSION = `FROM pg_stat_activity WHERE backend_xid = $2::xid8::xid AND (${TRANSACTION_STATUS}) = 'in progress'`;

const IS_SILENT = "wait_event_type = 'Client' AND state_change < now() - interval '10 s'";

/** `heard` means that the connection works. A session that is hidden from the worker's login is `busy`. */
export const SESSION_STATE = `SELECT CASE WHEN query_start > now() - interval '3 s' THEN 'heard'
  WHEN ${IS_SILENT} THEN 'silent' ELSE 'busy' END ${SESSION}`;

export const END_SESSION = `SELECT pg_terminate_backend(pid) ${SESSION}`;
export const END_SILENT_SESSION = `${END_SESSION} AND ${IS_SILENT}`;
export const CANCEL_STATEMENT = `SELECT pg_cancel_backend(pid) ${SESSION}`;

/** It is planned for each job, where the operators of `jsonb` would cost a fifth more. */
export const BEGIN = `SELECT concat('json:[', queen.begin_once($1::text, $2::text::uuid[], $3::text), ',"', ${SERVER}, '"]') AS result`;

export type Begun = [{ transaction: string; isNew: boolean[] }, server: string];

export const FINISH = `SELECT queen.finish_once($1::text, $2::text, $3::text::uuid[], $4::text, $5::text::uuid, $6::text::int,
  nullif($7::text, '')::json)::text AS result`;

export const ROLE = "SELECT current_setting('role') AS result";
export const SET_ROLE = "SELECT set_config('role', $1::text, true) AS result";

export const ASSIGN_ID = "SELECT pg_current_xact_id()::text AS result";
export const STATUS = "SELECT pg_xact_status($1::text::xid8) AS result";

/** After a write, this returns `none` only outside a transaction. */
export const CURRENT_TRANSACTION = "SELECT coalesce(pg_current_xact_id_if_assigned()::text, 'none') AS result";
