-- The queries that a shop's back end runs all day, as Django and SQLAlchemy write them.
--
-- `everyday.rs` holds each to its number of rows, and `bindings/python/benches/everyday.py` times
-- it beside SQLite. Both put the size for {rows}: a multiple of 10 000, without a factor of 7919.
-- A query has a name, the most rows that it may read, and the values of its parameters.
CREATE TABLE customer (
  id INTEGER PRIMARY KEY AUTOINCREMENT, email TEXT NOT NULL UNIQUE, name TEXT NOT NULL, phone TEXT, country TEXT NOT NULL);
CREATE TABLE product (id INTEGER PRIMARY KEY, name TEXT NOT NULL);
CREATE TABLE orders (
  id INTEGER PRIMARY KEY AUTOINCREMENT, customer_id INTEGER NOT NULL, status TEXT NOT NULL, total REAL NOT NULL,
  code TEXT NOT NULL, created_at DATETIME NOT NULL, shipped_at DATETIME);
CREATE TABLE item (id INTEGER PRIMARY KEY, order_id INTEGER NOT NULL, product_id INTEGER NOT NULL, quantity INTEGER NOT NULL);
CREATE TABLE job (
  id INTEGER PRIMARY KEY, kind TEXT NOT NULL, state TEXT NOT NULL, phase TEXT NOT NULL, priority INTEGER NOT NULL,
  run_at DATETIME NOT NULL);
CREATE TABLE task (id INTEGER PRIMARY KEY, state TEXT, priority INTEGER, taken REAL);
CREATE TEMP VIEW n AS WITH RECURSIVE s(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM s WHERE i < {rows}) SELECT i FROM s;
INSERT INTO customer SELECT i, 'c' || i || '@example.org', 'Customer ' || i, '+43 ' || (1000 + i), char(65 + i % 26, 84)
  FROM n LIMIT {rows} / 10;
INSERT INTO product SELECT i, 'Product ' || i FROM n LIMIT {rows} / 100;
INSERT INTO orders SELECT i, 1 + i * 7919 % ({rows} / 10),
  CASE WHEN i % 997 = 0 THEN 'refunded' WHEN i % 50 = 1 THEN 'open' WHEN i % 10 = 3 THEN 'paid' ELSE 'shipped' END,
  i * 7919 % {rows} / 4.0, 100000 + i, datetime(1577836800 + i / 2 * 120, 'unixepoch'),
  iif(i % 10 = 3, NULL, datetime(1577923200 + i * 60, 'unixepoch')) FROM n;
INSERT INTO item SELECT i, 1 + i / 4, 1 + i * 7919 % ({rows} / 100), 1 + i % 5 FROM n;
-- Jobs have reused the places of others, so their places are not in the order of their keys.
-- The last 100 are new, and the rest of the last tenth waits.
INSERT INTO job SELECT id, 'mail', state, state, id % 3, datetime(1577836800 + id, 'unixepoch')
  FROM (SELECT id, CASE WHEN id > {rows} - 100 THEN 'new' WHEN id > {rows} * 0.9 THEN 'waiting' ELSE 'done' END AS state
    FROM (SELECT 1 + i * 7919 % {rows} AS id FROM n));
-- The first half is done.
INSERT INTO task SELECT id, CASE WHEN id <= {rows} / 2 THEN 'done' WHEN id % 100 = 0 THEN 'retry' ELSE 'new' END, id % 3,
  iif(id <= {rows} / 2, id, NULL) FROM (SELECT 1 + i * 7919 % {rows} AS id FROM n);
CREATE INDEX customer_phone ON customer (phone);
CREATE INDEX customer_country ON customer (country);
CREATE INDEX orders_customer_id ON orders (customer_id);
CREATE INDEX orders_status ON orders (status);
CREATE INDEX orders_total ON orders (total);
CREATE INDEX orders_code ON orders (code);
CREATE INDEX orders_created_at ON orders (created_at);
CREATE INDEX orders_shipped_at ON orders (shipped_at);
CREATE INDEX item_order_id ON item (order_id);
CREATE INDEX item_product_id ON item (product_id);
CREATE INDEX job_state ON job (state);
CREATE INDEX job_phase ON job (phase, id);
CREATE INDEX job_run_at ON job (run_at);
CREATE INDEX task_state ON task (state);
CREATE INDEX task_priority ON task (priority);
CREATE INDEX task_taken ON task (taken);
ANALYZE;

