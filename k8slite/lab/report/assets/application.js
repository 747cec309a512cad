// The rows of an application: for each pod its role and the calls of its clients, and the proof.

import { BarRow, failoverRows, interval } from "./bars.js";
import { byName, clamp, count, duration, moment, shorten, some } from "./basics.js";
import { podName } from "./names.js";
import { FAILED, OK, UNKNOWN } from "./requests.js";
import { Row } from "./row.js";
import { faultTitle } from "./story.js";

const APP_PODS_MAX = 9;
const BUCKET_PIXELS = 4;
const MARKED = 3;
const REQUESTS = "requests//";
/** From the bottom of a bar to its top. Red is kept for the calls that a check has marked. */
const LAYERS = [
  { index: MARKED, colour: "fail", opacity: 1, words: "lost or wrong" },
  { index: OK, colour: "accent", opacity: 0.45, words: "ok" },
  { index: UNKNOWN, colour: "inconclusive", opacity: 0.8, words: "unknown" },
  { index: FAILED, colour: "muted", opacity: 0.4, words: "failed" },
];

/** Say what a fault does to a pod; nothing if it leaves the pod alone. */
function effectOn(pod, fault, run) {
  const seen = fault.evidence.at(-1) ?? {};
  const node = run.pods.get(pod)?.at(fault.t)?.place;
  const isHit = [...fault.targets, ...(seen.pods ?? [])].some(
    (name) => name === pod || name === node,
  );
  if (fault.kind !== "partition") return isHit && { isHit, labels: [fault.kind] };
  const others = (seen.sides ?? []).flatMap(([near, far]) => {
    return near.includes(pod) ? far : far.includes(pod) ? near : [];
  });
  const names = [...new Set(others)].filter((name) => name !== pod).map(podName);
  if (!isHit && !names.length) return null;
  const labels = [names.length && `cut off from ${some(names.sort(byName), 4)}`, "cut off"];
  return { isHit, labels: labels.filter(Boolean) };
}

/** A pod: faults as the background, its role at the top, and the calls of its clients below. */
class PodRow extends Row {
  constructor(run, app, pod) {
    const requests = run.lanes.get(REQUESTS + pod);
    const calls = run.lanes.get(`calls/${app}/${pod}`) ?? requests;
    const hint =
      "The pod's role, and below it the responses to its clients. Ticks mark log lines.";
    // A label has no room for a ReplicaSet's hash, and the suffix is what tells pods apart.
    const label = podName(pod).replace(/-[b-df-hj-np-tv-xz2-9]{8,10}(?=-\w{5}$)/, "-…");
    super(pod ? label : "calls", { height: calls ? 74 : 42, hint, strong: true });
    this.run = run;
    this.calls = calls;
    this.marks = run.lanes.get(`marks/${app}/${pod}`);
    /** Whether its calls are HTTP requests, of which all failures are drawn in red. */
    this.isHttp = Boolean(requests) && calls === requests;
    this.role = roleRow(run, app, pod);
    this.lines = run.podLines.get(pod)?.states ?? [];
    this.effects = run.faults
      .map((fault) => ({ fault, ...effectOn(pod, fault, run) }))
      .filter((each) => each.labels);
  }

  /** Count the calls in each bucket of time. */
  measure(paint) {
    const usual = (this.run.end - this.run.stepsStart) / Math.max(this.calls?.size ?? 0, 1);
    const pixel = (paint.end - paint.start) / paint.width;
    this.width = clamp(4 * usual, BUCKET_PIXELS * pixel, 3 * BUCKET_PIXELS * pixel);
    this.first = Math.floor(paint.start / this.width) * this.width;
    const buckets = Math.ceil((paint.end - this.first) / this.width);
    const [all, marked] = [this.calls, this.marks].map((lane) =>
      lane ? lane.ended(this.first, this.width, buckets) : new Uint32Array(3 * buckets),
    );
    this.buckets = Array.from({ length: buckets }, (_, bucket) => {
      const [ok, failed, unknown] = all.subarray(3 * bucket, 3 * bucket + 3);
      if (this.isHttp) return [ok, 0, 0, failed + unknown];
      const wrong = [...marked.subarray(3 * bucket, 3 * bucket + 3)];
      const rest = wrong.map((number, outcome) => Math.max(0, all[3 * bucket + outcome] - number));
      return [...rest, total(wrong)];
    });
  }

