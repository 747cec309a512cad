// The cluster at one moment: control planes and their links, Leases, nodes and pods.
// On the dashboard, whatever a fault can be aimed at is a button with `data-target`.

import { byId, byName, count, el, moment, plural, shorten, show, some, svg } from "./basics.js";
import { leaseTitle, machineOf } from "./names.js";
import { SILENT } from "./run.js";
import { faultTitle } from "./story.js";

const CARD = { width: 196, height: 92 };
const PARTS = { apiserver: "API", scheduler: "scheduler", "controller-manager": "controllers" };
const [NODES_MAX, PODS_MAX, LINKS_MAX] = [24, 24, 6];

/** Return the links of a fault, where "*" is each of the `hosts` that the fault does not aim at. */
function linksOf({ links }, hosts) {
  const near = new Set(links.filter((link) => link.includes("*")).flat());
  const expand = (end, other) =>
    end !== "*"
      ? [end]
      : other.includes("/")
        ? ["all others"]
        : hosts.filter((host) => !near.has(host));
  return links.flatMap(([from, to]) =>
    expand(from, to).flatMap((a) => expand(to, from).map((b) => [a, b])),
  );
}

/** Say how many more members may fail. A member counts if it answers and the leader reaches it. */
export function quorumAt(run, time) {
  const voters = run.roles.sorted.filter(
    (track) =>
      track.at(time) &&
      !["learner", "removed"].includes(track.at(time).role) &&
      run.samples.get(track.name)?.at(time)?.voter !== false,
  );
  if (!voters.length) return null;
  const up = voters.filter((track) => !SILENT.has(track.at(time).role)).map((track) => track.name);
  const partitions = run.faultsAt(time).filter((fault) => fault.kind === "partition");
  const cut = new Set(
    partitions.flatMap((fault) => linksOf(fault, up).map((link) => link.join(" "))),
  );
  const reach = (from) =>
    up.filter((to) => !cut.has(`${from} ${to}`) && !cut.has(`${to} ${from}`)).length;
  const [needed, leader] = [Math.floor(voters.length / 2) + 1, run.leaderAt(time)];
  const isLed = leader && reach(leader) >= needed;
  const reached = isLed ? reach(leader) : Math.max(0, ...up.map(reach));
  const margin = reached - needed;
  const detail = `${reached} of ${voters.length} in contact, ${needed} needed`;
  if (margin < 0) return { serves: false, tone: "fail", text: "Quorum lost", detail };
  if (!isLed) return { serves: false, tone: "inconclusive", text: "No leader", detail };
  if (margin === 0)
    return { serves: true, tone: "inconclusive", text: "Cannot tolerate a failure", detail };
  return { serves: true, tone: "pass", text: `Can tolerate ${plural(margin, "failure")}`, detail };
}

