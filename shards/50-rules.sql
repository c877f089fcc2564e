------------------------------------------------------------------------------------------------------------------------
-- Routers: the functions and views of queen
------------------------------------------------------------------------------------------------------------------------

-- set_router writes two functions for each function of queen. For example, for queen.release(lease_id):
--   queen_shards.release(shard, settings, lease_id)   PL/Proxy: runs SELECT queen.release(lease_id) on the shard
--   queen.release(lease_id)                           finds the shard, calls the function above, and handles its errors

-- How a router runs each public function of queen. set_router fails if a function is missing here. {name} is an argument of the
-- function.
CREATE VIEW queen_shards.rule AS
SELECT f.name, r.kind, r.shards, r.detail
  FROM (VALUES
    -- Runs on one shard.
    ('one', 'queen_shards.of_queue({queue})', NULL,
     'push push_many pop pop_each pop_jobs pop_json configure configure_json drop_queue seek seek_preview pause_group resume_group cancel '
     'schedule unschedule run_schedule job_state run_now job keep_schedule keep_rate has_handler has_work '
     'cancel_timer timer partition_list group_lag rate tail_messages queue_status dlq_purge dlq_note declare_jobs job_setup'),
    ('one', 'queen_shards.of_partition({partition_id}::text)', NULL,
     'ack message message_groups message_life read record_reveal record_trace traces dlq_delete'),
    ('one', 'queen_shards.of_lease({lease_id})', NULL, 'ack_lease nack release renew_lease renew_lease_json'),
    ('one', 'queen_shards.of_dead_letters(ARRAY[{dlq_id}])', NULL, 'dlq_move_v1 dlq_delete_row dlq_repair dlq_record_json'),
    ('one', 'queen_shards.of_selection({ids}, {filter})', NULL, 'dlq_plan dlq_plan_for dlq_discard dlq_effect dlq_selected'),
    ('one', 'queen_shards.of_selection(NULL, coalesce({filter}, ''{}''))', NULL, 'list_jobs count_jobs cancel_jobs run_jobs_now'),
    ('one', 'queen_shards.of_dead_letters({ids})', NULL, 'dlq_record_reveal'),
    ('one', 'queen_shards.of_selection({ids}, {filter})', NULL, 'dlq_request_discard'),
    ('one', '(queen_shards.locate(''find_requests'', ARRAY[{request_id}]))[1]', NULL, 'dlq_approve_discard dlq_reject_discard'),
    ('one', '(queen_shards.locate(''find_flows'', ARRAY[{id}]))[1]', NULL, 'flow_state'),
    ('one', '(queen_shards.locate(''find_flows'', ARRAY[{flow_id}]))[1]', NULL, 'cancel_flow flow_members'),
    ('one', 'queen_shards.of_plan({plan_id})', NULL, 'dlq_plan_repair dlq_send_repair'),
    ('one', 'queen_shards.of_plan({plan_id})', NULL,
     'dlq_approve dlq_cancel_plan dlq_pause_plan dlq_resume_plan dlq_run dlq_widen dlq_plan_status dlq_plan_records'),
    ('one', 'queen_shards.of_operations({operations}::text)', NULL, 'transaction transaction_json timers_json'),
    ('one', 'queen_shards.of_queue({queue})', NULL, 'job_result run_state erase pop_events declare_events configure_group'),
    ('one', 'queen_shards.of_partition({partition_id}::text)', NULL, 'message_outcomes'),
    ('one', 'queen_shards.of_lease({lease_id})', NULL, 'ack_with_result set_progress refuse_job'),
    ('one', '0', NULL, 'set_actor_name'),
    ('one', 'queen_shards.first_answering()', NULL, 'compatibility'),
    ('one', 'CASE WHEN {queue} IS NULL THEN queen_shards.first_answering() ELSE queen_shards.of_queue({queue}) END', NULL, 'defaults'),
    -- A list: runs on several shards, and merges their results. `detail` is the order of the rows. Shards that cannot be reached
    -- are left out with a warning, so a function that changes something, or that looks for one object, needs another kind.
    ('all', 'queen_shards.of_queue_or_all({queue})', NULL,
     'job_counts dlq_count dlq_failures dlq_stats find_messages history search_messages dlq_list_json'),
    ('all', 'queen_shards.of_queue_or_all({queue})', 'failed_at DESC, id DESC', 'dlq_list'),
    ('all', 'queen_shards.of_list({queue}, ARRAY[{partition_id}], {ids})', 'failed_at DESC, id DESC', 'dlq'),
    ('all', 'queen_shards.of_events({queue}, coalesce({plan_id}, {dlq_id}), {after_seq} > 0 OR {before_seq} IS NOT NULL)', NULL, 'dlq_events'),
    ('all', 'queen_shards.of_list({queue}, {partition_ids}, NULL)', 'page_cursor COLLATE "C" DESC', 'messages'),
    ('all', 'queen_shards.of_queue_or_all({queue})', 'page_cursor COLLATE "C"', 'jobs'),
    ('all', 'queen_shards.all_shards()', NULL,
     'depths status oldest_transaction find_names find_jobs dlq_ancestry key_problems stalls trace_names'),
    ('all', 'queen_shards.all_shards()', 'created_at DESC, id DESC', 'traces_by_name'),
    -- As 'all', but fails if one of the shards cannot be reached.
    ('complete', 'queen_shards.of_queue_or_all({queue})', NULL, 'dlq_export verify drop_consumer_group'),
    ('complete', 'queen_shards.all_shards()', NULL, 'delete_traces set_subscription maintain'),
    ('complete', 'ARRAY(SELECT DISTINCT queen_shards.of_partition(id::text) FROM unnest({partition_ids}) id)', NULL, 'messages_at'),
    -- As 'complete', but does its work on the other shards before it fails. A shard may get the call twice.
    ('repeatable', 'ARRAY(SELECT DISTINCT queen_shards.of_lease(id) FROM unnest({lease_ids}) id)', NULL, 'renew_leases'),
    ('repeatable', 'queen_shards.all_shards()', NULL, 'record_counts'),
    -- Without queues, the report goes to shard 0, which also refuses a NULL.
    ('repeatable', 'coalesce(nullif(ARRAY(SELECT DISTINCT queen_shards.of_queue(q) FROM unnest({queues}) q), ''{}''), ''{0}'')', NULL,
     'report_worker'),
    -- Runs on one shard after the other, until a shard has messages.
    ('any', 'shard', NULL, 'pop_matching pop_matching_json'),
    -- Sends each item of a JSON array to its shard. `shards` is the key with the queue or the partition id of an item, and
    -- `detail` is the call on the shard for its part of the array.
    ('items', 'queue', '(SELECT json_agg(r)::text FROM queen.push_batch({part}::json) r)', 'push_batch'),
    ('items', 'queue', '(SELECT json_agg(r)::text FROM queen.push_items({part}) r)', 'push_items'),
    ('items', 'queue', 'queen.push_batch_json({part})', 'push_batch_json'),
    ('items', 'queue', 'queen.due_json({part})', 'due_json'),
    ('items', 'partitionId', '(SELECT json_agg(r)::text FROM queen.ack_batch({part}::json, $4) r)', 'ack_batch'),
    ('items', 'partitionId', 'queen.ack_batch_json({part}, $4)', 'ack_batch_json'),
    ('items', 'acknowledgments', 'queen.ack_many_json({part})', 'ack_many_json'),
    -- Runs the function of the same name in this extension.
    ('own', NULL, NULL, 'wait wait_any wait_changes wait_job'),
    -- Procedures that run on all shards.
    ('each', NULL, NULL, 'run_maintenance run_replays run_timers'),
    -- Runs in the router.
    ('local', NULL, NULL, 'problems'),
    ('local', NULL, NULL, 'help current_tenant actor decode_segment depth job_json offset_before place shorten_texts'),
    ('local', NULL, NULL, 'dlq_matches payload_filter check_shards'),
    -- A flow and its members must be in one database.
    ('refused', NULL, NULL, 'open_flow push_to_flow configure_flow seal_flow'),
    ('refused', NULL, NULL, 'flush process_once next set_compatibility use_defaults checkup')) r(kind, shards, detail, names)
 CROSS JOIN regexp_split_to_table(r.names, ' ') f(name);