  drawLabel(paint) {
    super.drawLabel(paint);
    paint.box(0, this.top, paint.right, 1, "line", 0.6);
    this.measure(paint);
    if (!this.calls || paint.narrow) return;
    const labels = new Map();
    for (const kind of this.marks?.kind.subarray(0, this.marks.size) ?? []) {
      const label = this.marks.kinds[kind][2];
      labels.set(label, (labels.get(label) ?? 0) + 1);
    }
    if (this.isHttp && failuresOf(this.calls)) labels.set("failed", failuresOf(this.calls));
    this.verdict = [...labels].map(([label, number]) => `${count(number)} ${label}`).join(", ");
    const room = paint.left - 8;
    const noun = this.isHttp ? "requests" : "calls";
    paint.text(`${count(this.calls.size)} ${noun}`, 0, this.top + 32, { room });
    paint.text(this.verdict, 0, this.top + 49, { colour: "fail", weight: 700, size: 13, room });
  }

  draw(paint) {
    const extents = this.effects.map(({ fault }) =>
      paint.extent(fault.t, Math.min(fault.end, this.run.end)),
    );
    this.effects.forEach(({ isHit }, index) => {
      if (!extents[index]) return;
      const [x, width] = extents[index];
      const colour = isHit ? "fail" : "muted";
      paint.box(x, this.top + 1, width, this.height - 1, colour, isHit ? 0.09 : 0.08);
      for (const edge of [x, x + width - 1]) paint.box(edge, this.top, 1, this.height, colour, 0.5);
    });
    this.role.top = this.top + 2;
    this.role.draw(paint);
    this.#drawCalls(paint);
    this.#drawLines(paint);
    this.effects.forEach(({ isHit, labels }, index) => {
      if (!extents[index]) return;
      const left = Math.max(extents[index][0], paint.left) + 7;
      const next = extents.slice(index + 1).find(Boolean)?.[0] ?? paint.right;
      const options = { colour: isHit ? "fail" : "muted", weight: 600, room: next - left - 5 };
      paint.text(labels, left, this.top + 31, options);
    });
  }

  #drawCalls(paint) {
    // The burst after a stall would flatten all other bars, so the scale follows the usual height.
    const sorted = this.buckets
      .map(total)
      .filter(Boolean)
      .sort((a, b) => a - b);
    const most = Math.min(sorted.at(-1) ?? 1, 1.5 * (sorted[sorted.length >> 1] ?? 1));
    const edge = (bucket) => Math.round(paint.x(this.first + bucket * this.width));
    this.buckets.forEach((numbers, bucket) => {
      const [left, unit] = [edge(bucket), 29 / Math.max(most, total(numbers))];
      const width = Math.max(edge(bucket + 1) - left - 1, 1);
      let y = this.top + this.height - 5;
      for (const { index, colour, opacity } of LAYERS) {
        const height = numbers[index] && Math.max(numbers[index] * unit, index === MARKED ? 6 : 2);
        paint.box(left, (y -= height), width, height, colour, opacity);
      }
    });
  }

  #drawLines(paint) {
    for (const line of this.lines) {
      const [x, y] = [Math.round(paint.x(line.t)), this.top + this.height];
      if (line.reason !== "Restarted") paint.box(x, y - 3, 1, 3, "text", 0.5);
      else paint.text("↻", x, this.top + 31, { colour: "text", size: 15, align: "center" });
    }
  }

  describe(paint, x, y) {
    const time = paint.time(x);
    if (y < this.top + 22) return this.role.describe(paint, x);
    const bucket = Math.floor((time - this.first) / this.width);
    const numbers = this.buckets[bucket] ?? [];
    const answers = LAYERS.filter(({ index }) => numbers[index]).map(
      ({ index, words }) => `${count(numbers[index])} ${this.isHttp && index === MARKED ? "failed" : words}`,
    );
    const from = this.first + bucket * this.width;
    const faults = this.effects.filter(({ fault }) => fault.t <= time && time < fault.end);
    const lines = this.lines.filter((line) => Math.abs(paint.x(line.t) - x) <= 4);
    return [
      `${this.label}${answers.length ? `: ${answers.join(", ")}` : ""}`,
      answers.length ? interval(from, from + this.width) : moment(time),
      ...(this.isHttp ? this.calls.errorsBetween(from, from + this.width) : []),
      ...faults.map(({ fault }) => faultTitle(fault)),
      ...lines.slice(0, 6).map((line) => shorten(`${moment(line.t)} ${line.text}`, 180)),
      lines.length > 6 && `and ${count(lines.length - 6)} more lines`,
    ];
  }
}