class Snapshot {
  constructor(run, time, controls) {
    this.run = run;
    this.time = time;
    this.controls = controls;
    this.selected = controls?.selected;
    this.faults = run.faultsAt(time);
    this.aimedAt = new Set(
      this.faults.flatMap((fault) => fault.targets.map((name) => name.replace(/^pod\//, ""))),
    );
    const leaderOf = (role) => run.leases.get(`kube-system/kube-${role}`)?.at(time)?.holder;
    this.holders = new Set(Object.keys(PARTS).map(leaderOf));
  }

  present(tracks) {
    const states = tracks.sorted.map(
      (track) => track.at(this.time) && { name: track.name, ...track.at(this.time) },
    );
    return states.filter((state) => state && state.state !== "gone" && state.role !== "removed");
  }

  /** Return the attributes of an element that stands for a target. */
  aim(target, classes, label = target) {
    const names = [...classes, this.selected === target && "selected"].filter(Boolean).join(" ");
    return {
      class: names,
      ...(this.controls && {
        "data-target": target,
        role: "button",
        tabindex: 0,
        "aria-label": label,
      }),
    };
  }

  chip(target, classes, text, title = text) {
    return el(
      this.controls ? "button" : "span",
      { ...this.aim(target, ["chip", ...classes], title), title },
      text,
    );
  }

  /** Group the links of all faults by pair of machines. */
  links() {
    const pairs = new Map();
    const names = [...this.run.roles.keys(), ...this.run.components.keys()];
    const hosts = [
      ...names.filter((name) => machineOf(name).startsWith("control-plane-")),
      ...this.run.nodes.keys(),
    ];
    for (const fault of this.faults) {
      for (const link of linksOf(fault, hosts)) {
        const [from, to] = link.map(machineOf);
        const ends = [from, to].sort(byName);
        const key = ends.join(" ");
        if (!pairs.has(key))
          pairs.set(key, { ends, sources: new Set(), kinds: new Set(), isStore: false });
        const pair = pairs.get(key);
        pair.sources.add(from);
        pair.kinds.add(fault.kind === "partition" ? "cut" : fault.kind);
        pair.isStore ||= link.every((name) => this.run.roles.has(name));
      }
    }
    return pairs;
  }

  diagram(links) {
    const names = [...this.present(this.run.roles), ...this.present(this.run.components)].map(
      (each) => each.name,
    );
    const planes = [...new Set(names.map(machineOf))]
      .filter((name) => name.startsWith("control-plane-"))
      .sort(byName);
    if (!planes.length) return null;
    const isNarrow = innerWidth < 640 && planes.length <= 3;
    const [rx, ry] = [
      isNarrow ? 138 : Math.max(190, 50 * planes.length),
      planes.length > 2 ? 36 * planes.length : 0,
    ];
    /** @type {[number, number][]} */
    const places = planes.map((_, index) => {
      const angle = (2 * Math.PI * index) / planes.length - (planes.length === 2 ? Math.PI / 2 : 0);
      return [Math.round(rx * Math.sin(angle)), Math.round(-ry * Math.cos(angle))];
    });
    const lines = planes.flatMap((a, i) =>
      planes.slice(i + 1).map((b, j) => {
        const attributes = this.aim(`${a} ${b}`, [], `The link between ${a} and ${b}`);
        if (this.controls) Object.assign(attributes, { "data-target": a, "data-peers": b });
        return svg("g", attributes, line(places[i], places[i + 1 + j], links.get(`${a} ${b}`)));
      }),
    );
    const cards = planes.map((plane, index) => this.card(plane, places[index], names));
    const bottom = Math.max(...places.map(([, y]) => y));
    const half = Math.max(isNarrow ? 200 : 280, ...places.map(([x]) => x + CARD.width / 2 + 4));
    const viewBox = `${-half} ${-ry - CARD.height / 2 - 4} ${2 * half} ${ry + bottom + CARD.height + 8}`;
    return svg(
      "svg",
      { viewBox, class: "diagram", role: "group", "aria-label": "Control planes" },
      svg("g", {}, lines),
      cards,
    );
  }

  card(plane, [x, y], names) {
    const own = [...new Set(names)].filter((name) => machineOf(name) === plane);
    const member = own.find((name) => this.run.roles.has(name));
    const attributes = {
      transform: `translate(${x - CARD.width / 2} ${y - CARD.height / 2})`,
      css: { "--own": `var(--${this.run.colourOf(plane)})` },
    };
    return svg(
      "g",
      attributes,
      svg(
        "g",
        this.aim(plane, ["plane"]),
        svg("rect", { ...CARD, rx: 9 }),
        svg("text", { x: 9, y: 16 }, plane),
      ),
      member && this.member(member),
      Object.entries(PARTS).map(([role, text], index) => {
        const name = own.find((each) => each.startsWith(role));
        return name && this.part(name, text, [7, 43, 114][index], [33, 68, 75][index]);
      }),
    );
  }

  member(name) {
    const { run, time } = this;
    const { role, term } = run.roles.get(name).at(time);
    const [sample, leading] = [name, run.leaderAt(time)].map((each) =>
      run.samples.get(each)?.at(time),
    );
    const lag =
      sample?.applied && leading?.commit
        ? ` · lag ${count(Math.max(0, leading.commit - sample.applied))}`
        : "";
    const isSilent = SILENT.has(role);
    const words = role === "down" ? "no answer" : role;
    const classes = ["member", isSilent ? "silent" : role, this.aimedAt.has(name) && "faulty"];
    return svg(
      "g",
      this.aim(name, classes, `${name}, ${words}`),
      svg("rect", { x: 7, y: 23, width: CARD.width - 14, height: 40, rx: 6 }),
      svg("text", { x: 15, y: 40, class: "name" }, shorten(name, 12)),
      svg(
        "text",
        { x: CARD.width - 15, y: 40, class: "role" },
        `${role === "leader" ? "★ " : isSilent ? "✕ " : ""}${words}`,
      ),
      svg("text", { x: 15, y: 55 }, isSilent ? `was in term ${term}` : `term ${term}${lag}`),
    );
  }

  part(name, text, x, width) {
    const { state, reason } = this.run.components.get(name).at(this.time);
    const [isReady, leads] = [state === "ready", this.holders.has(name)];
    const title = `${name}: ${isReady ? (leads ? "leader" : "ready") : reason || "not ready"}`;
    return svg(
      "g",
      this.aim(
        name,
        ["part", !isReady ? "silent" : leads && "leader", this.aimedAt.has(name) && "faulty"],
        title,
      ),
      svg("title", {}, title),
      svg("rect", { x, y: 67, width, height: 18, rx: 5 }),
      svg("text", { x: x + width / 2, y: 79.5 }, `${!isReady ? "✕ " : leads ? "★ " : ""}${text}`),
    );
  }

  faultList(links) {
    const item = (fault) =>
      el(
        "li",
        {},
        el("span", { class: "fault-title" }, faultTitle(fault)),
        this.controls &&
          el("button", { "data-heal": fault.id, "aria-label": `Heal ${fault.text}` }, "Heal"),
      );
    const broken = [...links.values()]
      .filter(({ ends }) => ends[0] !== ends[1])
      .map(({ ends, sources, kinds }) => {
        const arrow = sources.size > 1 ? "⇄" : sources.has(ends[0]) ? "→" : "←";
        return `${ends[0]} ${arrow} ${ends[1]}: ${[...kinds].join(", ")}`;
      });
    const more =
      broken.length > LINKS_MAX && `and ${plural(broken.length - LINKS_MAX, "more link")}`;
    return group(
      "Faults",
      this.faults.length ? el("ul", { class: "faults" }, this.faults.map(item)) : muted("None."),
      broken.length > 0 &&
        el(
          "div",
          { class: "muted links" },
          [...broken.slice(0, LINKS_MAX), more].map((text) => text && el("div", {}, text)),
        ),
    );
  }

  leases() {
    const rows = this.present(this.run.leases)
      .slice(0, NODES_MAX)
      .map(({ name, holder }) => [
        el("span", { class: "muted" }, leaseTitle(name)),
        holder && !this.run.expiries.get(name)?.at(this.time)?.expired
          ? this.chip(`lease:${name}`, [], `★ ${holder}`)
          : muted(holder ? `expired (${holder})` : "nobody"),
      ]);
    return (
      rows.length > 0 &&
      group(
        "Leases",
        el(
          "div",
          { class: "pairs" },
          rows.map((row) => el("div", {}, row)),
        ),
      )
    );
  }

  nodes() {
    const [nodes, pods] = [this.present(this.run.nodes), this.present(this.run.pods)];
    const isTroubled = (each) => each.state !== "ready" || this.aimedAt.has(each.name);
    // Where there are too many to show, those in trouble must not be the ones left out.
    const pick = (all, limit) =>
      all.length > limit
        ? [...all].sort((a, b) => +isTroubled(b) - +isTroubled(a)).slice(0, limit)
        : all;
    const chip = (each, target, text, kind) =>
      this.chip(
        target,
        [kind, each.state, this.aimedAt.has(each.name) && "faulty"],
        text,
        `${each.name}: ${each.state === "ready" ? "ready" : each.reason || "not ready"}`,
      );
    const podsOn = new Map();
    for (const pod of pods)
      (podsOn.get(pod.place ?? "") ?? podsOn.set(pod.place ?? "", []).get(pod.place ?? "")).push(
        pod,
      );
    const box = (head, own = []) =>
      el(
        "div",
        { class: "node" },
        head,
        el(
          "div",
          { class: "pods" },
          pick(own, PODS_MAX).map((pod) =>
            chip(pod, `pod:${pod.name}`, pod.name.split("/").at(-1), "pod"),
          ),
          own.length > PODS_MAX && muted(`and ${count(own.length - PODS_MAX)} more`),
        ),
      );
    const ready = (all, word) =>
      `${count(all.filter((each) => each.state === "ready").length)} of ${plural(all.length, word)}`;
    return (
      nodes.length + pods.length > 0 &&
      group(
        ["Nodes and pods ", muted(`${ready(nodes, "node")} and ${ready(pods, "pod")} ready`)],
        el(
          "div",
          { class: "nodes" },
          pick(nodes, NODES_MAX).map((node) =>
            box(
              el("div", {}, chip(node, node.name, node.name, "host"), " ", muted(node.place ?? "")),
              podsOn.get(node.name),
            ),
          ),
          podsOn.has("") && box(muted("Not scheduled"), podsOn.get("")),
        ),
        nodes.length > NODES_MAX && muted(`and ${plural(nodes.length - NODES_MAX, "more node")}`),
      )
    );
  }
}

const muted = (text) => el("span", { class: "muted" }, text);
const group = (title, ...children) => el("div", { class: "group" }, el("h3", {}, title), children);

/** Draw the link between two control planes. An arrow shows a fault that goes one way. */
function line([x1, y1], [x2, y2], link) {
  const strokes = ["grip", "link"].map((name) => svg("line", { x1, y1, x2, y2, class: name }));
  if (!link) return strokes;
  const angle = Math.atan2(y2 - y1, x2 - x1) + (link.sources.has(link.ends[0]) ? 0 : Math.PI);
  const arrow =
    link.sources.size > 1 ? "" : ` ${"→↘↓↙←↖↑↗"[(Math.round(angle / (Math.PI / 4)) + 8) % 8]}`;
  const text = some([...link.kinds], 2) + arrow;
  const [x, y, width] = [(x1 + x2) / 2, (y1 + y2) / 2, 6.2 * text.length + 14];
  return svg(
    "g",
    {
      class: `broken ${link.kinds.has("cut") ? "fail" : "inconclusive"}${link.isStore ? "" : " partly"}`,
    },
    svg(
      "title",
      {},
      `${link.ends.join(" and ")}: ${text}${link.isStore ? "" : ", but not between the members of the store"}`,
    ),
    strokes,
    svg("rect", { x: x - width / 2, y: y - 9, width, height: 18, rx: 9 }),
    svg("text", { x, y: y + 4 }, text),
  );
}

/** Show the cluster at `time`. With `controls`, which has the `selected` target, it can be clicked. */
export function showCluster(run, time, caption, controls) {
  const snapshot = new Snapshot(run, time, controls);
  const [links, quorum] = [snapshot.links(), quorumAt(run, time)];
  byId("cluster").hidden = !controls && !run.roles.size && !run.nodes.size && !run.components.size;
  show(byId("cluster-time"), caption ?? `at ${moment(time)}`);
  show(
    byId("cluster-view"),
    el(
      "div",
      { class: "planes" },
      quorum &&
        el(
          "p",
          { id: "quorum" },
          el("strong", { class: `badge ${quorum.tone}` }, quorum.text),
          " ",
          muted(quorum.detail),
        ),
      snapshot.diagram(links),
    ),
    el("div", { class: "details" }, snapshot.faultList(links), snapshot.leases(), snapshot.nodes()),
  );
}
