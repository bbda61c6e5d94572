// SPDX-License-Identifier: Apache-2.0
// @platformatic/kafka for scenario.py. Version 1.35 retries only on the node that has failed, so the application has to
// start again after an error.
const { spawnSync } = require('node:child_process')
const { pathToFileURL } = require('node:url')
const sendLines = require('./lines.cjs')

const [role, topic] = process.argv.slice(2)
const options = { clientId: topic, bootstrapBrokers: process.env.KAFKA.split(',') }

// A producer that has failed would use the same sequence numbers for other messages, so it is replaced. Without
// the limit, an idempotent producer retries until the node is back.
async function produce ({ Producer }) {
  const create = () => new Producer(process.env.IDEMPOTENT ? { ...options, idempotent: true, retries: 3 } : options)
  let producer = create()
  await sendLines(async lines => {
    try {
      await producer.send({ messages: lines.map(line => ({ topic, value: Buffer.from(line) })) })
    } catch (error) {
      await producer.close()
      producer = create()
      throw error
    }
  })
  await producer.close()
}

// Without the mode, the client ignores the group's offsets. Without the instance id, a restart waits a minute for the
// previous member's session to end.
async function consume ({ Consumer }) {
  const consumer = new Consumer({ ...options, groupId: topic, groupInstanceId: topic })
  for await (const message of await consumer.consume({ topics: [topic], mode: 'committed' })) {
    console.log(`${message.value}`)
  }
}

// The consumer throws an exception that cannot be caught when its coordinator is gone, so it runs in a child process.
while (role === 'consume') spawnSync(process.execPath, [__filename, 'member', topic], { stdio: 'inherit' })

import(pathToFileURL(require.resolve('@platformatic/kafka'))).then(role === 'produce' ? produce : consume)
