-- The metadata tree, and the sessions that hold its ephemeral nodes.

CREATE TABLE sessions (
    id         bigint PRIMARY KEY,
    timeout_ms integer NOT NULL,
    renewals   bigint NOT NULL DEFAULT 0,
    renewed    timestamptz NOT NULL DEFAULT clock_timestamp()
) WITH (fillfactor = 50, vacuum_truncate = false);

CREATE TABLE nodes (
    path        text COLLATE "C" PRIMARY KEY,
    parent      text COLLATE "C",
    payload     bytea NOT NULL,
    version     integer NOT NULL DEFAULT 0,
    -- Set for an ephemeral node.
    session     bigint,
    -- For the next sequential child.
    next_number integer NOT NULL DEFAULT 0
) WITH (fillfactor = 70, vacuum_truncate = false);
CREATE INDEX nodes_parent ON nodes (parent);
CREATE INDEX nodes_session ON nodes (session) WHERE session IS NOT NULL;
INSERT INTO nodes (path, payload) VALUES ('/', '');

-- Both functions lock the root row, so changes to the tree are serialized and cannot deadlock. Each is called in a single statement,
-- so a broker that freezes holds no lock.
--
-- Changes are announced on the channel that has the schema's name: '* PATH' if a node was created or deleted, and 'SESSION PATH' if
-- that session has set its payload.

-- Applies a group of writes in order, and returns a row for each. `number` is the node's version, or its sequential number.
CREATE FUNCTION write_nodes(writer bigint, actions text[], paths text[], parents text[], payloads bytea[], versions integer[])
RETURNS TABLE (outcome text, number integer, holder bigint) LANGUAGE plpgsql AS $$
DECLARE
    target text;
BEGIN
    PERFORM FROM nodes WHERE path = '/' FOR UPDATE;
    IF NOT EXISTS (SELECT FROM sessions WHERE id = writer) THEN
        RAISE object_not_in_prerequisite_state USING MESSAGE = 'the session has expired';
    END IF;
    FOR i IN 1 .. cardinality(actions) LOOP
        outcome := 'done';
        target := paths[i];
        IF actions[i] IN ('set', 'delete') THEN
            SELECT version, session INTO number, holder FROM nodes WHERE path = target;
            IF NOT FOUND THEN
                outcome := 'no node';
            ELSIF number <> versions[i] THEN
                outcome := 'bad version';
            ELSIF actions[i] = 'set' THEN
                number := number + 1;
                UPDATE nodes SET payload = payloads[i], version = number WHERE path = target;
            ELSIF EXISTS (SELECT FROM nodes WHERE parent = target) THEN
                outcome := 'not empty';
            ELSE
                DELETE FROM nodes WHERE path = target;
            END IF;
        ELSE
            SELECT next_number, session INTO number, holder FROM nodes WHERE path = parents[i];
            IF NOT FOUND THEN
                outcome := 'no parent';
            ELSIF holder IS NOT NULL THEN
                outcome := 'ephemeral parent';
            ELSE
                IF actions[i] = 'create sequential' THEN
                    target := target || lpad(number::text, 10, '0');
                    UPDATE nodes SET next_number = number + 1 WHERE path = parents[i];
                END IF;
                holder := CASE WHEN actions[i] <> 'create' THEN writer END;
                INSERT INTO nodes (path, parent, payload, session) VALUES (target, parents[i], payloads[i], holder)
                    ON CONFLICT DO NOTHING;
                IF NOT FOUND THEN
                    outcome := 'exists';
                END IF;
            END IF;
        END IF;
        IF outcome = 'done' THEN
            PERFORM pg_notify(current_schema(), CASE actions[i] WHEN 'set' THEN writer::text ELSE '*' END || ' ' || target);
        END IF;
        RETURN NEXT;
    END LOOP;
END
$$;

-- Deletes a session and its nodes, unless `seen_renewals` is given and the session has been renewed since.
CREATE FUNCTION end_session(ending bigint, seen_renewals bigint) RETURNS void LANGUAGE plpgsql AS $$
DECLARE
    target text;
BEGIN
    PERFORM FROM nodes WHERE path = '/' FOR UPDATE;
    DELETE FROM sessions WHERE id = ending AND renewals = coalesce(seen_renewals, renewals);
    IF FOUND THEN
        FOR target IN DELETE FROM nodes WHERE session = ending RETURNING path LOOP
            PERFORM pg_notify(current_schema(), '* ' || target);
        END LOOP;
    END IF;
END
$$;
