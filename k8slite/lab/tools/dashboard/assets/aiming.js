// Translates between the fields of a fault and the elements of the cluster's picture.

import { byName } from "../../../report/assets/basics.js";

/** The option `peers` with its comma. Its value is a word, a list or a quoted text. */
const PEERS = /(?:^|,)\s*peers\s*:\s*(\[[^\]]*\]|"[^"]*"|'[^']*'|[^,]*)/;

/** Map each leader's role, as a target, to whoever has the role now. */
function leadersOf(run) {
  const holder = (role) => run.leases.get(`kube-system/kube-${role}`)?.at(run.end)?.holder;
  const leader = (app) => app.at(run.end)?.leaders.at(-1);
  return new Map([
    ["raft-leader", run.leaderAt(run.end)],
    ["raftkv-leader", run.leaderAt(run.end)],
    ["scheduler-leader", holder("scheduler")],
    ["controller-manager-leader", holder("controller-manager")],
    ...run.apps.sorted.map((app) => [`leader:${app.name}`, leader(app) && `pod:${leader(app)}`]),
  ]);
}

/** Name a leader by its role, so that a saved scenario hits whoever leads then. */
export const targetOf = (run, name) =>
  [...leadersOf(run)].find(([, leader]) => leader === name)?.[0] ?? name;

/** Return the name of the element that a fault with these fields would hit now. */
export function outlined(run, target, options) {
  const name = leadersOf(run).get(target.trim()) ?? target.trim();
  const ends = [name, PEERS.exec(options)?.[1].trim() ?? ""];
  const isLink = ends.every((end) => /^control-plane-\d+$/.test(end));
  return isLink ? ends.sort(byName).join(" ") : name;
}

/** Replace or remove `peers` in typed options, and keep the others. */
export function withPeers(options, peers) {
  const others = options.replace(PEERS, "").replace(/^[\s,]+|[\s,]+$/g, "");
  return [peers && `peers: ${peers}`, others].filter(Boolean).join(", ");
}
