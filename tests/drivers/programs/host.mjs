// Node's workers host the extension, and its main thread never loads the addon. The arguments are
// a scenario of test_hosts.py and the URI.

import { once } from "node:events";
import { createInterface } from "node:readline";
import { Worker, isMainThread, parentPort, workerData } from "node:worker_threads";

const COMMITS = 0;
const STOPS = 1;

if (isMainThread) {
  await main(...process.argv.slice(2));
} else {
  await work(workerData);
}

async function main(scenario, uri) {
  process.env.SQLITE_USE_URI = "1";
  const shared = new Int32Array(new SharedArrayBuffer(8));
  const start = async (job, resourceLimits) => {
    const workerData = { job, uri, shared };
    const worker = new Worker(import.meta.filename, { workerData, resourceLimits });
    await once(worker, "message");
    return worker;
  };
  if (scenario === "signals") return signals(start, shared);
  if (scenario === "stack") {
    await (await start("open", { stackSizeMb: 0.3 })).terminate();
    console.log(shared[COMMITS]);
  } else if (scenario === "unload") {
    for (let i = 0; i < 20; i++) await (await start(i % 2 ? "open" : "holding")).terminate();
    console.log(shared[COMMITS]);
  } else {
    await start(scenario);
    process.exit(7);
  }
}

async function signals(start, shared) {
  let handled = 0;
  let writers;
  process.on("SIGUSR2", () => handled++);
  process.on("SIGTERM", async () => {
    Atomics.store(shared, STOPS, 1);
    await Promise.all(writers.map((writer) => once(writer, "exit")));
    console.log(`${shared[COMMITS]} ${handled}`);
    process.exit(0);
  });
  console.log("started");
  for await (const _ of createInterface({ input: process.stdin })) {
    console.log(writers ? String(Atomics.load(shared, COMMITS)) : await load());
  }

  async function load() {
    writers = await Promise.all([start("committing"), start("committing")]);
    return "loaded";
  }
}

async function work({ job, uri, shared }) {
  const { default: Database } = await import("better-sqlite3");
  new Database(":memory:").loadExtension(process.env.QUORATE_EXTENSION).close();
  const db = new Database(uri, { timeout: 60_000 });
  const write = () => {
    db.exec("BEGIN IMMEDIATE; UPDATE counter SET n = n + 1; COMMIT");
    Atomics.add(shared, COMMITS, 1);
  };
  write();
  if (job === "holding") db.exec("BEGIN IMMEDIATE; UPDATE counter SET n = n + 1000");
  while (job === "committing" && Atomics.load(shared, COMMITS) < 5) write();
  parentPort.postMessage("under way");
  if (job !== "committing") return parentPort.on("message", () => db.close());
  while (!Atomics.load(shared, STOPS)) write();
}
