-- Each run starts anew. It drops only this schema and this queue.
DROP SCHEMA IF EXISTS ledger_example CASCADE;
CREATE SCHEMA ledger_example;
SELECT queen.drop_queue('ledger_example');

-- A rebuild needs all events, so keep them for ever.
SELECT queen.configure('ledger_example', '{"completedRetentionSeconds": 0}');

-- `book` is the consumer group, so a rebuild has rows of its own. Amounts are cents.
CREATE TABLE account (book text, id int, price int NOT NULL, balance bigint NOT NULL DEFAULT 0, PRIMARY KEY (book, id));

-- Another team owns this table.
CREATE TABLE shipping (fee int NOT NULL);
INSERT INTO shipping VALUES (490);

-- The ledger's login. The prefix also covers the group of a rebuild.
SELECT queen.grant('consume', 'ledger_example', 'ledger_example', consumer_group => 'ledger*');
GRANT USAGE ON SCHEMA ledger_example TO ledger_example;
GRANT SELECT, INSERT, UPDATE ON account TO ledger_example;
GRANT SELECT ON shipping TO ledger_example;
