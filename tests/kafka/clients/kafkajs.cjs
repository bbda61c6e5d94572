// SPDX-License-Identifier: Apache-2.0
// KafkaJS for scenario.py.
const { Kafka } = require('kafkajs')
const sendLines = require('./lines.cjs')

const [role, topic] = process.argv.slice(2)
const kafka = new Kafka({ brokers: process.env.KAFKA.split(',') })
console.info = console.error // KafkaJS would log to standard output.

// A retry assigns partitions again, so idempotence works only for messages that have keys.
async function produce () {
  const producer = kafka.producer(process.env.IDEMPOTENT ? { idempotent: true } : {})
  await producer.connect()
  await sendLines(lines => producer.send({ topic, messages: lines.map(value => ({ key: value, value })) }))
  await producer.disconnect()
}

async function consume () {
  const consumer = kafka.consumer({ groupId: topic })
  await consumer.connect()
  await consumer.subscribe({ topic })
  await consumer.run({ eachMessage: async ({ message }) => console.log(`${message.value}`) })
}

role === 'produce' ? produce() : consume()
