DECLARE
    granted record;
BEGIN
    IF to_regnamespace('hqueue_outbox') IS NULL THEN
        CREATE SCHEMA hqueue_outbox;
    ELSIF to_regprocedure('hqueue_outbox.version()') IS NOT NULL THEN
        IF hqueue_outbox.version() > 2 THEN
            RAISE 'the schema hqueue_outbox is newer than this script';
        END IF;
    END IF;

    /* Messages that wait for the relay. Their order depends on CACHE 1. */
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

    /* IF NOT EXISTS would wait for the transactions that have put. */
    IF to_regclass('hqueue_outbox.messages_by_queue') IS NULL THEN
        /* The predicate keeps the planner from scanning this index for an id alone, which it does after it has seen the table empty. */
        CREATE INDEX messages_by_queue ON hqueue_outbox.messages (queue, id) WHERE queue <> '';
    END IF;

    /* Batches that a broker may have stored already. Only the relay writes this table. */
    CREATE TABLE IF NOT EXISTS hqueue_outbox.claims (
        producer uuid,
        sequence bigint,
        queue text COLLATE "C" NOT NULL,
        queue_uid uuid NOT NULL,
        /* The rows in ascending order, and the partition of each. */
        ids bigint[] NOT NULL,
        partitions smallint[] NOT NULL,
        /* For each distinct partition in ascending order, a message id at or before the batch. The due times of delayed rows follow. */
        positions text[] NOT NULL,
        PRIMARY KEY (producer, sequence)
    ) WITH (vacuum_truncate = off, toast.vacuum_truncate = off);

    /* Messages that the broker has rejected permanently. */
    CREATE TABLE IF NOT EXISTS hqueue_outbox.failed (
        LIKE hqueue_outbox.messages,
        failed_at timestamptz NOT NULL DEFAULT clock_timestamp(),
        error text NOT NULL,
        PRIMARY KEY (id, created_at)
    );

    IF to_regclass('hqueue_outbox.owner') IS NULL THEN
        /* The only cluster that may relay this outbox. The first relay inserts the row. */
        CREATE TABLE hqueue_outbox.owner (
            single boolean PRIMARY KEY DEFAULT true CHECK (single),
            cluster text NOT NULL,
            since timestamptz NOT NULL DEFAULT clock_timestamp()
        );
        GRANT SELECT ON hqueue_outbox.owner TO PUBLIC;
        /* The roles that relay version 1 keep working without new grants. */
        FOR granted IN
            SELECT privilege_type, CASE grantee WHEN 0 THEN 'PUBLIC' ELSE quote_ident(pg_get_userbyid(grantee)) END AS grantee
            FROM pg_class, aclexplode(coalesce(relacl, acldefault('r', relowner)))
            WHERE oid = to_regclass('hqueue_outbox.claims')
        LOOP
            EXECUTE 'GRANT ' || granted.privilege_type || ' ON hqueue_outbox.owner TO ' || granted.grantee;
        END LOOP;
    END IF;

    /* Puts a message if the transaction commits. Returns the id of its row. */
    CREATE OR REPLACE FUNCTION hqueue_outbox.put(
        queue text, topic text, value bytea, key text DEFAULT NULL, headers jsonb DEFAULT NULL, delay interval DEFAULT NULL
    ) RETURNS bigint LANGUAGE plpgsql AS $body$
    DECLARE
        problem text;
        due timestamptz;
        header_count bigint;
        header_bytes bigint;
        is_nested boolean;
        row_id bigint;
    BEGIN
        IF (octet_length(queue) BETWEEN 1 AND 124 AND queue COLLATE "C" !~ '^[.-]|[^A-Za-z0-9_.-]' AND right(queue, 4) <> '.dlq') IS NOT TRUE THEN
            problem = 'a queue name has 1 to 124 characters from A-Z a-z 0-9 _ . -, and cannot start with . or - or end with .dlq';
        ELSIF topic IS NULL OR topic = '' OR octet_length(convert_to(topic, 'UTF8')) > 255 THEN
            problem = 'a topic has 1 to 255 bytes';
        ELSIF value IS NULL OR octet_length(value) > 16000000 THEN
            problem = 'a value has 0 to 16000000 bytes, and cannot be null';
        ELSIF jsonb_typeof(headers) = 'object' THEN
            /* A null is left out, and a number or a boolean becomes text. */
            SELECT jsonb_object_agg(h.key, h.value), count(*), sum(8 + octet_length(convert_to(h.key || h.value, 'UTF8'))),
                bool_or(jsonb_typeof(headers -> h.key) IN ('object', 'array'))
            INTO headers, header_count, header_bytes, is_nested
            FROM jsonb_each_text(headers) AS h WHERE h.value IS NOT NULL;
            IF is_nested THEN
                problem = 'the value of a header cannot be an object or an array';
            ELSIF header_count > 998 THEN
                problem = 'a message has at most 998 headers';
            END IF;
        ELSIF jsonb_typeof(headers) = 'null' THEN
            headers = NULL;
        ELSIF headers IS NOT NULL THEN
            problem = 'the headers must be a JSON object';
        END IF;
        IF octet_length(value) + coalesce(octet_length(convert_to(key, 'UTF8')), 0) + coalesce(header_bytes, 0) > 16370000 THEN
            problem = coalesce(problem, 'the value, the key and the headers have at most 16370000 bytes together');
        ELSIF delay > interval '0' THEN
            /* The upper bound only prevents an overflow. */
            due = clock_timestamp() + least(delay, interval '2 years');
            IF due - clock_timestamp() > interval '366 days' THEN
                problem = 'a delay is at most 366 days';
            END IF;
        END IF;
        IF problem IS NOT NULL THEN
            RAISE invalid_parameter_value USING MESSAGE = 'hqueue_outbox.put: ' || problem;
        END IF;
        INSERT INTO hqueue_outbox.messages (deliver_at, queue, topic, key, headers, value)
        VALUES (due, queue, topic, key, headers, value) RETURNING id INTO row_id;
        RETURN row_id;
    END
    $body$;

    CREATE OR REPLACE FUNCTION hqueue_outbox.put(
        queue text, topic text, value text, key text DEFAULT NULL, headers jsonb DEFAULT NULL, delay interval DEFAULT NULL
    ) RETURNS bigint LANGUAGE plpgsql AS $body$
    BEGIN
        RETURN hqueue_outbox.put(queue, topic, convert_to(value, 'UTF8'), key, headers, delay);
    END
    $body$;

    CREATE OR REPLACE FUNCTION hqueue_outbox.put(
        queue text, topic text, value jsonb, key text DEFAULT NULL, headers jsonb DEFAULT NULL, delay interval DEFAULT NULL
    ) RETURNS bigint LANGUAGE plpgsql AS $body$
    BEGIN
        RETURN hqueue_outbox.put(queue, topic, convert_to(CAST(value AS text), 'UTF8'), key, headers, delay);
    END
    $body$;

    CREATE OR REPLACE FUNCTION hqueue_outbox.put(
        queue text, topic text, value json, key text DEFAULT NULL, headers jsonb DEFAULT NULL, delay interval DEFAULT NULL
    ) RETURNS bigint LANGUAGE plpgsql AS $body$
    BEGIN
        RETURN hqueue_outbox.put(queue, topic, convert_to(CAST(value AS text), 'UTF8'), key, headers, delay);
    END
    $body$;

    /* These four take json headers. The other type of the queue keeps a call unambiguous whose headers are untyped or omitted. */
    CREATE OR REPLACE FUNCTION hqueue_outbox.put(
        queue varchar, topic text, value bytea, key text DEFAULT NULL, headers json DEFAULT NULL, delay interval DEFAULT NULL
    ) RETURNS bigint LANGUAGE plpgsql AS $body$
    BEGIN
        RETURN hqueue_outbox.put(CAST(queue AS text), topic, value, key, CAST(headers AS jsonb), delay);
    END
    $body$;

    CREATE OR REPLACE FUNCTION hqueue_outbox.put(
        queue varchar, topic text, value text, key text DEFAULT NULL, headers json DEFAULT NULL, delay interval DEFAULT NULL
    ) RETURNS bigint LANGUAGE plpgsql AS $body$
    BEGIN
        RETURN hqueue_outbox.put(CAST(queue AS text), topic, value, key, CAST(headers AS jsonb), delay);
    END
    $body$;

    CREATE OR REPLACE FUNCTION hqueue_outbox.put(
        queue varchar, topic text, value jsonb, key text DEFAULT NULL, headers json DEFAULT NULL, delay interval DEFAULT NULL
    ) RETURNS bigint LANGUAGE plpgsql AS $body$
    BEGIN
        RETURN hqueue_outbox.put(CAST(queue AS text), topic, value, key, CAST(headers AS jsonb), delay);
    END
    $body$;

    CREATE OR REPLACE FUNCTION hqueue_outbox.put(
        queue varchar, topic text, value json, key text DEFAULT NULL, headers json DEFAULT NULL, delay interval DEFAULT NULL
    ) RETURNS bigint LANGUAGE plpgsql AS $body$
    BEGIN
        RETURN hqueue_outbox.put(CAST(queue AS text), topic, value, key, CAST(headers AS jsonb), delay);
    END
    $body$;

    /* Puts a failed message again. Returns the id of its new row, or null if there is no such failure. */
    CREATE OR REPLACE FUNCTION hqueue_outbox.retry(id bigint) RETURNS bigint LANGUAGE sql AS $body$
        WITH taken AS (DELETE FROM hqueue_outbox.failed WHERE failed.id = retry.id RETURNING *)
        SELECT max(hqueue_outbox.put(queue, topic, value, key, headers, deliver_at - clock_timestamp())) FROM taken
    $body$;

    /* The version that a relay must support. Relays of version 1 ignore the owner, so they are shut out as soon as there is one. */
    CREATE OR REPLACE FUNCTION hqueue_outbox.version() RETURNS integer LANGUAGE sql STABLE AS $body$
        SELECT CASE WHEN EXISTS (SELECT FROM hqueue_outbox.owner) THEN 2 ELSE 1 END
    $body$;
END
