// Feeds the viewer from a running cluster, and sends it the faults that the user clicks.

import { byId, el, onPress, show, some } from "../../../report/assets/basics.js";
import { Viewer } from "../../../report/assets/viewer.js";

const POLL_MILLISECONDS = 250;
const token = new URLSearchParams(location.search).get("token");
const controls = { selected: null };
const viewer = new Viewer(controls);
let offers = [];
let lastCommand = "";
let checkedAt = 0;

/** Send a request to the dashboard's server. Throws an error whose message is for the user. */
async function ask(method, path, query = {}) {
  const options = { method, headers: { Authorization: `Bearer ${token}` } };
  const response = await fetch(`${path}?${new URLSearchParams(query)}`, options).catch(() => {
    throw new Error(
      "The dashboard has ended. Start `k8slite dashboard` again, and open its new address.",
    );
  });
  if (!response.ok) throw new Error(await response.text());
  return response;
}

const showCommand = (command) => show(byId("done").querySelector("code"), command);

function say(text, isProblem = false) {
  show(byId("answer"), text);
  byId("answer").className = isProblem ? "exceeded" : "";
}

/** Do what the user asked for, and show its command and how it went. */
async function act(waiting, action) {
  say(waiting);
  try {
    const [command, text] = await action();
    showCommand((lastCommand = command));
    say(text);
    viewer.timeline.reset();
  } catch (error) {
    say(error.message, true);
  }
}

async function loadOffers() {
  const fields = () =>
    Object.fromEntries(["target", "for", "options"].map((id) => [id, byId(id).value]));
  const query = fields();
  // Until the answer is here, the buttons would still hit the previous target.
  byId("offers").inert = true;
  const answer = await ask("GET", "offers", query).then(
    (response) => response.json(),
    (error) => ({ offers: [], problem: error.message }),
  );
  if (JSON.stringify(query) !== JSON.stringify(fields())) return;
  offers = answer.offers;
  show(
    byId("offers"),
    offers.map(({ word, help }) => el("button", { "data-inject": word, title: help }, word)),
    answer.problem && el("span", { class: "exceeded" }, answer.problem),
  );
  byId("offers").inert = false;
  showCommand(lastCommand || (offers[0]?.command ?? ""));
}

function aim(target, element) {
  const { run } = viewer;
  const role = /^(scheduler|controller-manager)-\d+$/.exec(target)?.[1];
  const holds = role && run.leases.get(`kube-system/kube-${role}`)?.at(run.end)?.holder === target;
  const led = run.apps.sorted.find((app) => `pod:${app.at(run.end)?.leaders.at(-1)}` === target);
  // A leader is named by its role, so that a saved scenario hits whoever leads then.
  byId("target").value =
    (target === run.leaderAt(run.end) && "raft-leader") ||
    (holds && `${role}-leader`) ||
    (led ? `leader:${led.name}` : target);
  const { peers } = element.dataset;
  if (peers || byId("options").value.startsWith("peers:"))
    byId("options").value = peers ? `peers: ${peers}` : "";
  if (peers) byId("target").value = target;
  controls.selected = peers ? `${target} ${peers}` : target;
  viewer.showMoment();
  loadOffers();
}

function inject(word) {
  const { step } = offers.find((offer) => offer.word === word);
  return act("Injecting…", async () => {
    const { command, targets, notes } = await (
      await ask("POST", "inject", { step: JSON.stringify(step) })
    ).json();
    return [command, [`Injected into ${some(targets)}.`, ...notes].join(" ")];
  });
}

function heal(id) {
  return act("Healing…", async () => {
    const { command, evidence } = await (await ask("POST", "heal", { id })).json();
    return [command, evidence.length ? `Healed. Seen: ${some(evidence, 2)}.` : "Healed."];
  });
}

async function check() {
  say("Healing, waiting for the application, and reading its data…");
  try {
    const checks = await (await ask("POST", "check")).json();
    const sentences = checks.map(({ result, text }) => `${result.toUpperCase()}: ${text}.`);
    say(
      sentences.join(" "),
      checks.some(({ result }) => result !== "pass"),
    );
    viewer.timeline.zoomTo(checkedAt, viewer.run.end);
    checkedAt = viewer.run.end;
  } catch (error) {
    say(error.message, true);
  }
}

function save() {
  return act("Saving…", async () => {
    const url = URL.createObjectURL(await (await ask("GET", "scenario")).blob());
    el("a", { href: url, download: "recorded.yaml" }).click();
    setTimeout(() => URL.revokeObjectURL(url), 60_000);
    return [
      "k8slite chaos run recorded.yaml --report report",
      "Saved among your downloads. This command runs it.",
    ];
  });
}

function showHealth(tone, word, text) {
  show(byId("health"), el("strong", { class: `badge ${tone}` }, word), " ", text);
}

async function follow() {
  let position = "";
  for (;;) {
    let pause = POLL_MILLISECONDS;
    const update = await ask("GET", "update", { position })
      .then((response) => response.json())
      .catch((error) => {
        showHealth("fail", "disconnected", error.message);
        pause = 2000;
      });
    document.body.classList.toggle("disconnected", !update);
    if (update) {
      position = update.position;
      await viewer.add(update);
      const { run } = viewer;
      const problems = run.health.at(Infinity)?.problems;
      if (problems)
        showHealth(
          ...(problems.length
            ? ["inconclusive", "not healthy", problems.join("; ")]
            : ["pass", "healthy"]),
        );
      byId("heal-all").disabled = !run.faultsAt(run.end).length;
      if (run.faults.length) byId("save").disabled = false;
    }
    // A page that is out of sight gets no frames, and so costs nothing until it is seen again.
    await new Promise((resolve) => setTimeout(() => requestAnimationFrame(resolve), pause));
  }
}

function preview(event) {
  const offer = offers.find(({ word }) => word === event.target.dataset.inject);
  if (offer) showCommand(offer.command);
}

onPress("target", aim);
onPress("inject", inject);
onPress("heal", heal);
byId("heal-all").addEventListener("click", () => heal("all"));
byId("check").addEventListener("click", check);
byId("save").addEventListener("click", save);
for (const id of ["target", "for", "options"]) byId(id).addEventListener("input", loadOffers);
byId("target").addEventListener("input", () => (controls.selected = null));
for (const name of ["pointerover", "focusin"]) byId("offers").addEventListener(name, preview);
for (const name of ["pointerleave", "focusout"]) {
  byId("offers").addEventListener(name, () => lastCommand && showCommand(lastCommand));
}
loadOffers();
follow();
