// SPDX-License-Identifier: Apache-2.0
// Prints the messages of a topic with KafkaJS, until its group has committed the end of partition 0.
const { Kafka } = require(process.env.KAFKA_NODE_DIR + '/node_modules/kafkajs')

async function main (topic) {
  const kafka = new Kafka({ brokers: [process.env.KAFKA], logLevel: 0 })
  const groupId = 'kafkajs-' + topic
  const consumer = kafka.consumer({ groupId, maxWaitTimeInMs: 50 })
  const admin = kafka.admin()
  const first = partitions => partitions.find(p => p.partition === 0).offset

  await consumer.subscribe({ topic, fromBeginning: true })
  // Without a threshold, KafkaJS commits only after a response that has a message.
  await consumer.run({ autoCommitThreshold: 1, eachMessage: async ({ message }) => console.log(message.value.toString()) })
  await admin.connect()
  const end = first(await admin.fetchTopicOffsets(topic))
  while (first((await admin.fetchOffsets({ groupId, topics: [topic] }))[0].partitions) !== end) {
    await new Promise(resolve => setTimeout(resolve, 50))
  }
  await Promise.all([consumer.disconnect(), admin.disconnect()])
}

main(process.argv[2])
