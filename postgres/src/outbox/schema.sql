-- The HQueue outbox, version 1. Run this script in one transaction. Running it again changes nothing.

DO $$
BEGIN
    IF to_regnamespace('hqueue_outbox') IS NULL THEN
        CREATE SCHEMA hqueue_outbox;
    ELSIF to_regprocedure('hqueue_outbox.version()') IS NOT NULL THEN
        IF hqueue_outbox.version() > 1 THEN
            RAISE 'the schema hqueue_outbox is newer than this script';
        END IF;
    END IF;
END
$$;

-- Messages that wait for the relay. Their order depends on CACHE 1.
CREATE TABLE IF NOT EXISTS hqueue_outbox.messages (
    id bigint GENERATED ALWAYS AS IDENTITY (CACHE 1) PRIMARY KEY,
    created_at timestamptz NOT NULL DEFAULT clock_timestamp(),
    deliver_at timestamptz,
    queue text COLLATE "C" NOT NULL,
    topic text NOT NULL,
    key text,
    headers jsonb,
    value bytea NOT NULL
) WITH (vacuum_truncate = off, toast.vacuum_truncate = off);

-- The predicate keeps the planner from scanning this index for an id alone, which it does after it has seen the table empty.
DO $$
BEGIN
    -- IF NOT EXISTS would wait for the transactions that have put.
    IF to_regclass('hqueue_outbox.messages_by_queue') IS NULL THEN
        CREATE INDEX messages_by_queue ON hqueue_outbox.messages (queue, id) WHERE queue <> '';
    END IF;
END
$$;

-- Batches that a broker may have stored already. Only the relay writes this table.
CREATE TABLE IF NOT EXISTS hqueue_outbox.claims (
    producer uuid,
    sequence bigint,
    queue text COLLATE "C" NOT NULL,
    queue_uid uuid NOT NULL,
    -- The rows in ascending order, and the partition of each.
    ids bigint[] NOT NULL,
    partitions smallint[] NOT NULL,
    -- For each distinct partition in ascending order, a message id at or before the batch.
    positions text[] NOT NULL,
    PRIMARY KEY (producer, sequence)
) WITH (vacuum_truncate = off, toast.vacuum_truncate = off);

-- Messages that the broker has rejected permanently.
CREATE TABLE IF NOT EXISTS hqueue_outbox.failed (
    LIKE hqueue_outbox.messages,
    failed_at timestamptz NOT NULL DEFAULT clock_timestamp(),
    error text NOT NULL,
    PRIMARY KEY (id, created_at)
);

-- Puts a message if the transaction commits. Returns the id of its row.
CREATE OR REPLACE FUNCTION hqueue_outbox.put(
    queue text, topic text, value bytea, key text DEFAULT NULL, headers jsonb DEFAULT NULL, delay interval DEFAULT NULL
) RETURNS bigint LANGUAGE plpgsql AS $$
DECLARE
    problem text;
    due timestamptz;
    header_count bigint;
    header_bytes bigint;
    row_id bigint;
BEGIN
    IF (queue COLLATE "C" ~ '^[A-Za-z0-9_][A-Za-z0-9_.-]*$' AND octet_length(queue) <= 124 AND right(queue, 4) <> '.dlq') IS NOT TRUE THEN
        problem = 'a queue name has 1 to 124 characters from A-Z a-z 0-9 _ . -, and cannot start with . or - or end with .dlq';
    ELSIF topic IS NULL OR topic = '' OR octet_length(convert_to(topic, 'UTF8')) > 255 THEN
        problem = 'a topic has 1 to 255 bytes';
    ELSIF value IS NULL OR octet_length(value) > 16000000 THEN
        problem = 'a value has 0 to 16000000 bytes, and cannot be null';
    ELSIF headers IS NOT NULL THEN
        IF jsonb_typeof(headers) <> 'object' OR jsonb_path_exists(headers, 'strict $.*.type() ? (@ != "string")', silent => true) THEN
            problem = 'the headers must be a JSON object whose values are strings';
        ELSIF octet_length(convert_to(CAST(headers AS text), 'UTF8')) > 4000 THEN
            -- Smaller headers cannot reach a limit.
            SELECT count(*), sum(8 + octet_length(convert_to(h.key || h.value, 'UTF8'))) INTO header_count, header_bytes
            FROM jsonb_each_text(headers) AS h;
            IF header_count > 998 THEN
                problem = 'a message has at most 998 headers';
            END IF;
        END IF;
    END IF;
    IF octet_length(value) + coalesce(octet_length(convert_to(key, 'UTF8')), 0) + coalesce(header_bytes, 0) > 16370000 THEN
        problem = coalesce(problem, 'the value, the key and the headers have at most 16370000 bytes together');
    ELSIF delay <> interval '0' THEN
        due = clock_timestamp() + delay;
        IF delay < interval '0' OR due - clock_timestamp() > interval '366 days' THEN
            problem = 'a delay is between 0 and 366 days';
        END IF;
    END IF;
    IF problem IS NOT NULL THEN
        RAISE invalid_parameter_value USING MESSAGE = 'hqueue_outbox.put: ' || problem;
    END IF;
    INSERT INTO hqueue_outbox.messages (deliver_at, queue, topic, key, headers, value)
    VALUES (due, queue, topic, key, headers, value) RETURNING id INTO row_id;
    RETURN row_id;
END
$$;

CREATE OR REPLACE FUNCTION hqueue_outbox.put(
    queue text, topic text, value text, key text DEFAULT NULL, headers jsonb DEFAULT NULL, delay interval DEFAULT NULL
) RETURNS bigint LANGUAGE plpgsql AS $$
BEGIN
    RETURN hqueue_outbox.put(queue, topic, convert_to(value, 'UTF8'), key, headers, delay);
END
$$;

CREATE OR REPLACE FUNCTION hqueue_outbox.put(
    queue text, topic text, value jsonb, key text DEFAULT NULL, headers jsonb DEFAULT NULL, delay interval DEFAULT NULL
) RETURNS bigint LANGUAGE plpgsql AS $$
BEGIN
    RETURN hqueue_outbox.put(queue, topic, convert_to(CAST(value AS text), 'UTF8'), key, headers, delay);
END
$$;

-- Puts a failed message again. Returns the id of its new row, or null if there is no such failure.
CREATE OR REPLACE FUNCTION hqueue_outbox.retry(id bigint) RETURNS bigint LANGUAGE sql AS $$
    WITH taken AS (DELETE FROM hqueue_outbox.failed WHERE failed.id = retry.id RETURNING *)
    SELECT max(hqueue_outbox.put(queue, topic, value, key, headers, greatest(deliver_at - clock_timestamp(), interval '0')))
    FROM taken
$$;

-- The version is a function, so that it is part of a schema-only dump.
CREATE OR REPLACE FUNCTION hqueue_outbox.version() RETURNS integer LANGUAGE sql STABLE AS 'SELECT 1';