const total = (numbers) => numbers.reduce((sum, number) => sum + number, 0);
const failuresOf = (lane) => lane.outcome.filter((outcome) => outcome !== OK).length;

/** List the pods at which HTTP requests have failed. */
function failingPods(run) {
  return [...run.lanes]
    .filter(([name, lane]) => name.startsWith(REQUESTS) && failuresOf(lane))
    .map(([name]) => name.slice(REQUESTS.length));
}

/** Return rows for the pods with failed requests that belong to no application. */
export function failingPodRows(run) {
  const shown = new Set(run.apps.sorted.flatMap(({ states }) => states.flatMap(({ pods }) => pods)));
  return failingPods(run)
    .filter((pod) => !shown.has(pod))
    .slice(0, APP_PODS_MAX)
    .map((pod) => new PodRow(run, "", pod));
}

/** Make the bars of a pod's role. Equal states that follow each other are one bar. */
function roleRow(run, app, pod) {
  const [states, readiness] = [run.apps.get(app), run.pods.get(pod)];
  const times = [states, readiness].flatMap((track) => track?.states.map(({ t }) => t) ?? []);
  const bars = [];
  for (const t of times.sort((a, b) => a - b)) {
    const look = lookOf(pod, states?.at(t), readiness?.at(t));
    if (bars.at(-1)?.lines[0] === look.lines[0]) continue;
    if (bars.length) bars.at(-1).to = t;
    bars.push({ from: t, to: run.end, ...look });
  }
  return new BarRow("", () => bars.filter((bar) => bar.style), {});
}

function lookOf(pod, state, readiness) {
  const look = (words, style, colour) => ({
    style,
    colour,
    labels: style === "line" ? null : [words],
    lines: [`${podName(pod)}: ${words}`],
  });
  if (state?.leaders.includes(pod)) return look("leader", "solid", "series-1");
  if (state?.unknown.includes(pod)) return look("no answer", "stripes", "muted");
  if (readiness?.state === "unready") return look(readiness.reason, "stripes", "inconclusive");
  return readiness?.state === "ready" ? look("ready", "line", "series-1") : look("gone");
}

/** The name of the application, the times with two leaders, and the legend of the calls. */
class TitleRow extends Row {
  constructor(run, app) {
    super(app, { height: 22, hint: "An application under test." });
    this.hasCalls = [...run.lanes.keys()].some((name) => name.startsWith(`calls/${app}/`));
  }

  drawLabel(paint) {
    paint.box(0, this.top - this.gap / 2, paint.right, 1, "line");
    const options = { colour: "text", size: 15, weight: 700, room: paint.left - 8 };
    paint.text(this.label, 0, this.top + 9, options);
  }

  draw(paint) {
    if (!this.hasCalls || paint.narrow) return;
    let x = paint.right - 320;
    paint.text("Answers to clients:", x - 8, this.top + 9, { align: "right" });
    for (const { colour, opacity, words } of [...LAYERS.slice(1), LAYERS[0]]) {
      paint.box(x, this.top + 4, 10, 10, colour, opacity, 2);
      paint.text(words, x + 15, this.top + 9);
      x += 30 + paint.context.measureText(words).width + 4;
    }
  }

