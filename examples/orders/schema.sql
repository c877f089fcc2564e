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
CREATE TABLE handled (service text, event_id uuid, position int GENERATED ALWAYS AS IDENTITY);

-- Each service has a login in the role queen_service. It reads only as its own group, and only two may publish.
SELECT queen.grant('consume, push', 'orders_example', 'orders_example_inventory', consumer_group => 'inventory');
SELECT queen.grant('consume, push', 'orders_example', 'orders_example_payment', consumer_group => 'payment');
SELECT queen.grant('consume', 'orders_example', 'orders_example_notification', consumer_group => 'notification');
SELECT queen.grant('consume', 'orders_example', 'orders_example_analytics', consumer_group => 'analytics');

GRANT USAGE ON SCHEMA orders_example
   TO orders_example_inventory, orders_example_payment, orders_example_notification, orders_example_analytics;
GRANT SELECT ON shelf TO orders_example_inventory;
GRANT INSERT ON reservation, label, handled TO orders_example_inventory;
GRANT INSERT ON charge, handled TO orders_example_payment;
GRANT INSERT ON mail, handled TO orders_example_notification;
GRANT INSERT ON fact TO orders_example_analytics;
