// A run as the views need it, built from the records of its journal. A report has all of them in
// one update; the dashboard gets an update a few times a second.

import { byName, SERIES } from "./basics.js";
import { holderOf, machineOf } from "./names.js";
import { Load } from "./requests.js";
import { tell } from "./story.js";

/** What a fault does to the processes that it aims at, which no sample can show in time. */
const STOPS = { kill: "killed", "power-loss": "killed", "lose-disk": "killed", pause: "paused" };
export const SILENT = new Set(["down", "killed", "paused", "removed"]);

/** The states of one thing, in order of time. */
export class Track {
  states = [];

  constructor(name) {
    this.name = name;
  }

  #index(time) {
    let [low, high] = [0, this.states.length];
    while (low < high) {
      const middle = (low + high) >> 1;
      if (this.states[middle].t <= time) low = middle + 1;
      else high = middle;
    }
    return low - 1;
  }

  at(time) {
    return this.states[this.#index(time)];
  }

  /** Yield [state, until] for each state that overlaps an interval. */
  *between(from, to, end) {
    const { states } = this;
    for (let index = Math.max(0, this.#index(from)); states[index]?.t <= to; index++) {
      yield [states[index], states[index + 1]?.t ?? end];
    }
  }
}

class Tracks extends Map {
  of(name) {
    return this.get(name) ?? this.set(name, new Track(name)).get(name);
  }

  get sorted() {
    return [...this.values()].sort((a, b) => byName(a.name, b.name));
  }
}

export class Run {
  start = 0;
  end = 0;
  violations = [];
  failovers = [];
  proofs = [];
  /** What the pods of leader-elected applications did. Only a finished run has it. */
  work = [];
  controlPlaneLast = false;
  loads = new Map();
  /** The calls of applications' clients, as `report/calls.py` names them. */
  lanes = new Map();
  #records = [];
  #colours = new Map();

  constructor() {
    this.#derive();
  }

  /** Take an update, as `report/updates.py` writes it. With `fresh`, it replaces all earlier ones. */
  async add(update) {
    const [loads, lanes] = update.fresh ? [new Map(), new Map()] : [this.loads, this.lanes];
    for (const requests of update.loads) {
      const known = requests.name.includes("/") ? lanes : loads;
      if (!known.has(requests.name)) known.set(requests.name, new Load(requests.name));
      await known.get(requests.name).add(requests);
    }
    const { start, end, violations, failovers, proofs } = update;
    this.loads = loads;
    this.lanes = lanes;
    this.proofs = proofs;
    this.controlPlaneLast = update.controlPlaneLast ?? false;
    this.work = update.work ?? [];
    this.start = start;
    this.end = end;
    this.violations = violations;
    this.failovers = failovers;
    if (!update.fresh && !update.records.length) return;
    this.#records = (update.fresh ? [] : this.#records)
      .concat(update.records)
      .sort((a, b) => a.t - b.t);
    this.#derive();
  }

  #derive() {
    this.roles = new Tracks();
    this.samples = new Tracks();
    this.leases = new Tracks();
    this.expiries = new Tracks();
    this.addresses = new Tracks();
    this.addressProbes = new Tracks();
    this.apps = new Tracks();
    this.appOfLoad = new Map();
    this.kindOfLoad = new Map();
    /** By pod, its log lines and events. */
    this.podLines = new Tracks();
    this.nodes = new Tracks();
    this.pods = new Tracks();
    this.services = new Tracks();
    this.components = new Tracks();
    this.health = new Track("health");
    this.processorTimes = [];
    this.steps = [];
    this.story = [];
    this.stepsStart = this.start;
    this.faultById = new Map();
    this.stopped = new Map();
    this.reported = new Map();
    for (const record of this.#records) {
      const entry = tell(record, this);
      if (entry) this.story.push({ t: record.t, ...entry });
      this.#take(record);
    }
    this.faults = [...this.faultById.values()];
  }

  #setHolders({ t, ip, holders = [], reachable = [], rivals = [] }) {
    const { states } = this.addresses.of(ip);
    // A record may only say that the clients' ARP cache has changed, which no view shows.
    const key = JSON.stringify([holders, reachable, rivals]);
    if (states.at(-1)?.key !== key) states.push({ t, key, holders, reachable, rivals });
  }

  #take(record) {
    const fault = this.faultById.get(record.id);
    switch (record.type) {
      case "faultStarted":
        return this.#startFault({ targets: [], links: [], ...record, end: Infinity, evidence: [] });
      case "faultEvidence":
        return fault?.evidence.push(record);
      case "faultEnded":
        return fault && (fault.end = Math.min(fault.end, record.t));
      case "member":
        this.samples.of(record.member).states.push(record);
        if (this.health.at(Infinity)?.isOutdated)
          this.health.states.push({ t: record.t, problems: [] });
        return this.#setRole(record);
      case "roleChanged":
        return this.#setRole(record);
      case "leaseHeld":
        return this.leases.of(record.lease).states.push({ t: record.t, holder: holderOf(record) });
      case "leaseExpiry":
        return this.expiries.of(record.lease).states.push(record);
      case "addressHolders":
        return this.#setHolders(record);
      case "addressProbe":
        return this.addressProbes.of(record.at).states.push({ alternatives: [], ...record });
      case "appState":
        return this.apps
          .of(record.app)
          .states.push({ pods: [], leaders: [], unknown: [], ...record });
      case "loadStarted":
        this.kindOfLoad.set(record.load, record.kind);
        return this.appOfLoad.set(record.load, record.app ?? "");
      case "podEvent":
        return this.podLines.of(record.pod).states.push(record);
      case "logLine":
        return this.podLines.of(record.source.split("/", 2).join("/")).states.push(record);
      case "readiness":
        if (record.state === "gone" && this.roles.has(record.name)) this.#removeMember(record);
        return this[`${record.kind}s`].of(record.name).states.push(record);
      case "serviceEndpoints":
        return this.services.of(record.service).states.push({ pods: [], ...record });
      case "health":
        return this.health.states.push({ problems: [], ...record });
      case "processorTime":
        return this.processorTimes.push(record);
      case "step":
        return this.steps.push(record);
      case "phase":
        // The view begins a little before the first step, to show the cluster without faults.
        if (record.name === "steps")
          this.stepsStart = Math.max(this.start, record.t - 0.02 * (this.end - record.t));
    }
  }

  #startFault(fault) {
    this.faultById.set(fault.id, fault);
    // "Healthy" holds again only with the next status, which shows by its samples of the members.
    if (this.samples.size && this.health.at(Infinity)?.problems.length === 0)
      this.health.states.push({ t: fault.t, problems: [], isOutdated: true });
    if (!Object.hasOwn(STOPS, fault.kind)) return;
    for (const member of fault.targets) {
      this.stopped.set(member, fault);
      if (this.roles.has(member)) this.#setRole({ t: fault.t, member, role: "down" });
    }
  }

  #removeMember({ t, name }) {
    this.stopped.delete(name);
    this.reported.delete(name);
    this.roles.get(name).states.push({ t, role: "removed", term: 0 });
  }

  #setRole({ t, member, role, term = 0, type = null }) {
    const { states } = this.roles.of(member);
    const last = states.at(-1);
    // A removed member may still report while it stops. Its successor is observed first.
    if (last?.role === "removed" && this.components.get(member).states.at(-1).state === "gone")
      return;
    const fault = this.stopped.get(member);
    if (fault?.end > t && type !== "roleChanged") role = STOPS[fault.kind];
    if (SILENT.has(role)) term = last?.term ?? 0;
    // A sample may be seconds old when it arrives, so the member's own reports come first.
    const reported = this.reported.get(member);
    if (type === "roleChanged") this.reported.set(member, { role, term });
    else if (role === "killed") this.reported.delete(member);
    else if (!SILENT.has(role) && reported?.term >= term) ({ role, term } = reported);
    if (last?.role !== role || last.term !== term) states.push({ t, role, term });
  }

  get appNames() {
    const ofLanes = [...this.lanes.keys()].map((name) => name.split("/")[1]);
    return [...new Set([...this.apps.keys(), ...ofLanes, ...this.appOfLoad.values()])].filter(
      Boolean,
    );
  }

  faultsAt(time) {
    return this.faults.filter((fault) => fault.t <= time && time < fault.end);
  }

  /** Return the leader at a time. A former one may not know yet that it was replaced. */
  leaderAt(time) {
    const leaders = [...this.roles.values()].filter((track) => track.at(time)?.role === "leader");
    return leaders.sort((a, b) => b.at(time).term - a.at(time).term)[0]?.name;
  }

  /** Return the colour of a name. The components of a control plane share theirs. */
  colourOf(name) {
    if (!this.#colours.has(name)) {
      const plane = /^control-plane-(\d+)$/.exec(machineOf(name));
      const others = [...this.#colours.keys()].filter((key) => machineOf(key) === key).length;
      this.#colours.set(name, (plane ? Number(plane[1]) + SERIES - 1 : others) % SERIES);
    }
    return `series-${this.#colours.get(name)}`;
  }
}