-- name: the next job of a queue
-- reads: 1
-- values: 'new'
SELECT job.id, job.kind FROM job WHERE job.state = ? ORDER BY job.id LIMIT 1

-- name: the next job, of an empty queue
-- reads: 0
-- values: 'none'
SELECT job.id, job.kind FROM job WHERE job.state = ? ORDER BY job.id LIMIT 1

-- name: the next job, of a full queue
-- reads: 1
-- values: 'done'
SELECT job.id, job.kind FROM job WHERE job.state = ? ORDER BY job.id LIMIT 1

-- name: the next job, of a backlog behind finished ones
-- reads: 1
-- values: 'waiting'
SELECT job.id, job.kind FROM job WHERE job.state = ? ORDER BY job.id LIMIT 1

-- name: the same, with an index that ends with the key
-- reads: 1
-- values: 'waiting'
SELECT job.id, job.kind FROM job WHERE job.phase = ? ORDER BY job.id LIMIT 1

-- name: the next task of a state
-- reads: 1
SELECT id FROM task WHERE state = 'new' ORDER BY id LIMIT 1

-- name: the next task that is not taken
-- reads: 1
SELECT id FROM task WHERE taken IS NULL ORDER BY id LIMIT 1

-- name: the next task of two states
-- reads: 2
SELECT id FROM task WHERE state IN ('new', 'retry') ORDER BY id LIMIT 1

-- name: the next task by priority
-- reads: 1
SELECT id FROM task ORDER BY priority, id LIMIT 1

-- name: the first page of tasks
-- reads: 20
SELECT id FROM task WHERE state = 'new' AND id > 0 ORDER BY id LIMIT 20

-- name: jobs that are due
-- reads: 210
-- values: 'new', '2030-01-01 00:00:00', 10, 0
SELECT job.id, job.kind FROM job WHERE job.state = ? AND job.run_at <= ?
ORDER BY job.run_at, job.id LIMIT ? OFFSET ?

-- name: the job with the highest priority
-- reads: 100
-- values: 'new'
SELECT "job"."id" FROM "job" WHERE "job"."state" = ? ORDER BY "job"."priority" DESC, "job"."id" ASC LIMIT 1

-- name: the newest orders by key
-- reads: 20
SELECT "orders"."id", "orders"."customer_id", "orders"."status", "orders"."total" FROM "orders" ORDER BY "orders"."id" DESC LIMIT 20

-- name: the newest orders by time
-- reads: 25
SELECT "orders"."id", "orders"."customer_id", "orders"."status", "orders"."total" FROM "orders"
ORDER BY "orders"."created_at" DESC, "orders"."id" DESC LIMIT 20

-- name: the newest orders of a customer
-- reads: 5
-- values: 77
SELECT "orders"."id", "orders"."customer_id", "orders"."status", "orders"."total" FROM "orders"
WHERE "orders"."customer_id" = ? ORDER BY "orders"."id" DESC LIMIT 5

-- name: the same, by time
-- reads: 10
-- values: 77
SELECT "orders"."id", "orders"."customer_id", "orders"."status", "orders"."total" FROM "orders"
WHERE "orders"."customer_id" = ? ORDER BY "orders"."created_at" DESC LIMIT 5

-- name: the newest orders of a common status
-- reads: 20
-- values: 'shipped'
SELECT "orders"."id", "orders"."customer_id", "orders"."status", "orders"."total" FROM "orders"
WHERE "orders"."status" = ? ORDER BY "orders"."id" DESC LIMIT 20

-- name: the newest orders of two statuses
-- reads: 21
-- values: 'paid', 'shipped'
SELECT "orders"."id", "orders"."customer_id", "orders"."status", "orders"."total" FROM "orders"
WHERE "orders"."status" IN (?, ?) ORDER BY "orders"."id" DESC LIMIT 20

-- name: the dearest orders
-- reads: 15
-- values: 10, 0
SELECT orders.id, orders.total FROM orders ORDER BY orders.total DESC, orders.id LIMIT ? OFFSET ?

