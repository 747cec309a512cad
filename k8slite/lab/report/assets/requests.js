// All requests of a run, in typed arrays. None is left out: they are reduced to pixels only when
// drawn, for the range that is shown. `report/requests.py` writes the format.

export const [OK, FAILED, UNKNOWN] = [0, 1, 2];
const OUTCOMES = { ok: OK, fail: FAILED, unknown: UNKNOWN };
const TICK = 1e-5;

async function inflate(text) {
  const binary = atob(text);
  const bytes = new Uint8Array(binary.length);
  for (let index = 0; index < bytes.length; index++) bytes[index] = binary.charCodeAt(index);
  const stream = new Blob([bytes]).stream().pipeThrough(new DecompressionStream("deflate"));
  return new Int32Array(await new Response(stream).arrayBuffer());
}

/** The requests of one load, in no particular order. */
export class Load {
  size = 0;
  due = new Float64Array(0);
  latency = new Float32Array(0);
  /** The logarithm of the latency, which is the position on the axis. */
  height = new Float32Array(0);
  outcome = new Uint8Array(0);
  /** An index into `kinds`, whose items are [operation, outcome, error]. */
  kind = new Uint16Array(0);
  kinds = [];
  lowest = Infinity;
  highest = -Infinity;

  constructor(name) {
    this.name = name;
  }

  async add({ origin, kinds, columns }) {
    const numbers = await inflate(columns);
    const added = numbers.length / 3;
    this.kinds = kinds;
    this.#reserve(this.size + added);
    const outcomes = kinds.map(([, outcome]) => OUTCOMES[outcome] ?? UNKNOWN);
    let ticks = origin;
    for (let from = 0; from < added; from++) {
      const to = this.size++;
      ticks += numbers[from];
      this.due[to] = ticks * TICK;
      this.latency[to] = numbers[added + from] * TICK;
      this.kind[to] = numbers[2 * added + from];
      this.outcome[to] = outcomes[this.kind[to]];
      const height = (this.height[to] = Math.log10(Math.max(this.latency[to], 1e-4)));
      if (height < this.lowest) this.lowest = height;
      if (height > this.highest) this.highest = height;
    }
  }

  #reserve(size) {
    if (size <= this.due.length) return;
    const capacity = Math.max(size, 2 * this.size);
    for (const name of ["due", "latency", "height", "outcome", "kind"]) {
      const grown = new this[name].constructor(capacity);
      grown.set(this[name]);
      this[name] = grown;
    }
  }

  /**
   * Sort the requests that were due from `start` to `end` into a grid for each outcome.
   * A cell holds the number of its requests, and the index of the slowest.
   */
  grid(start, end, columns, low, high, rows) {
    const cells = columns * rows;
    const counts = new Uint32Array(3 * cells);
    const slowest = new Int32Array(3 * cells);
    const totals = [0, 0, 0];
    const { due, height, outcome, size } = this;
    const [perSecond, perDecade] = [(columns - 1e-6) / (end - start), (rows - 1e-3) / (high - low)];
    for (let index = 0; index < size; index++) {
      const time = due[index];
      if (time < start || time > end) continue;
      const row = ((height[index] - low) * perDecade) | 0;
      const cell = outcome[index] * cells + row * columns + (((time - start) * perSecond) | 0);
      if (counts[cell]++ === 0 || height[index] > height[slowest[cell]]) slowest[cell] = index;
      totals[outcome[index]]++;
    }
    return { counts, slowest, totals, cells };
  }

  /** List the different errors of the requests that ended in an interval. */
  errorsBetween(start, end) {
    const errors = new Set();
    for (let index = 0; index < this.size; index++) {
      const time = this.due[index] + this.latency[index];
      if (time >= start && time < end) errors.add(this.kinds[this.kind[index]][2]);
    }
    return [...errors].filter(Boolean).slice(0, 3);
  }

  /** Count the requests that ended in each of `buckets` intervals, with three numbers for each. */
  ended(start, width, buckets) {
    const counts = new Uint32Array(3 * buckets);
    const { due, latency, outcome, size } = this;
    for (let index = 0; index < size; index++) {
      const bucket = (due[index] + latency[index] - start) / width + 1e-6;
      if (bucket >= 0 && bucket < buckets) counts[3 * (bucket | 0) + outcome[index]]++;
    }
    return counts;
  }
}
