// The row of the timeline that shows how long the cluster and the runner waited for a CPU.

import { duration, moment } from "./basics.js";
import { Row } from "./row.js";

/** The share of a sample's time for which one process waited. */
const shareOf = ({ t, end, longest }) => Math.min(1, longest / Math.max(end - t, 1e-6));

export class StarvationRow extends Row {
  constructor(samples) {
    const hint =
      "The percentage of time that a cluster process or the test runner spent waiting for a " +
      "CPU. Each bar shows the process that waited longest.";
    super("CPU starvation", { height: 30, hint, strong: true });
    this.samples = samples;
  }

  draw(paint) {
    const bottom = this.top + this.height - 2;
    for (const sample of this.samples) {
      const extent = paint.extent(sample.t, sample.end);
      const height = Math.max(1, shareOf(sample) * (this.height - 4));
      if (extent) paint.box(extent[0], bottom - height, extent[1], height, "inconclusive", 0.45);
    }
  }

  describe(paint, x) {
    const time = paint.time(x);
    const found = this.samples.filter(({ t, end }) => t <= time && time < end);
    if (!found.length) return null;
    return [
      `Waiting for a CPU, ${moment(found[0].t)} to ${moment(found[0].end)}`,
      ...found.map(
        (each) =>
          `The ${each.group} ran for ${duration(each.ran)} and waited for ${duration(each.waited)}; ` +
          `one process waited for ${Math.round(100 * shareOf(each))}% of the time`,
      ),
    ];
  }
}
