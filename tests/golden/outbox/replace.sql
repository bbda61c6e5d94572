-- Rows of version 2, which replace jobs. Every later forwarder must accept them.
INSERT INTO drmq_outbox (version, queue, data, options) VALUES
    (2, 'golden', '"first"', '{"dedup_id":"same","replace":true,"delay_ms":3600000}'),
    (2, 'golden', '"last"', '{"dedup_id":"same","replace":true,"delay_ms":3600000,"max_wait_ms":1}');
