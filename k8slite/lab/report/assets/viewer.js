// Puts the views of a run together. The report and the dashboard both use it.

import { byId, count, el, moment, onPress, show } from "./basics.js";
import { showCluster } from "./cluster.js";
import { showFailovers } from "./failovers.js";
import { Run } from "./run.js";
import { Timeline } from "./timeline.js";

const EVENTS_MAX = 300;
const FOLLOW_SECONDS = 30;

export class Viewer {
  run = new Run();
  #shownStory = null;

  /** `controls` are those of the dashboard; with them the viewer follows a run that goes on. */
  constructor(controls = null) {
    this.controls = controls;
    this.timeline = new Timeline(this.run, controls && FOLLOW_SECONDS);
    this.timeline.addEventListener("cursor", () => this.showMoment());
    this.timeline.addEventListener("zoom", () => this.#showEvents());
    for (const id of ["event-filter", "event-logs"])
      byId(id).addEventListener("input", () => this.#showEvents());
    onPress("reveal", (times) => this.timeline.reveal(...times.split(" ").map(Number)));
  }

  async add(update) {
    await this.run.add(update);
    this.timeline.draw();
    showFailovers(this.run, Boolean(this.controls));
    this.showMoment();
    if (this.#shownStory !== this.run.story) this.#showEvents();
    document.body.dataset.requests = [...this.run.loads.values()].reduce(
      (sum, load) => sum + load.size,
      0,
    );
  }

  showMoment() {
    const { cursor } = this.timeline;
    if (cursor != null)
      showCluster(this.run, cursor, this.controls && `at ${moment(cursor)}, not now`, null);
    else showCluster(this.run, this.run.end, this.controls ? "now" : "at the end", this.controls);
  }

  #showEvents() {
    this.#shownStory = this.run.story;
    const [from, to] = this.timeline.zoomed ?? [this.run.stepsStart || -Infinity, Infinity];
    const [wanted, withLogs] = [
      byId("event-filter").value.toLowerCase(),
      byId("event-logs").checked,
    ];
    const found = this.run.story.filter(
      ({ t, text, tone }) =>
        t >= from && t <= to && (withLogs || tone !== "log") && text.toLowerCase().includes(wanted),
    );
    if (this.controls) found.reverse();
    const item = ({ t, text, tone }) =>
      el(
        "li",
        { class: tone },
        el("button", { class: "link", tabindex: -1, "data-reveal": `${t} ${t}` }, moment(t)),
        el("span", {}, text),
      );
    const more = found.length - EVENTS_MAX;
    show(
      byId("event-list"),
      found.slice(0, EVENTS_MAX).map(item),
      more > 0 &&
        el("li", { class: "more" }, `${count(more)} more: zoom in or filter to see them.`),
      !found.length && el("li", { class: "more" }, "None."),
    );
  }
}
