// The rows of the timeline. Each draws itself, and describes what is under the pointer.

import { addressRows } from "./addresses.js";
import { applicationRows, failingPodRows } from "./application.js";
import { BarRow, failoverRows, trackRow } from "./bars.js";
import { byName, count, moment, some } from "./basics.js";
import { LatencyRow, RateRow } from "./charts.js";
import { leaseTitle, machineOf, podName } from "./names.js";
import { Row } from "./row.js";
import { SILENT } from "./run.js";
import { StarvationRow } from "./starvation.js";
import { faultTitle, isPause } from "./story.js";

const GROUP_GAP = 10;
const LANES_MAX = 8;
const LEASES_MAX = 16;
const OWN_LEASE = /^kube-system\/(kube-scheduler|(kube|cloud)-controller-manager)$/;
const OWN_POD = /^kube-system\/(kube-dns|coredns|kube-proxy)-/;
const SERVICES_MAX = 16;
/** Above so many, nodes or pods share a row that counts them. */
const OWN_ROWS_MAX = 8;

/** Count the ready and the unready among many nodes or pods. */
class CountRow extends Row {
  static #totals = new WeakMap();

  constructor(label, tracks, run) {
    super(label, { height: 40 });
    this.tracks = tracks;
    this.run = run;
    if (!CountRow.#totals.has(tracks)) CountRow.#totals.set(tracks, totalsOf(tracks));
    this.totals = CountRow.#totals.get(tracks);
    this.most = this.totals.reduce(
      (most, { ready, unready }) => Math.max(most, ready + unready),
      1,
    );
    this.detail = `up to ${count(this.most)}`;
  }

  draw(paint) {
    const [bottom, unit] = [this.top + this.height - 2, (this.height - 4) / this.most];
    const [ready, unready] = [
      new Float32Array(paint.width + 1).fill(Infinity),
      new Float32Array(paint.width + 1),
    ];
    this.totals.forEach((total, index) => {
      const extent = paint.extent(total.t, this.totals[index + 1]?.t ?? this.run.end, 1);
      if (!extent) return;
      const first = Math.max(0, Math.floor(extent[0] - paint.left));
      for (let column = first; column < extent[0] + extent[1] - paint.left; column++) {
        ready[column] = Math.min(ready[column], total.ready);
        unready[column] = Math.max(unready[column], total.unready);
      }
    });
    ready.forEach((number, column) => {
      if (number === Infinity) return;
      const [low, high] = [number * unit, unready[column] && Math.max(3, unready[column] * unit)];
      paint.box(paint.left + column, bottom - low, 1, low, "pass", 0.25);
      paint.box(
        paint.left + column,
        Math.max(this.top, bottom - low - high),
        1,
        high,
        "inconclusive",
        0.85,
      );
    });
  }

  describe(paint, x) {
    const time = paint.time(x);
    const named = (state) =>
      this.tracks.sorted.filter((each) => each.at(time)?.state === state).map((each) => each.name);
    const unready = named("unready");
    const title = `${count(named("ready").length)} ready, ${count(unready.length)} not ready`;
    return [title, moment(time), unready.length && `Not ready: ${some(unready)}`];
  }
}

function totalsOf(tracks) {
  const changes = [...tracks.values()].flatMap(({ states }) =>
    states.map(({ t, state }, index) => ({ t, state, before: states[index - 1]?.state ?? "gone" })),
  );
  const now = { ready: 0, unready: 0, gone: 0 };
  return changes
    .sort((a, b) => a.t - b.t)
    .map(({ t, state, before }) => {
      now[before]--;
      now[state]++;
      return { t, ...now };
    });
}

/** Spread bars over as few rows as keep them apart. */
function lanes(label, bars) {
  const packed = [];
  for (const bar of bars) {
    let lane = packed.find((each) => each.at(-1).to <= bar.from);
    if (!lane && packed.length < LANES_MAX) packed.push((lane = []));
    (lane ?? packed.at(-1)).push(bar);
  }
  return packed.map(
    (lane, index) => new BarRow(index ? "" : label, () => lane, { height: 22, strong: true }),
  );
}

/** Return ever shorter names of a fault. Its bar shows how long it lasts. */
function labelsOf(fault) {
  const text = fault.text.replace(/ for (\d\S*|inf)/, "");
  return [
    faultTitle({ ...fault, text }),
    text,
    `${fault.kind} ${some(
      fault.targets.map((name) => name.split("/").at(-1)),
      1,
    )}`,
    fault.kind,
  ];
}

function faultRows(run) {
  const bars = run.faults.map((fault) => ({
    from: fault.t,
    to: Math.min(fault.end, run.end),
    style: "solid",
    colour: "fail",
    beside: true,
    labels: labelsOf(fault),
    lines: [
      faultTitle(fault),
      fault.targets.length > 3 && some(fault.targets, 12),
      ...fault.evidence.slice(0, 5).map((each) => each.text),
    ],
  }));
  const steps = run.steps
    .filter((step) => !isPause(step))
    .map(({ t, end, text, error }) => ({
      from: t,
      to: end,
      style: error ? "stripes" : "tint",
      colour: error ? "fail" : "muted",
      beside: true,
      labels: [text],
      lines: [text, error],
    }));
  return [
    ...(bars.length ? lanes("Faults", bars) : [new BarRow("Faults", () => [], { strong: true })]),
    ...lanes("Steps", steps),
  ];
}

function memberRow(run, track) {
  const look = ({ role, term }) => {
    const colour = run.colourOf(track.name);
    const words = role === "down" ? "no answer" : role;
    if (SILENT.has(role))
      return {
        style: "stripes",
        colour: "muted",
        labels: [words],
        lines: [`${track.name}: ${words}`],
      };
    const lines = [`${track.name}: ${role} in term ${term}`];
    if (role === "leader")
      return {
        style: "solid",
        colour,
        labels: [`leader, term ${term}`, `term ${term}`, `${term}`],
        lines,
      };
    if (role.endsWith("candidate"))
      return { style: "stripes", colour: "inconclusive", labels: [role], lines };
    return { style: "line", colour, lines };
  };
  return trackRow(run, track.name, track, look, {
    hint: "A store member. A thin line means that it is a follower.",
  });
}

function leaseRow(run, track) {
  const look = ({ holder }) =>
    holder
      ? {
          style: "tint",
          colour: run.colourOf(holder),
          labels: [holder, holder.split("/").at(-1)],
          lines: [`${holder} holds ${track.name}`],
        }
      : {
          style: "stripes",
          colour: "muted",
          labels: ["released"],
          lines: [`Nobody holds ${track.name}`],
        };
  return trackRow(run, leaseTitle(track.name), track, look, {
    hint: `The holder of the Lease ${track.name}.`,
  });
}

/** Tell whether a node or pod was ready throughout the steps, and no fault targeted it. */
function isUntouched(run, track) {
  const isTarget = (name) => machineOf(name) === track.name;
  return (
    [...track.between(run.stepsStart, run.end)].every(([{ state }]) => state === "ready") &&
    !run.faults.some((fault) => fault.targets.some(isTarget))
  );
}

function readinessRows(run, label, tracks) {
  // A run with applications is about them, so the cluster's own parts appear only if affected.
  const isBackground = (track) =>
    run.appNames.length &&
    (tracks === run.nodes || OWN_POD.test(track.name)) &&
    isUntouched(run, track);
  const shown = tracks.sorted.filter((track) => !isBackground(track));
  if (shown.length > OWN_ROWS_MAX) return [new CountRow(label, tracks, run)];
  return shown.map((track) => {
    const look = ({ state, reason, place }) => {
      const lines = [
        `${track.name}: ${state === "ready" ? state : "not ready"}`,
        reason,
        place && `In ${place}`,
      ];
      if (state === "ready") return { style: "line", colour: "pass", lines };
      return (
        state === "unready" && {
          style: "stripes",
          colour: "inconclusive",
          labels: [reason || "not ready"],
          lines,
        }
      );
    };
    return trackRow(run, track.name.split("/").at(-1), track, look, {
      height: 17,
      hint: `${track.name}. A line means ready.`,
    });
  });
}

/** Show the ready endpoints of the Services. Of many, those that changed most are shown. */
function serviceRows(run) {
  const tracks = run.services.sorted;
  if (tracks.length > SERVICES_MAX)
    tracks.sort((a, b) => b.states.length - a.states.length).length = SERVICES_MAX;
  return tracks.map((track) => {
    const look = ({ ready, pods }) => ({
      style: ready ? "tint" : "stripes",
      colour: ready ? "pass" : "fail",
      labels: [ready ? `${ready} ready` : "no ready endpoint", `${ready}`],
      lines: [`Ready endpoints of ${track.name}: ${ready}`, some(pods.map(podName))],
    });
    return trackRow(run, `Service ${podName(track.name)}`, track, look, {
      hint: `The ready endpoints of the Service ${track.name}.`,
    });
  });
}

function healthRows(run) {
  const look = ({ problems, isOutdated }) => {
    if (isOutdated)
      return { style: "line", colour: "line", lines: ["Unknown", "No status since the fault"] };
    if (!problems.length) return { style: "line", colour: "pass", lines: ["Healthy"] };
    return {
      style: "stripes",
      colour: "inconclusive",
      labels: [problems.join("; ")],
      lines: ["Not healthy", ...problems.slice(0, 6)],
    };
  };
  return run.health.states.length
    ? [trackRow(run, "Health", run.health, look, { strong: true })]
    : [];
}

/** Return the rows that a run has data for, from top to bottom. */
export function rowsOf(run) {
  // Of many Leases, those that changed hands are the ones to show.
  const leases = run.leases.sorted;
  if (leases.length > LEASES_MAX)
    leases.sort((a, b) => b.states.length - a.states.length).length = LEASES_MAX;
  const loads = [...run.loads.values()].sort((a, b) => byName(a.name, b.name));
  const isOurs = (load) => ["api", "store"].includes(run.kindOfLoad.get(load.name));
  const charts = (load) => [new LatencyRow(run, load), new RateRow(run, load)];
  const loadRows = (app) =>
    loads.filter((load) => !isOurs(load) && (run.appOfLoad.get(load.name) ?? "") === app).map(charts);
  const leaseRows = (ours) =>
    leases
      .filter((track) => OWN_LEASE.test(track.name) === ours)
      .flatMap((track) => [leaseRow(run, track), ...failoverRows(run, track.name)]);
  const controlPlane = [
    [
      ...run.roles.sorted.map((track) => memberRow(run, track)),
      ...failoverRows(run, "raft"),
      ...leaseRows(true),
    ],
    ...loads.filter(isOurs).map(charts),
  ];
  const groups = [
    faultRows(run),
    addressRows(run),
    serviceRows(run),
    ...run.appNames.flatMap((app) => [...applicationRows(run, app), ...loadRows(app)]),
    failingPodRows(run),
    leaseRows(false),
    ...(run.controlPlaneLast ? [] : controlPlane),
    ...loadRows(""),
    [
      ...healthRows(run),
      ...(run.processorTimes.length ? [new StarvationRow(run.processorTimes)] : []),
      ...readinessRows(run, "Nodes", run.nodes),
      ...readinessRows(run, "Pods", run.pods),
    ],
    ...(run.controlPlaneLast ? controlPlane : []),
  ].filter((group) => group.length);
  for (const group of groups.slice(1)) group[0].gap = GROUP_GAP;
  return groups.flat();
}
