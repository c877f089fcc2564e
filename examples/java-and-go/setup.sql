-- Run as a superuser. The psql variables shop_password and ledger_password are the passwords of the two services.
CREATE EXTENSION IF NOT EXISTS queen;

CREATE TABLE payments (account text NOT NULL, cents bigint NOT NULL);
CREATE TABLE balances (account text PRIMARY KEY, cents bigint NOT NULL);

CREATE ROLE shop LOGIN PASSWORD :'shop_password' IN ROLE queen_service;
GRANT INSERT ON payments TO shop;
SELECT FROM queen.grant('push', 'billing', 'shop');

CREATE ROLE ledger LOGIN PASSWORD :'ledger_password' IN ROLE queen_service;
GRANT SELECT, INSERT, UPDATE ON balances TO ledger;
SELECT FROM queen.grant('consume', 'billing', 'ledger', consumer_group => 'ledger');
-- A handler must end before its lease of 30 seconds does.
ALTER ROLE ledger SET statement_timeout = '20s';