  describe() {
    return null;
  }
}

/** Ticks for a pod's Lease renewals, and below them for its work. Late work is red. */
class WorkRow extends Row {
  constructor(work) {
    const hint = "Lease renewals (top) and work (bottom). Red work was done without leading.";
    super("↳ renewals, work", { height: 22, hint });
    this.layers = [
      { times: work.renewals, y: 1, height: 5, colour: "series-1", words: "renews the Lease" },
      { times: work.acts, y: 8, height: 11, colour: "accent", words: "works" },
      { times: work.late, y: 8, height: 11, colour: "fail", words: "it does not lead" },
    ];
  }

  draw(paint) {
    for (const { times, y, height, colour } of this.layers) {
      for (const t of times) paint.box(Math.round(paint.x(t)), this.top + y, 2, height, colour);
    }
  }

  describe(paint, x) {
    const near = this.layers.filter(({ times }) => times.some((t) => Math.abs(paint.x(t) - x) < 4));
    return near.length ? [moment(paint.time(x)), ...near.map(({ words }) => words)] : null;
  }
}

function workRows(run, app, pod) {
  return run.work
    .filter((work) => work.app === app && work.pod === pod)
    .filter((work) => work.renewals.length || work.acts.length)
    .map((work) => new WorkRow(work));
}

function twoLeadersRows(run, app) {
  const bars = [];
  for (const [{ t, leaders }, until] of run.apps.get(app)?.between(0, run.end, run.end) ?? []) {
    if (leaders.length < 2) continue;
    if (bars.at(-1)?.to === t) bars.at(-1).to = until;
    else bars.push({ from: t, to: until, names: leaders.map(podName).join(" and ") });
  }
  for (const { pod, overlaps } of run.work.filter((work) => work.app === app)) {
    for (const [from, to, leader] of overlaps) {
      bars.push({ from, to, names: `${podName(pod)} and ${podName(leader)}` });
    }
  }
  const looks = bars.map(({ from, to, names }) => {
    const lasts = duration(to - from);
    const labels = [`${names} both lead, for ${lasts}`, lasts];
    return {
      from,
      to,
      style: "stripes",
      colour: "inconclusive",
      beside: true,
      labels,
      lines: labels,
    };
  });
  return looks.length ? [new BarRow("↳ two leaders", () => looks, {})] : [];
}

function proofRows(run, app) {
  const hint = "The calls that contradict each other, each from invocation to completion.";
  return run.proofs
    .filter((call) => call.app === app)
    .map(({ t, end, pod, text, label }, index) => {
      const words = `${text}${pod && `, at ${podName(pod)}`}${label && `: ${label}`}`;
      const [colour, labels] = [label ? "fail" : "text", [words, text]];
      const bar = {
        from: t,
        to: end,
        style: "solid",
        beside: "either",
        colour,
        labels,
        lines: [words],
      };
      return new BarRow(index ? "" : "Proof", () => [bar], { hint, strong: true });
    });
}

/** Return the groups of rows of an application. */
export function applicationRows(run, app) {
  const prefix = `calls/${app}/`;
  const served = [...run.lanes.keys()].filter((name) => name.startsWith(prefix));
  const all = run.apps.get(app)?.states.flatMap((state) => [...state.leaders, ...state.pods]) ?? [];
  const failing = failingPods(run).filter((pod) => all.includes(pod));
  // Of many pods, those with clients or failed requests and the leaders are the ones to show.
  const pods = [...new Set([...served.map((name) => name.slice(prefix.length)), ...failing, ...all])];
  const rows = pods
    .slice(0, APP_PODS_MAX)
    .sort(byName)
    .flatMap((pod) => [new PodRow(run, app, pod), ...workRows(run, app, pod)]);
  return [
    [new TitleRow(run, app), ...rows],
    [...failoverRows(run, app), ...twoLeadersRows(run, app)],
    proofRows(run, app),
  ];
}
