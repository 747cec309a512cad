// The health of a running cluster. A status can take many seconds, so it may be out of date.

import { quorumAt } from "../../../report/assets/cluster.js";

/** How old a status may be, and still show that the cluster is healthy. */
export const FRESH_SECONDS = 3;

/** List the problems that are known from faults and elections, without waiting for a status. */
function evidentProblems(run) {
  const quorum = quorumAt(run, run.end);
  const stopped = [...run.stopped].filter(
    ([name, fault]) => run.components.has(name) && run.end < fault.end,
  );
  return [
    ...(quorum && !quorum.serves ? [`the store cannot write (${quorum.text.toLowerCase()})`] : []),
    ...stopped.map(([name, fault]) => `${name} is hit by ${fault.kind}`),
  ];
}

/** Return the badge's tone and word, and the text beside it. The status dates from `sampled`. */
export function healthOf(run, sampled) {
  const reported = run.health.at(Infinity)?.problems;
  const problems = reported?.length ? reported : evidentProblems(run);
  if (problems.length) return ["inconclusive", "not healthy", problems.join("; ")];
  if (!reported) return ["neutral", "unknown", "Waiting for the cluster's status."];
  if (run.end - sampled > FRESH_SECONDS)
    return ["neutral", "unknown", `The last status is ${Math.floor(run.end - sampled)}s old.`];
  if (run.faults.some((fault) => fault.t >= sampled))
    return ["neutral", "unknown", "Waiting for a status that follows the fault."];
  return ["pass", "healthy", ""];
}
