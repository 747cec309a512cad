// The rows of a load: each request as a dot at its latency, and the rate of answers.

import { count, duration, moment, plural, roundUp } from "./basics.js";
import { FAILED, OK, UNKNOWN } from "./requests.js";
import { Row } from "./row.js";

/** Requests that are closer than so many pixels share a dot, if they have the same outcome. */
const CELL = 2;
const PADDING = 7;
const COLOURS = ["accent", "fail", "inconclusive"];
const WORDS = ["ok", "failed", "unknown outcome"];

export function shadeFaults(paint, row, run) {
  const covered = [];
  for (const fault of run.faults) {
    const extent = paint.extent(fault.t, Math.min(fault.end, run.end), 1);
    if (!extent) continue;
    const last = covered.at(-1);
    if (last && extent[0] <= last[1]) last[1] = Math.max(last[1], extent[0] + extent[1]);
    else covered.push([extent[0], extent[0] + extent[1]]);
  }
  for (const [left, right] of covered)
    paint.box(left, row.top, right - left, row.height, "fail", 0.065);
}

/** Each outcome has a shape of its own: a dot, a cross, and a triangle. */
const SHAPES = [
  (context, x, y, radius) => {
    if (radius <= 1) return context.fillRect(x - 1, y - 1, CELL, CELL);
    context.beginPath();
    context.arc(x, y, radius, 0, 7);
    context.fill();
  },
  (context, x, y) => {
    context.beginPath();
    for (const sign of [1, -1]) {
      context.moveTo(x - 2.5, y - 2.5 * sign);
      context.lineTo(x + 2.5, y + 2.5 * sign);
    }
    context.stroke();
  },
  (context, x, y) => {
    context.beginPath();
    for (const [dx, dy] of [
      [0, -3.5],
      [3.2, 2.5],
      [-3.2, 2.5],
    ])
      context.lineTo(x + dx, y + dy);
    context.fill();
  },
];

export class LatencyRow extends Row {
  constructor(run, load) {
    const hint =
      "The latency of each request, measured from the time at which it was scheduled.";
    super(load.name, {
      height: run.loads.size > 2 ? 96 : 124,
      detail: "latency",
      hint,
      strong: true,
    });
    this.run = run;
    this.load = load;
    this.low = Math.floor(load.lowest + 1e-6);
    this.high = Math.max(Math.ceil(load.highest - 1e-6), this.low + 2);
  }