-- name: a page by key
-- reads: 20
-- values: {rows} / 2
SELECT "orders"."id", "orders"."customer_id", "orders"."status", "orders"."total" FROM "orders"
WHERE "orders"."id" > ? ORDER BY "orders"."id" ASC LIMIT 20

-- name: a page by key, of one status
-- reads: 20
-- values: 'paid', {rows} / 2
SELECT "orders"."id", "orders"."customer_id", "orders"."status", "orders"."total" FROM "orders"
WHERE "orders"."status" = ? AND "orders"."id" > ? ORDER BY "orders"."id" ASC LIMIT 20

-- name: a page by time and key
-- reads: 30
-- values: '2020-01-03 00:00:00', 2880, 20, 0
SELECT orders.id, orders.total FROM orders WHERE (orders.created_at, orders.id) > (?, ?)
ORDER BY orders.created_at, orders.id LIMIT ? OFFSET ?

-- name: a page by time, backwards
-- reads: 25
-- values: '2020-01-05 00:00:00'
SELECT "orders"."id", "orders"."customer_id", "orders"."status", "orders"."total" FROM "orders"
WHERE "orders"."created_at" < ? ORDER BY "orders"."created_at" DESC, "orders"."id" DESC LIMIT 20

-- name: the third page by offset
-- reads: 60
SELECT "orders"."id", "orders"."customer_id", "orders"."status", "orders"."total" FROM "orders" ORDER BY "orders"."id" ASC LIMIT 20 OFFSET 40

-- name: a late page by offset
-- reads: 20
-- values: 20, 5000
SELECT orders.id, orders.total FROM orders ORDER BY orders.id LIMIT ? OFFSET ?

-- name: the greatest key
-- reads: 1
SELECT MAX("orders"."id") AS "id__max" FROM "orders"

-- name: the least key
-- reads: 1
SELECT MIN("orders"."id") AS "id__min" FROM "orders"

-- name: the first time, of a column with NULLs
-- reads: 1
SELECT min(orders.shipped_at) AS min_1 FROM orders

-- name: the least amount
-- reads: 1
SELECT min(orders.total) AS min_1 FROM orders

-- name: the last time of a customer
-- reads: 10
-- values: 77
SELECT MAX("orders"."created_at") AS "created_at__max" FROM "orders" WHERE "orders"."customer_id" = ?

-- name: the greatest key of a status
-- reads: 1
-- values: 'paid'
SELECT max(orders.id) AS max_1 FROM orders WHERE orders.status = ?

-- name: exists, as Django asks
-- reads: 1
-- values: 1, 'paid'
SELECT ? AS "a" FROM "orders" WHERE "orders"."status" = ? LIMIT 1

-- name: exists, as SQLAlchemy asks
-- reads: 1
-- values: 77
SELECT EXISTS (SELECT 1 FROM orders WHERE orders.customer_id = ?) AS anon_1

-- name: customers with a refund
-- reads: 220
-- values: 1, 'refunded'
SELECT "customer"."id", "customer"."name" FROM "customer"
WHERE "customer"."id" < 20 AND EXISTS(
  SELECT ? AS "a" FROM "orders" U0 WHERE U0."customer_id" = ("customer"."id") AND U0."status" = ? LIMIT 1)
ORDER BY "customer"."id" ASC

-- name: all statuses
-- reads: 45
SELECT DISTINCT "orders"."status" FROM "orders" ORDER BY "orders"."status" ASC

-- name: the first countries
-- reads: 35
-- values: 3, 0
SELECT DISTINCT customer.country FROM customer ORDER BY customer.country LIMIT ? OFFSET ?

-- name: one of two keys
-- reads: 2
-- values: 'c77@example.org', '+43 1078'
SELECT "customer"."id", "customer"."name" FROM "customer"
WHERE ("customer"."email" = ? OR "customer"."phone" = ?) ORDER BY "customer"."id" ASC

-- name: a list of keys
-- reads: 5
-- values: 5, 500, 5000, 77, 9999
SELECT "orders"."id", "orders"."customer_id", "orders"."status", "orders"."total" FROM "orders"
WHERE "orders"."id" IN (?, ?, ?, ?, ?) ORDER BY "orders"."id" ASC

