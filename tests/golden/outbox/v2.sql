-- The schema since version 0.8, with the rows that are new in it. Every later forwarder and worker must accept them.
CREATE TABLE drmq_outbox (
    seq bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    id text NOT NULL UNIQUE DEFAULT gen_random_uuid(),
    version integer NOT NULL DEFAULT 1,
    queue text NOT NULL,
    data text NOT NULL,
    options json NOT NULL DEFAULT '{}',
    created_ms bigint NOT NULL DEFAULT (extract(epoch FROM statement_timestamp()) * 1000)::bigint,
    due_ms bigint DEFAULT 0,
    sent_ms bigint,
    error text
);
CREATE INDEX drmq_outbox_due ON drmq_outbox (queue, seq) WHERE due_ms IS NOT NULL;
CREATE TABLE drmq_outbox_leases (name text PRIMARY KEY, holder text, until_ms bigint NOT NULL DEFAULT 0, status integer);

INSERT INTO drmq_outbox_leases VALUES
    ('leader', 'gone', 1700000000000, NULL),
    ('queue:tasks', 'gone', 1700000000000, 403),
    ('forwarder:gone', NULL, 1700000000000, NULL),
    ('sender:u616e6e', NULL, 9000000000000, NULL),
    ('secret', 'golden', 0, NULL);
INSERT INTO drmq_outbox (id, queue, data, options) VALUES ('batch', 'tasks',
    '{"task":"drmq.batch","args":["key","{\"jobs\":[{\"value\":\"{\\\"task\\\":\\\"echo\\\",\\\"args\\\":[7]}\"}],\"group\":\"workers\"}"]}',
    '{"headers":{"drmq-keep-result-ms":"604800000"}}');
