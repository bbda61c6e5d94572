// SPDX-License-Identifier: Apache-2.0
// KafkaJS resets a group by committing -1 or -2. The topic has the offsets 2 to 4.
import assert from 'node:assert/strict'
import { createRequire } from 'node:module'

const { Kafka, logLevel } = createRequire(process.env.KAFKA_NODE_DIR + '/')('kafkajs')
const topic = process.argv[2]
const groupId = topic
const kafka = new Kafka({ brokers: process.env.KAFKA.split(','), logLevel: logLevel.NOTHING })
const admin = kafka.admin()
await admin.connect()

for (const [earliest, offset] of [[true, '2'], [false, '5']]) {
  await admin.resetOffsets({ groupId, topic, earliest })
  const [{ partitions }] = await admin.fetchOffsets({ groupId, topics: [topic], resolveOffsets: true })
  assert.equal(partitions[0].offset, offset)
}

await admin.setOffsets({ groupId, topic, partitions: [{ partition: 0, offset: '0' }] })
const consumer = kafka.consumer({ groupId, maxWaitTimeInMs: 100, retry: { initialRetryTime: 20 } })
await consumer.subscribe({ topic, fromBeginning: true })
const first = await new Promise(resolve => consumer.run({ eachMessage: async ({ message }) => resolve(message.offset) }))
assert.equal(first, '2')
await consumer.disconnect()
await admin.disconnect()
