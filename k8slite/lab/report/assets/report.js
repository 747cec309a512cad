// Starts the viewer of a report, on the update that is embedded in it.

import { byId } from "./basics.js";
import { Viewer } from "./viewer.js";

const viewer = new Viewer();
await viewer.add(JSON.parse(byId("data").textContent));
// The cluster is shown at the most telling moment: the first violation, or within the first fault.
const { violations, faults, end } = viewer.run;
const first = faults.find((fault) => fault.end > fault.t);
viewer.timeline.setCursor(
  violations[0] ?? (first ? (first.t + Math.min(first.end, end)) / 2 : null),
);
