CREATE EXTENSION IF NOT EXISTS queen;

CREATE TABLE IF NOT EXISTS account (name text PRIMARY KEY, cents bigint NOT NULL);
CREATE TABLE IF NOT EXISTS payment (id bigint PRIMARY KEY, account text NOT NULL, cents bigint NOT NULL);
