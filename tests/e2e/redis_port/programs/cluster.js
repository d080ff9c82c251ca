// Writes and reads keys of all hash slots for ever, as a cluster client.  Usage: cluster.js ioredis|redis HOST:PORT...
// Prints when each round has begun, in milliseconds of Unix time, after the round has succeeded.
const assert = require('node:assert');

const connect = {
  async ioredis(nodes) {
    const { Cluster } = require('ioredis');
    const cluster = new Cluster(nodes);
    await new Promise((resolve) => cluster.once('ready', resolve));
    assert.strictEqual(cluster.nodes('master').length, nodes.length);
    return cluster;
  },
  async redis(nodes) {
    const { createCluster } = require('redis');
    const cluster = createCluster({ rootNodes: nodes.map((socket) => ({ socket })) });
    cluster.on('error', (error) => console.error(error.message));
    await cluster.connect();
    assert.strictEqual(cluster.masters.length, nodes.length);
    return cluster;
  },
};

async function main() {
  const [library, ...addresses] = process.argv.slice(2);
  const cluster = await connect[library](addresses.map((address) => {
    const [host, port] = address.split(':');
    return { host, port: Number(port) };
  }));
  for (let number = 0; ; number += 1) {
    const begun = Date.now();
    try {
      for (let key = 0; key < 20; key += 1) {
        await cluster.set(`key${key}`, number);
        assert.strictEqual(await cluster.get(`key${key}`), String(number));
      }
      console.log(begun);
    } catch (error) {
      if (error instanceof assert.AssertionError) throw error;
      console.error(error.message);
    }
  }
}

main();