-- name: one row, as Django gets it
-- reads: 1
-- values: 77
SELECT "orders"."id", "orders"."customer_id", "orders"."status", "orders"."total" FROM "orders" WHERE "orders"."id" = ? LIMIT 21

-- name: a code that is given as a number
-- reads: 1
-- values: 100077
SELECT orders.id, orders.total FROM orders WHERE orders.code = ?

-- name: a range of codes, with their times
-- reads: 10
-- values: '102000', '102009'
SELECT orders.id, orders.created_at FROM orders WHERE orders.code BETWEEN ? AND ? ORDER BY orders.code

-- name: a list of codes, sorted without case
-- reads: 2
-- values: '100001', '100002'
SELECT orders.id FROM orders WHERE orders.code IN (?, ?) ORDER BY orders.status COLLATE NOCASE, orders.id

-- name: a prefix of codes
-- reads: 10
-- values: '10207*', 10, 0
SELECT orders.id, orders.code FROM orders WHERE orders.code GLOB ? ORDER BY orders.code LIMIT ? OFFSET ?

-- name: a prefix, as Django asks
-- reads: 10
-- values: '10207%'
SELECT "orders"."id", "orders"."code" FROM "orders" WHERE "orders"."code" LIKE ? ESCAPE '\'
ORDER BY "orders"."code" ASC LIMIT 10

-- name: a prefix, as SQLAlchemy asks
-- reads: 10
-- values: '10207', 10, 0
SELECT orders.id, orders.code FROM orders WHERE (orders.code LIKE ? || '%') ORDER BY orders.code LIMIT ? OFFSET ?

-- name: from a month on
-- reads: 10
-- values: '2020-01', 5, 0
SELECT orders.id FROM orders WHERE orders.created_at >= ? ORDER BY orders.created_at, orders.id LIMIT ? OFFSET ?

-- name: before a month
-- reads: 2
-- values: '2020-01'
SELECT count(*) AS count_1 FROM orders WHERE orders.created_at < ?

-- name: the sales of an hour
-- reads: 60
-- values: '2020-01-03 10:00:00', '2020-01-03 10:59:59'
SELECT COUNT(*) AS "__count", SUM("orders"."total") AS "total__sum" FROM "orders"
WHERE "orders"."created_at" BETWEEN ? AND ?

-- name: the number of orders
-- reads: 0
SELECT COUNT(*) AS "__count" FROM "orders"

-- name: the number of a customer's orders
-- reads: 10
-- values: 77
SELECT COUNT(*) AS "__count" FROM "orders" WHERE "orders"."customer_id" = ?

-- name: the first orders that are not shipped
-- reads: 10
SELECT "orders"."id" FROM "orders" WHERE "orders"."shipped_at" IS NULL ORDER BY "orders"."id" ASC LIMIT 10

-- name: the newest orders with their customers
-- reads: 40
SELECT "orders"."id", "orders"."total", "customer"."name" FROM "orders"
INNER JOIN "customer" ON ("orders"."customer_id" = "customer"."id") ORDER BY "orders"."id" DESC LIMIT 20

-- name: the same, of one status and by time
-- reads: 480
-- values: 'paid'
SELECT "orders"."id", "orders"."total", "customer"."name" FROM "orders"
INNER JOIN "customer" ON ("orders"."customer_id" = "customer"."id")
WHERE "orders"."status" = ? ORDER BY "orders"."created_at" DESC, "orders"."id" DESC LIMIT 20

-- name: the orders of an address
-- reads: 11
-- values: 'c77@example.org', 5, 0
SELECT orders.id, orders.total FROM orders JOIN customer ON customer.id = orders.customer_id
WHERE customer.email = ? ORDER BY orders.id DESC LIMIT ? OFFSET ?

-- name: the items of an order
-- reads: 8
-- values: 77
SELECT item.id, item.quantity, product.name FROM item JOIN product ON product.id = item.product_id
WHERE item.order_id = ? ORDER BY item.id

-- name: the last order of some customers
-- reads: 110
SELECT "customer"."id", (
  SELECT U0."total" FROM "orders" U0 WHERE U0."customer_id" = ("customer"."id") ORDER BY U0."id" DESC LIMIT 1) AS "last"
FROM "customer" ORDER BY "customer"."id" ASC LIMIT 10
