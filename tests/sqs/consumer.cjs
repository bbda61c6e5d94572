// SPDX-License-Identifier: Apache-2.0
//
// node consumer.cjs send|work QUEUE_URL: the JavaScript SDK and sqs-consumer. They report in files, as in traffic.py.
const { appendFileSync, existsSync } = require('node:fs');
const { setTimeout: pause } = require('node:timers/promises');

const load = require('node:module').createRequire(`${process.env.SQS_NODE_DIR}/`);
const { SQSClient, SendMessageCommand, SendMessageBatchCommand } = load('@aws-sdk/client-sqs');
const { Consumer } = load('sqs-consumer');

const [role, queueUrl] = process.argv.slice(2);
const sqs = new SQSClient({ endpoint: process.env.AWS_ENDPOINT_URL });

// A failover may cause a 5xx status or a lost connection. A wrong MD5 field has neither.
const isTransient = (error) => error.$metadata?.httpStatusCode >= 500 || /^(ECONN|EPIPE)/.test(error.code);

async function sendOne(n) {
  if (n % 2) return sqs.send(new SendMessageCommand({ QueueUrl: queueUrl, MessageBody: `${n}` }));
  const { Successful } = await sqs.send(
    new SendMessageBatchCommand({ QueueUrl: queueUrl, Entries: [{ Id: 'a', MessageBody: `${n}` }] }),
  );
  return Successful.length > 0;
}

async function send() {
  for (let n = 1; !existsSync('stop'); n++) {
    try {
      if (await sendOne(n)) appendFileSync('sent', `${n}\n`);
    } catch (error) {
      if (!isTransient(error)) throw error;
    }
    await pause(50);
  }
}

// Every fifth message fails on its first receive.
function work() {
  const consumer = Consumer.create({
    queueUrl,
    sqs,
    batchSize: 10,
    messageSystemAttributeNames: ['ApproximateReceiveCount'],
    terminateVisibilityTimeout: true,
    handleMessage: async (message) => {
      if (message.Body % 5 === 0 && message.Attributes.ApproximateReceiveCount === '1') throw new Error('first attempt');
      appendFileSync('done', `${message.Body}\n`);
      return message;
    },
  });
  consumer.on('error', (error) => {
    console.error(error.message);
    // Under load, a message may become visible again before the worker has released it.
    if (!isTransient(error.cause) && !/changing visibility/.test(error.message)) process.exit(1);
  });
  consumer.start();
}

({ send, work })[role]();