  #y(height) {
    const share = (height - this.low) / (this.high - this.low);
    return this.top + this.height - PADDING - share * (this.height - 2 * PADDING);
  }

  drawLabel(paint) {
    super.drawLabel(paint, paint.left - 46);
    this.columns = Math.ceil(paint.width / CELL);
    const rows = Math.ceil(this.height / CELL);
    this.grid = this.load.grid(
      paint.start,
      paint.end,
      this.columns,
      this.low - 0.01,
      this.high + 0.01,
      rows,
    );
    for (let power = this.low; power <= this.high; power++) {
      paint.box(paint.left, Math.round(this.#y(power)), paint.width, 1, "line", 0.6);
      paint.text(duration(10 ** power), paint.left - 6, this.#y(power), {
        align: "right",
        size: 10,
      });
    }
    if (paint.narrow) return;
    this.grid.totals.forEach((total, outcome) => {
      if (!total && outcome !== OK) return;
      const y =
        this.top + 50 + 15 * (outcome - +(outcome === UNKNOWN && !this.grid.totals[FAILED]));
      SHAPES[outcome](paint.use(COLOURS[outcome]), 4, y, 2.5);
      paint.text(`${count(total)} ${WORDS[outcome].split(" ")[0]}`, 13, y);
    });
  }

  draw(paint) {
    shadeFaults(paint, this, this.run);
    const { counts, slowest, totals, cells } = this.grid;
    const { due, height } = this.load;
    const crowding = totals[OK] / this.columns;
    paint.context.lineWidth = 1.3;
    for (const outcome of [OK, UNKNOWN, FAILED]) {
      const context = paint.use(COLOURS[outcome]);
      for (let cell = outcome * cells; cell < (outcome + 1) * cells; cell++) {
        if (!counts[cell]) continue;
        // In a crowd, a dot without neighbours is drawn larger: it is the one that matters.
        const isAlone = !counts[cell - 1] && !counts[cell + 1] && !counts[cell - this.columns];
        const radius = crowding < 1 ? 2.2 : crowding < 8 || isAlone ? 1.6 : 1;
        if (outcome === OK)
          context.globalAlpha = radius > 1 ? 0.7 : Math.min(1, 0.4 + (8 * counts[cell]) / crowding);
        SHAPES[outcome](
          context,
          paint.x(due[slowest[cell]]),
          this.#y(height[slowest[cell]]),
          radius,
        );
      }
    }
  }

  describe(paint, x, y) {
    const { counts, slowest } = this.grid;
    const { due, height, latency, outcome, kind, kinds, name } = this.load;
    let [nearest, least] = [null, 12];
    for (
      let cell = Math.floor((x - paint.left) / CELL) - 6;
      cell < counts.length;
      cell += this.columns
    ) {
      for (let each = cell; each <= cell + 12; each++) {
        if (!counts[each]) continue;
        const index = slowest[each];
        const distance =
          Math.hypot(paint.x(due[index]) - x, this.#y(height[index]) - y) -
          (outcome[index] === OK ? 0 : 3);
        if (distance < least) [nearest, least] = [each, distance];
      }
    }
    if (nearest == null) return null;
    const index = slowest[nearest];
    const [operation, , error] = kinds[kind[index]];
    return [
      `${name} ${operation}: ${WORDS[outcome[index]]} after ${duration(latency[index])}`,
      `Due at ${moment(due[index])}`,
      error,
      counts[nearest] > 1 && `The slowest of ${plural(counts[nearest], "request")} at this spot`,
    ];
  }
}

export class RateRow extends Row {
  constructor(run, load) {
    super("", { height: 36 });
    this.run = run;
    this.load = load;
  }

  drawLabel(paint) {
    // An interval holds a few requests at least, or the bars would show only the schedule.
    const usual = (this.run.end - this.run.stepsStart) / Math.max(this.load.size, 1);
    this.width = roundUp(
      Math.max(((paint.end - paint.start) * 4) / paint.width, 3.5 * usual, 1e-4),
    );
    this.first = Math.floor(paint.start / this.width) * this.width;
    this.buckets = Math.ceil((paint.end - this.first) / this.width);
    this.counts = this.load.ended(this.first, this.width, this.buckets);
    this.totals = Array.from({ length: this.buckets }, (_, bucket) =>
      this.counts.subarray(3 * bucket, 3 * bucket + 3).reduce((sum, number) => sum + number),
    );
    // The burst of answers after a stall would flatten all other bars, so it is cut and marked.
    const sorted = this.totals.filter(Boolean).sort((a, b) => a - b);
    this.most = Math.min(sorted.at(-1) ?? 1, 2 * (sorted[sorted.length >> 1] ?? 1));
    paint.text(paint.narrow ? "rate" : "throughput", 0, this.top + this.height - 10);
    paint.text(this.#rate(this.most), paint.left - 6, this.top + 12, { align: "right", size: 10 });
  }

  #rate(number) {
    return `${count(Number((number / this.width).toPrecision(3)))}/s`;
  }

  draw(paint) {
    shadeFaults(paint, this, this.run);
    this.totals.forEach((total, bucket) => {
      const edge = (index) => Math.round(paint.x(this.first + index * this.width));
      const [left, width] = [edge(bucket), edge(bucket + 1) - edge(bucket) - 1];
      const unit = (this.height - 10) / Math.max(this.most, total);
      let y = this.top + this.height;
      for (const outcome of [OK, UNKNOWN, FAILED]) {
        const number = this.counts[3 * bucket + outcome];
        const height = number && Math.max(number * unit, 2);
        paint.box(left, (y -= height), width, height, COLOURS[outcome], outcome === OK ? 0.4 : 1);
      }
      const middle = left + width / 2;
      if (total > this.most)
        paint.path(
          [
            [middle - 3, y - 1],
            [middle + 3, y - 1],
            [middle, y - 5],
          ],
          "muted",
        );
    });
  }

  describe(paint, x) {
    const bucket = Math.floor((paint.time(x) - this.first) / this.width);
    const numbers = [...this.counts.subarray(3 * bucket, 3 * bucket + 3)];
    return [
      `${this.load.name}: ${this.#rate(numbers[OK] ?? 0)} ok`,
      `Responses in the ${duration(this.width)} from ${moment(this.first + bucket * this.width)}`,
      ...numbers.map((number, outcome) => number && `${count(number)} ${WORDS[outcome]}`),
    ];
  }
}
