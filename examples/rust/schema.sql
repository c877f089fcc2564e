CREATE EXTENSION IF NOT EXISTS queen;
SELECT queen.use_defaults('0.7');

CREATE TABLE IF NOT EXISTS account (name text PRIMARY KEY, cents bigint NOT NULL);
CREATE TABLE IF NOT EXISTS payment (id bigint PRIMARY KEY, account text NOT NULL, cents bigint NOT NULL);
