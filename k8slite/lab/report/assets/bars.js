// Rows that consist of bars, such as the states of a pod.

import { duration, moment } from "./basics.js";
import { phasesOf } from "./failovers.js";
import { leaseTitle } from "./names.js";
import { Row } from "./row.js";

export const interval = (from, to) => `${moment(from)} to ${moment(to)} (${duration(to - from)})`;

/** A row of bars. `bars(from, to)` yields {from, to, style, colour, labels, lines} for each. */
export class BarRow extends Row {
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
    if (beside === "either" && x > paint.left + paint.width / 2) {
      const room = x - paint.left - 10;
      paint.text(labels, x - 5, y, { colour, weight: 600, room, align: "right" });
    } else if (beside === "either" || (beside && inside < 70 && outside > inside)) {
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

/** Make a row of a track; `look` returns how a state is drawn, or nothing. */
export function trackRow(run, label, track, look, options) {
  function* bars(from, to) {
    for (const [state, until] of track.between(from, to, run.end)) {
      const bar = look(state);
      if (bar) yield { from: state.t, to: until, ...bar };
    }
  }
  return new BarRow(label, bars, options);
}

export function failoverRows(run, role) {
  const bars = run.failovers
    .filter((each) => each.role === role)
    .flatMap((failover) => {
      const outcome = failover.ended ? `in ${duration(failover.total)}` : "without any write";
      const title = `${leaseTitle(failover.role)}: ${failover.old} to ${failover.new} ${outcome}`;
      // A pod that leads again may only have restarted, without any election.
      const isSame = failover.old === failover.new && !failover.term;
      const phases = phasesOf(failover).map((phase) =>
        isSame && phase.name === "election" ? { ...phase, name: "no leader" } : phase,
      );
      const lines = [title, ...phases.map(({ name, seconds }) => `${name}: ${duration(seconds)}`)];
      const parts = phases.map(({ from, seconds, colour, name }) => ({
        from,
        to: from + seconds,
        style: "solid",
        colour,
        labels: [`${name} ${duration(seconds)}`, name, duration(seconds)],
        lines,
      }));
      if (!failover.ended) return parts;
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
