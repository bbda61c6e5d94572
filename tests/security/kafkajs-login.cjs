// SPDX-License-Identifier: Apache-2.0
// KafkaJS produces one message with each SCRAM mechanism over TLS, and is told about a wrong password.
const assert = require('node:assert/strict')
const { readFileSync } = require('node:fs')
const { Kafka } = require(process.env.KAFKA_NODE_DIR + '/node_modules/kafkajs')

async function produce (mechanism, password) {
  const producer = new Kafka({
    brokers: [process.env.KAFKA],
    logLevel: 0,
    ssl: { ca: readFileSync(process.env.CA) },
    sasl: { mechanism, username: 'billing', password }
  }).producer()
  try {
    await producer.connect()
    await producer.send({ topic: process.argv[2], messages: [{ value: mechanism }] })
  } finally {
    await producer.disconnect()
  }
}

produce('scram-sha-256', process.env.PASSWORD)
  .then(() => produce('scram-sha-512', process.env.PASSWORD))
  .then(() => assert.rejects(produce('scram-sha-256', 'wrong'), /wrong user name or password/))
