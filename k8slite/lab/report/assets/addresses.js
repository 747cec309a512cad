// The timeline's rows for virtual addresses: who holds each, and whether it serves.

import { trackRow } from "./bars.js";

function addressHolderRow(run, track) {
  const look = ({ holders, reachable, rivals }) => {
    const hidden = holders.filter((node) => !reachable.includes(node));
    const aside = hidden.length && `Cut off from the clients, and holding it: ${hidden.join(", ")}`;
    const nodes = (rivals.length ? rivals : reachable).join(" and ");
    if (rivals.length || reachable.length > 1)
      return {
        style: "stripes",
        colour: "fail",
        labels: [nodes, "several holders"],
        lines: [`${nodes} hold ${track.name} at once`, aside],
      };
    if (!nodes)
      return {
        style: "stripes",
        colour: "muted",
        labels: ["no holder"],
        lines: [`No node answers the clients at ${track.name}`, aside],
      };
    return {
      style: "tint",
      colour: run.colourOf(nodes),
      labels: [nodes],
      lines: [`${nodes} holds ${track.name}`, aside],
    };
  };
  return trackRow(run, track.name, track, look, {
    strong: true,
    hint: `The nodes that answer ARP for ${track.name}.`,
  });
}

function addressServiceRow(run, track) {
  const look = ({ error, alternatives }) => {
    if (!error) return { style: "line", colour: "pass", lines: [`${track.name} serves`] };
    return {
      style: "stripes",
      colour: alternatives.length ? "fail" : "muted",
      labels: [alternatives.length ? "does not serve" : "no node could serve"],
      lines: [
        `${track.name} does not serve: ${error}`,
        alternatives.length ? `Could have served: ${alternatives.join(", ")}` : "No node could serve",
      ],
    };
  };
  return trackRow(run, "serves", track, look, {
    height: 17,
    hint: `Requests to ${track.name} on new connections. A line means that they succeed.`,
  });
}

export function addressRows(run) {
  return run.addresses.sorted.flatMap((track) => [
    addressHolderRow(run, track),
    ...run.addressProbes.sorted
      .filter((probes) => probes.states[0].ip === track.name)
      .map((probes) => addressServiceRow(run, probes)),
  ]);
}
