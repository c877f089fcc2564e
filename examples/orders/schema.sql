-- This holds for all new queues and all workers of the database.
SELECT queen.use_defaults('0.5');

-- Each run starts anew. It drops only this schema and this queue.
DROP SCHEMA IF EXISTS orders_example CASCADE;
CREATE SCHEMA orders_example;
SELECT queen.drop_queue('orders_example');
SELECT queen.configure('orders_example', '{"requireApproval": true}');

CREATE TABLE orders (id int PRIMARY KEY, address text NOT NULL);

-- inventory
CREATE TABLE shelf (sku text PRIMARY KEY);
CREATE TABLE reservation (order_id int, sku text REFERENCES shelf);
CREATE TABLE label (order_id int, address text);
INSERT INTO shelf VALUES ('tea');

-- payment and notification. No constraint would hide a second row for an order.
CREATE TABLE charge (order_id int, cents int);
CREATE TABLE mail (order_id int);

-- analytics
CREATE TABLE currency (code text PRIMARY KEY);
CREATE TABLE fact (type text, currency text REFERENCES currency);
INSERT INTO currency VALUES ('EUR');

-- The ordered services note each event here, so that the story can check their order.
CREATE TABLE handled (service text, event_id uuid, position serial);
