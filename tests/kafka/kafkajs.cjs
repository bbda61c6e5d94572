// SPDX-License-Identifier: Apache-2.0
// Produces 1 to 4 with KafkaJS: with its defaults, then idempotent and compressed.
const { Kafka, CompressionTypes } = require(process.env.KAFKA_NODE_DIR + '/node_modules/kafkajs')

async function produce (values, options, compression) {
  const producer = new Kafka({ brokers: [process.env.KAFKA], logLevel: 0 }).producer(options)
  await producer.connect()
  await producer.send({ topic: process.argv[2], compression, messages: values.map(value => ({ value })) })
  await producer.disconnect()
}

produce(['1', '2']).then(() => produce(['3', '4'], { idempotent: true }, CompressionTypes.GZIP))
