// A controller that works between the elector's two events. See ../logs.py for its log.
const { randomUUID } = require("node:crypto");
const fs = require("node:fs");
const https = require("node:https");
const { setTimeout: sleep } = require("node:timers/promises");
const { Elector, EVENTS } = require("@codedependant/kubernetes-leader-election");

const { POD, LEASE, DEADLINE, RETRY, WATCHDOG, CAMPAIGN, STOP_FIRST, SUFFIX, PATIENT } = process.env;
const ACCOUNT = "/var/run/secrets/kubernetes.io/serviceaccount";
const PATCH = {
  host: process.env.KUBERNETES_SERVICE_HOST,
  path: "/api/v1/namespaces/default/configmaps/work",
  method: "PATCH",
  ca: fs.readFileSync(`${ACCOUNT}/ca.crt`),
  headers: {
    Authorization: `Bearer ${fs.readFileSync(`${ACCOUNT}/token`)}`,
    "Content-Type": "application/merge-patch+json",
  },
};
let isLeading = false;
let isStopping = false;
let watchdog;

function record(event) {
  const line = `${Date.now() / 1000} ${event}\n`;
  fs.appendFileSync(`/logs/${POD}.log`, line);
  process.stdout.write(line);
}

function exitAfterLoss() {
  record("lost");
  process.exit(1);
}

function patch(done) {
  const options = { ...PATCH, signal: AbortSignal.timeout(1000) };
  const request = https.request(options, (response) => response.resume());
  request.on("error", done).on("close", done);
  request.end(JSON.stringify({ data: { at: String(Date.now()) } }));
}

async function work() {
  while (!isStopping) {
    if (isLeading) {
      record("working");
      await new Promise(patch);
    }
    await sleep(500);
  }
}

async function campaign() {
  while (!isStopping) {
    await sleep(RETRY * 1000);
    if (!isLeading) await elector.tryToBecomeLeader();
  }
}

record("started");
const elector = new Elector({
  identity: SUFFIX ? `${POD}_${randomUUID()}` : undefined,
  lease_name: "controller",
  lease_duration_sec: Number(LEASE),
  renew_interval_ms: RETRY * 1000,
  auto_close: !STOP_FIRST,
});
for (const method of ["createNamespacedLease", "replaceNamespacedLease"]) {
  const write = elector.client[method].bind(elector.client);
  elector.client[method] = async (request) => {
    const lease = await write(request);
    record(lease.spec.holderIdentity ? "renewed" : "released");
    clearTimeout(watchdog);
    if (WATCHDOG) watchdog = setTimeout(exitAfterLoss, DEADLINE * 1000);
    return lease;
  };
}
const read = elector.client.readNamespacedLease.bind(elector.client);
elector.client.readNamespacedLease = (request) => {
  record("asked");
  return read(request);
};
// The elector gives up at its first failed renewal. This leaves that decision to the watchdog.
if (PATIENT) elector.loseLeadership = () => elector.scheduleLeaseRenewal();
elector.on(EVENTS.LEADERSHIP_ACQUIRED, () => {
  isLeading = true;
});
elector.on(EVENTS.LEADERSHIP_LOST, exitAfterLoss);
elector.start();
const worker = work();
if (CAMPAIGN) campaign();
if (STOP_FIRST) {
  process.once("SIGTERM", async () => {
    isStopping = true;
    await worker;
    await elector.stop();
    process.exit(0);
  });
}
