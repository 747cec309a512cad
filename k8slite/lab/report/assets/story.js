// One sentence for each record that a reader cares about.

import { duration, some } from "./basics.js";
import { holderOf, leaseTitle, machineOf, podName } from "./names.js";

const PHASES = {
  setup: "The setup begins",
  steps: "The steps begin",
  recovery: "All faults are healed; the cluster must recover",
};

/** Name a fault together with what its target stood for, such as "kill raft-leader (raftkv-2)". */
export function faultTitle({ text, targets = [] }) {
  const isNamed = (target) => text.includes(target) || text.includes(machineOf(target));
  return targets.every(isNamed) ? text : `${text} (${some(targets, 3)})`;
}

/** Tell whether a step only lets time pass, or waits for what was nearly true already. */
export const isPause = ({ t, end, kind = "", error = null }) =>
  !error && (kind === "sleep" || (kind === "wait" && end - t < 0.5));

function readiness({ kind, name, state, reason }, run) {
  const before = run[`${kind}s`].get(name)?.states.at(-1);
  if (before ? before.state === state : state === "ready") return null;
  if (kind === "component" && state === "gone") return { text: `${name} is removed` };
  const words = state === "unready" ? "not ready" : state;
  const subject = kind === "pod" ? `Pod ${name}` : name;
  return {
    tone: state === "ready" ? "good" : "warning",
    text: `${subject} is ${words}${reason ? `: ${reason}` : ""}`,
  };
}

function role({ member, role, term }, run) {
  const before = run.roles.get(member)?.states.at(-1);
  if (role === "leader") {
    const isKnown =
      run.roles.get(member)?.states.findLast((state) => state.role === role)?.term >= term;
    return !isKnown && { tone: "leader", text: `${member} is the Raft leader in term ${term}` };
  }
  return (
    before?.role === "leader" &&
    role !== "down" &&
    term >= before.term && { tone: "warning", text: `${member} is no longer the Raft leader` }
  );
}

function application({ app, leaders = [] }, run) {
  const before = run.apps.get(app)?.states.at(-1)?.leaders ?? [];
  if (`${before}` === `${leaders}`) return null;
  const names = leaders.map(podName).join(" and ");
  if (leaders.length === 1) return { tone: "leader", text: `${names} leads ${app}` };
  const text = names
    ? `${names} are leaders of ${app} at the same time`
    : `No pod claims to be the leader of ${app}`;
  return { tone: "warning", text };
}

function aboutFault(tone, sentence) {
  return (record, run) => {
    const fault = run.faultById.get(record.id);
    return fault && { tone, text: sentence(record, fault) };
  };
}

const SENTENCES = {
  phase: ({ name }) => ({ text: PHASES[name] }),
  step: ({ t, end, text, error, kind }) =>
    error
      ? { tone: "fault", text: `${text} failed: ${error}` }
      : !isPause({ t, end, kind }) && { text },
  end: ({ reason = "completed", detail }) => ({
    text: `The run ends: ${reason}${detail ? `, ${detail}` : ""}`,
  }),
  faultStarted: (record) => ({ tone: "fault", text: faultTitle(record) }),
  faultEnded: aboutFault(
    "good",
    ({ t }, fault) => `Healed after ${duration(t - fault.t)}: ${faultTitle(fault)}`,
  ),
  faultEvidence: aboutFault(null, ({ text }, fault) => `${fault.text}: ${text}`),
  roleChanged: role,
  member: (record, run) => record.role === "leader" && role(record, run),
  quorumForced: ({ survivor, last_revision }) => ({
    tone: "warning",
    text: `A new quorum continues from ${survivor}; writes after revision ${last_revision} are lost`,
  }),
  firstCommit: ({ member, term }) => ({
    text: `${member} commits the first entry of term ${term}`,
  }),
  addressHolders: ({ ip, reachable = [] }, run) =>
    `${run.addresses.get(ip)?.states.at(-1).reachable}` !== `${reachable}` && {
      tone: reachable.length === 1 ? "leader" : "warning",
      text: `${ip} is held by ${reachable.join(" and ") || "nobody"}`,
    },
  leaseHeld: (record) => ({
    tone: record.holder ? "leader" : "warning",
    text: record.holder
      ? `${holderOf(record)} holds the Lease ${leaseTitle(record.lease)}`
      : `The Lease ${leaseTitle(record.lease)} is released`,
  }),
  appState: application,
  readiness,
  podEvent: ({ pod, reason, text, warning }) => ({
    tone: warning ? "warning" : "log",
    text: `Pod ${pod}: ${reason}: ${text}`,
  }),
  health: ({ problems = [] }) =>
    problems.length
      ? { tone: "warning", text: `The cluster is not healthy: ${problems.join("; ")}` }
      : { tone: "good", text: "The cluster is healthy" },
  logLine: ({ source, text }) => ({ tone: "log", text: `${source}: ${text}` }),
  finding: ({ check, result, text }) => ({
    tone: result === "pass" ? "good" : "fault",
    text: `${check}: ${text}`,
  }),
  note: ({ text }) => ({ text }),
};

/** Return {text, tone} for a record, or nothing. `run` has seen only the records before it. */
export const tell = (record, run) => SENTENCES[record.type]?.(record, run);
