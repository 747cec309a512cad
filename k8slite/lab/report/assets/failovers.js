// The table of failovers, each split into its phases.

import { byId, count, duration, el, moment, show } from "./basics.js";
import { leaseTitle } from "./names.js";

const PHASE_COLOURS = {
  detection: "series-5",
  election: "series-2",
  "first commit": "series-1",
  "recovery of clients": "series-0",
};
const LISTED_MAX = 200;

export function phasesOf(failover) {
  let from = failover.start;
  return failover.phases.map(({ name, seconds }) => {
    from += seconds;
    return { name, seconds, from: from - seconds, colour: PHASE_COLOURS[name] };
  });
}

const swatch = (colour, css = {}) =>
  el("span", { class: "swatch", css: { background: `var(--${colour})`, ...css } });
const number = (label, content) => el("td", { class: "number", "data-label": label }, content);
const titleOf = (phase) => phase[0].toUpperCase() + phase.slice(1);

function row(failover) {
  const { start, ended, role, old, term, cause } = failover;
  const phases = phasesOf(failover);
  const total = failover.total ?? phases.reduce((sum, phase) => sum + phase.seconds, 0);
  const cells = Object.keys(PHASE_COLOURS).map((name) => {
    const phase = phases.find((each) => each.name === name);
    return number(titleOf(name), phase ? duration(phase.seconds) : "–");
  });
  const bar = phases.map(({ colour, seconds }) =>
    swatch(colour, { "flex-grow": (1000 * seconds) / total || 0 }),
  );
  return el(
    "tr",
    {},
    number(
      "At",
      el("button", { class: "link", "data-reveal": `${start} ${start + total}` }, moment(start)),
    ),
    el(
      "td",
      {},
      el("strong", {}, leaseTitle(role)),
      ` ${old || "nobody"} → ${failover.new}`,
      term ? `, term ${term}` : "",
      cause && el("div", { class: "muted" }, cause),
    ),
    el("td", {}, el("div", { class: "split" }, bar)),
    cells,
    number("Total", el("strong", {}, ended ? duration(total) : "not ended")),
  );
}

/** List the failovers in order of time. A live page has the newest first, as it has for events. */
export function showFailovers({ failovers }, isLive) {
  byId("failovers").hidden = !failovers.length;
  const listed = [...failovers]
    .sort((a, b) => (isLive ? b.start - a.start : a.ended - b.ended || b.total - a.total))
    .slice(0, LISTED_MAX);
  if (!isLive) listed.sort((a, b) => a.start - b.start);
  const which = isLive ? "newest" : "slowest";
  const head = el(
    "tr",
    {},
    el("th", { class: "number" }, "At"),
    el("th", {}, "Leader"),
    el("th", {}, "Share of each phase"),
    Object.entries(PHASE_COLOURS).map(([name, colour]) =>
      el("th", { class: "number" }, swatch(colour), titleOf(name)),
    ),
    el("th", { class: "number" }, "Total"),
  );
  show(
    byId("failover-list"),
    failovers.length > LISTED_MAX &&
      el("p", { class: "muted" }, `The ${LISTED_MAX} ${which} of ${count(failovers.length)}.`),
    el("table", {}, el("thead", {}, head), el("tbody", {}, listed.map(row))),
  );
}
