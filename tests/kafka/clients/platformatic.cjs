// SPDX-License-Identifier: Apache-2.0
// @platformatic/kafka for scenario.py.
const { pathToFileURL } = require('node:url')
const sendLines = require('./lines.cjs')

const [role, topic] = process.argv.slice(2)
const options = { clientId: topic, bootstrapBrokers: process.env.KAFKA.split(',') }

async function produce ({ Producer }) {
  const producer = new Producer({ ...options, idempotent: Boolean(process.env.IDEMPOTENT) })
  await sendLines(lines => producer.send({ messages: lines.map(line => ({ topic, value: Buffer.from(line) })) }))
  await producer.close()
}

// Without the mode, the client ignores the group's offsets.
async function consume ({ Consumer }) {
  const consumer = new Consumer({ ...options, groupId: topic })
  for await (const message of await consumer.consume({ topics: [topic], mode: 'committed' })) {
    console.log(`${message.value}`)
  }
}

import(pathToFileURL(require.resolve('@platformatic/kafka'))).then(role === 'produce' ? produce : consume)
