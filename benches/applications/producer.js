// A producer of KafkaJS. See run.sh.
const { Kafka, logLevel } = require("kafkajs");
const { setTimeout: sleep } = require("node:timers/promises");

const NAME = "kafkajs";
const [brokers, timeouts] = process.argv.slice(2);
const settings = timeouts === "short" ? { requestTimeout: 3000 } : {};
const producer = new Kafka({ brokers: brokers.split(","), logLevel: logLevel.NOTHING, ...settings }).producer();

async function write(partition) {
  for (;;) {
    try {
      await producer.send({ topic: NAME, messages: [{ partition, value: "x" }] });
      console.log(`${NAME} ${partition} ${Date.now()}`);
    } catch {
      console.log(`${NAME} failed`);
    }
    await sleep(250);
  }
}

producer.connect().then(() => [0, 1, 2, 3, 4, 5].forEach(write));
