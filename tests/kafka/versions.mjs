// SPDX-License-Identifier: Apache-2.0
// Sends every version that @platformatic/kafka implements, most of which are flexible, and lets it decode the responses.
import assert from 'node:assert/strict'
import { createRequire } from 'node:module'

const entry = createRequire(process.env.KAFKA_NODE_DIR + '/').resolve('@platformatic/kafka')
const kafka = await import(entry)
const [host, port] = process.env.KAFKA.split(':')
const topic = process.argv[2]
const connection = new kafka.Connection('test')
await connection.connect(host, Number(port))

const call = (api, version, ...args) => kafka[`${api}V${version}`].api.async(connection, ...args)
const range = (first, last) => Array.from({ length: last - first + 1 }, (_, i) => first + i)
const fails = (promise, code) => assert.rejects(promise, e => e.errors[0].apiCode === code)

for (const v of [3, 4]) {
  assert.ok((await call('apiVersions', v, 'test', '1')).apiKeys.some(a => a.name === 'Fetch'))
}

let topicId
for (const v of range(9, 12)) {
  const { brokers, topics } = await call('metadata', v, [topic], true)
  assert.deepEqual([brokers[0].port, topics[0].name, topics[0].partitions[0].leaderId], [Number(port), topic, 1])
  topicId = topics[0].topicId
  await fails(call('metadata', v, ['absent'], false), 3)
}

for (const v of range(4, 6)) {
  assert.equal((await call('findCoordinator', v, 0, ['a', 'b'])).coordinators[1].port, Number(port))
  assert.equal((await call('findCoordinator', v, 1, ['transaction'])).coordinators[0].port, Number(port))
}

for (const v of range(3, 5)) {
  assert.ok((await call('initProducerId', v, null, 0, -1n, -1)).producerId > 0n)
  await fails(call('initProducerId', v, 'transaction', 0, -1n, -1), 50)
}

for (const v of range(7, 11)) {
  const message = { topic, value: Buffer.from(`v${v}`), timestamp: BigInt(v) }
  assert.equal((await call('produce', v, -1, 30000, [message])).responses[0].partitionResponses[0].baseOffset, BigInt(v - 7))
  await fails(call('produce', v, -1, 30000, [{ ...message, partition: 99 }]), 3)
}

for (const v of range(5, 9)) {
  const list = (name, timestamp) =>
    call('listOffsets', v, -1, 0, [{ name, partitions: [{ partitionIndex: 0, currentLeaderEpoch: -1, timestamp }] }])
  for (const [time, offset] of [[-2n, 0n], [-1n, 5n], [9n, 2n], [-3n, 4n], [-4n, 0n], [12n, -1n]]) {
    assert.equal((await list(topic, time)).topics[0].partitions[0].offset, offset)
  }
  await fails(list('absent', -1n), 3)
}

for (const v of range(12, 17)) {
  const fetch = (topicId, fetchOffset, sessionEpoch = -1) => {
    const partition = { partition: 0, currentLeaderEpoch: -1, fetchOffset, lastFetchedEpoch: -1, partitionMaxBytes: 9999 }
    return call('fetch', v, 0, 1, 9999, 1, 0, sessionEpoch, [{ topicId, partitions: [partition] }], [], '')
  }
  const known = v === 12 ? topic : topicId
  const { highWatermark, lastStableOffset, records } = (await fetch(known, 3n)).responses[0].partitions[0]
  assert.deepEqual([highWatermark, lastStableOffset, records.map(b => `${b.records[0].value}`)], [5n, 5n, ['v10', 'v11']])
  await fails(fetch(known, 6n), 1)
  await fails(fetch(known, 0n, 1), 70)
  await fails(fetch('00000000-0000-0000-0000-000000000001', 0n), v === 12 ? 3 : 100)
}
await connection.close()
