// The rows of the timeline. Each draws itself, and describes what is under the pointer.

import { byName, count, duration, moment, some } from "./basics.js";
import { LatencyRow, RateRow } from "./charts.js";
import { phasesOf } from "./failovers.js";
import { leaseTitle } from "./names.js";
import { Row } from "./row.js";
import { SILENT } from "./run.js";
import { StarvationRow } from "./starvation.js";
import { faultTitle, isPause } from "./story.js";

const GROUP_GAP = 10;
const LANES_MAX = 8;
const LEASES_MAX = 16;
/** Above so many, nodes or pods share a row that counts them. */
const OWN_ROWS_MAX = 8;

const interval = (from, to) => `${moment(from)} to ${moment(to)} (${duration(to - from)})`;

/** A row of bars. `bars(from, to)` yields {from, to, style, colour, labels, lines} for each. */
class BarRow extends Row {
  constructor(label, bars, options) {
    super(label, { height: 20, ...options });
    this.bars = bars;
  }

  draw(paint) {
    this.drawn = [];
    for (const bar of this.bars(paint.start, paint.end)) {
      const extent = paint.extent(bar.from, bar.to);
      if (extent) this.drawn.push({ ...bar, x: extent[0], width: extent[1] });
    }
    // The narrowest come last, so that a short outage is never covered by its neighbours.
    const order = [...this.drawn].sort(
      (a, b) => +(a.style !== "line") - +(b.style !== "line") || b.width - a.width,
    );
    for (const bar of order) this.#drawBar(paint, bar);
    for (const [index, bar] of this.drawn.entries()) {
      this.#drawText(paint, bar, this.drawn[index + 1]?.x ?? paint.right);
    }
  }

  #drawBar(paint, { x, width, style, colour }) {
    const [y, height] = [this.top + 2, this.height - 4];
    if (style === "line") paint.box(x, y + height / 2 - 1.5, width, 3, colour, 0.45);
    else if (style === "stripes") paint.stripes(x, y, width, height, colour);
    else
      paint.box(
        x,
        y,
        width > 8 ? width - 1 : width,
        height,
        colour,
        style === "tint" && width > 8 ? 0.17 : 1,
        3,
      );
  }

  #drawText(paint, { x, width, style, colour, labels, beside }, next) {
    if (!labels) return;
    const [left, y] = [Math.max(x, paint.left) + 7, this.top + this.height / 2];
    const [inside, outside] = [Math.min(x + width, paint.right) - left - 5, next - x - width - 10];
    if (beside && inside < 70 && outside > inside) {
      paint.text(labels, x + width + 5, y, { colour, weight: 600, room: outside });
    } else {
      const options = { colour: style === "solid" ? "card" : colour, plate: style === "stripes" };
      paint.text(labels, left, y, { ...options, weight: 600, room: inside });
    }
  }

  describe(_paint, x) {
    const near = this.drawn.filter((bar) => x >= bar.x - 3 && x <= bar.x + bar.width + 3);
    const bar = near.sort((a, b) => a.width - b.width)[0];
    return bar && [bar.lines[0], interval(bar.from, bar.to), ...bar.lines.slice(1)];
  }
}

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

/** Make a row of a track; `look` returns how a state is drawn, or nothing. */
function trackRow(run, label, track, look, options) {
  function* bars(from, to) {
    for (const [state, until] of track.between(from, to, run.end)) {
      const bar = look(state);
      if (bar) yield { from: state.t, to: until, ...bar };
    }
  }
  return new BarRow(label, bars, options);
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
  const text = fault.text.replace(/ for \d\S*/, "");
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
    hint: "A member of the store. A thin line is a follower.",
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

function failoverRows(run, role) {
  const bars = run.failovers
    .filter((each) => each.role === role)
    .flatMap((failover) => {
      const title = `${leaseTitle(failover.role)}: ${failover.old} to ${failover.new} in ${duration(failover.total)}`;
      const phases = phasesOf(failover);
      const lines = [title, ...phases.map(({ name, seconds }) => `${name}: ${duration(seconds)}`)];
      const parts = phases.map(({ from, seconds, colour, name }) => ({
        from,
        to: from + seconds,
        style: "solid",
        colour,
        labels: [`${name} ${duration(seconds)}`, name, duration(seconds)],
        lines,
      }));
      const end = failover.start + failover.total;
      const labels = [`took ${duration(failover.total)}`, duration(failover.total)];
      return [
        ...parts,
        { from: end, to: end, style: "line", colour: "text", beside: true, labels, lines },
      ];
    });
  const hint = "From the fault until clients are served again. Zoom in to see the phases.";
  return bars.length ? [new BarRow("↳ failover", () => bars, { hint })] : [];
}

function readinessRows(run, label, tracks) {
  if (tracks.size > OWN_ROWS_MAX) return [new CountRow(label, tracks, run)];
  return tracks.sorted.map((track) => {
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

function healthRows(run) {
  const look = ({ problems }) =>
    problems.length
      ? {
          style: "stripes",
          colour: "inconclusive",
          labels: [problems.join("; ")],
          lines: ["Not healthy", ...problems.slice(0, 6)],
        }
      : { style: "line", colour: "pass", lines: ["Healthy"] };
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
  const groups = [
    faultRows(run),
    [
      ...run.roles.sorted.map((track) => memberRow(run, track)),
      ...failoverRows(run, "raft"),
      ...leases.flatMap((track) => [leaseRow(run, track), ...failoverRows(run, track.name)]),
    ],
    ...[...run.loads.values()]
      .sort((a, b) => byName(a.name, b.name))
      .map((load) => [new LatencyRow(run, load), new RateRow(run, load)]),
    [
      ...healthRows(run),
      ...(run.processorTimes.length ? [new StarvationRow(run.processorTimes)] : []),
      ...readinessRows(run, "Nodes", run.nodes),
      ...readinessRows(run, "Pods", run.pods),
    ],
  ].filter((group) => group.length);
  for (const group of groups.slice(1)) group[0].gap = GROUP_GAP;
  return groups.flat();
}
