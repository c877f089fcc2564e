-- The shop of the failing programs. Each row of values.tsv is a customer with one order.
CREATE TEMP TABLE sample (id bigint, uuid uuid, snowflake bigint, email text, name text, cents bigint, sku text,
                          file text, count int, reference text, day date);
\copy sample FROM 'values.tsv'

CREATE TYPE order_state AS ENUM ('open', 'paid', 'shipped');
CREATE TABLE customers (id bigint PRIMARY KEY, email text NOT NULL UNIQUE, name varchar(40) NOT NULL);
CREATE TABLE orders (id uuid PRIMARY KEY, customer_id bigint NOT NULL REFERENCES customers, cents int CHECK (cents > 0),
                     state order_state NOT NULL DEFAULT 'open');
CREATE TABLE order_lines (order_id uuid REFERENCES orders, sku text, quantity int CHECK (quantity > 0), UNIQUE (order_id, sku));
CREATE TABLE payouts (customer_id bigint, cents bigint);
INSERT INTO customers SELECT id, email, name FROM sample;
INSERT INTO orders SELECT uuid, id, abs(cents) FROM sample;
INSERT INTO order_lines SELECT uuid, sku, count FROM sample;

CREATE FUNCTION book(customer bigint, cents bigint) RETURNS void LANGUAGE plpgsql AS $$
BEGIN
    RAISE 'cannot book % cents: account % is frozen', cents, customer;
END $$;

CREATE ROLE shop LOGIN PASSWORD 'shop';
GRANT ALL ON customers, orders, order_lines TO shop;
