-- Applies the acknowledgments of several HTTP requests in one call, for the sidecar.
--
-- So many clients share one commit. The requests are applied in order, each like a call of queen.ack_batch by the rules of
-- the Queen MQ API. A failed message affects only messages of its own request. An SQL error undoes all requests, and the
-- sidecar then sends each one separately.
--
-- Arguments:
--   requests  A JSON array of objects {consumerGroup, acknowledgments}, with acknowledgments as in queen.ack_batch, but an
--             unknown status counts as failed. A consumerGroup that is missing, null or empty means __QUEUE_MODE__.
--             Missing or null acknowledgments are an empty list.
-- Result: A JSON array with one array for each request, in order. That has one object for each acknowledgment, as the Queen MQ
--         API defines it. If a conflating group completes a message, the object also has conflated, the number of skipped messages.
-- Errors: The same as in queen.ack_batch, except that an unknown status is not an error. The error text begins with the number
--         of the request, counted from 0.
-- Example: SELECT queen.ack_many_json('[{"consumerGroup": "billing", "acknowledgments": []}]');
-- Tables: The same as in queen.ack_batch.
-- Locks: The cursors of all groups and partitions that the requests name, until the transaction ends. The call locks
--        all cursors first, ordered by group name and partition. Every function that locks several cursors uses this
--        order, so such calls cannot deadlock.
-- Read-only: no
CREATE FUNCTION queen.ack_many_json(requests text)
    RETURNS text
    LANGUAGE c VOLATILE PARALLEL UNSAFE COST 200
    AS 'MODULE_PATHNAME', 'queen_ack_many_json';

REVOKE ALL ON FUNCTION queen.ack_many_json(text) FROM PUBLIC;
GRANT EXECUTE ON FUNCTION queen.ack_many_json(text) TO queen_sidecar;
