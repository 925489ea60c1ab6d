-- The tables that all queues share. tables.rs describes them.

CREATE TABLE queues (uid bytea PRIMARY KEY, name text NOT NULL);

-- The free space keeps updates within their page, also on a full disk.
CREATE TABLE owners (
    queue bytea REFERENCES queues ON DELETE CASCADE,
    partition smallint,
    owner bigint NOT NULL,
    token bigint NOT NULL,
    delay_token bigint NOT NULL DEFAULT 0,
    revision bigint NOT NULL DEFAULT 0,
    floor bytea NOT NULL DEFAULT '',
    state bytea,
    PRIMARY KEY (queue, partition)
) WITH (fillfactor = 30, vacuum_truncate = false);

CREATE TABLE receipts (
    queue bytea REFERENCES queues ON DELETE CASCADE,
    partition smallint,
    expires_ms bigint,
    revision bigint,
    receipts bytea NOT NULL,
    PRIMARY KEY (queue, partition, expires_ms, revision)
) WITH (vacuum_truncate = false);

CREATE TABLE delayed (
    queue bytea,
    partition smallint,
    key bytea,
    value bytea NOT NULL,
    PRIMARY KEY (queue, partition, key)
) WITH (autovacuum_vacuum_scale_factor = 0.05, toast.autovacuum_vacuum_scale_factor = 0.05,
        vacuum_truncate = false, toast.vacuum_truncate = true);

-- See reserve.rs, also for vacuum_truncate.
CREATE TABLE ballast (n integer) WITH (fillfactor = 10);
