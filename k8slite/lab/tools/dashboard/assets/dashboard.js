// Feeds the viewer from a running cluster, and sends it the faults that the user clicks.

import { byId, el, moment, onPress, show, some } from "../../../report/assets/basics.js";
import { Viewer } from "../../../report/assets/viewer.js";
import { outlined, targetOf, withPeers } from "./aiming.js";
import { FRESH_SECONDS, healthOf } from "./health.js";

const POLL_MILLISECONDS = 250;
const DOUBLE_CLICK_MILLISECONDS = 500;
const ACTIONS = "[data-inject], [data-heal], #controls .tools button";
const token = new URLSearchParams(location.search).get("token");
const viewer = new Viewer({
  get selected() {
    return outlined(viewer.run, byId("target").value, byId("options").value);
  },
});
let offers = [];
/** The steps that were just clicked, or are still being injected. */
const pending = new Set();
/** The command of the last action, until the user changes a field. */
let lastCommand = "";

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
const showUsualCommand = () => showCommand(lastCommand || (offers[0]?.command ?? ""));

function say(content, isProblem = false) {
  show(byId("answer"), content);
  byId("answer").className = isProblem ? "exceeded" : "";
}

/** Do what the user asked for, and show its command and how it went. */
async function act(waiting, action) {
  say(waiting);
  try {
    const [command, text] = await action();
    lastCommand = command;
    showUsualCommand();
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
  lastCommand = "";
  viewer.showMoment();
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
  byId("for").disabled = offers.some((offer) => offer.options.includes("for"));
  byId("offers").inert = false;
  showUsualCommand();
}

function aim(name, element) {
  const { peers } = element.dataset;
  byId("target").value = targetOf(viewer.run, name);
  byId("options").value = withPeers(byId("options").value, peers);
  loadOffers();
}

async function inject(word, button) {
  const step = JSON.stringify(offers.find((offer) => offer.word === word).step);
  if (pending.has(step)) return;
  // The server repeats an active fault only for a page that has shown it.
  const seen = Math.max(0, ...viewer.run.faults.map((fault) => fault.id));
  pending.add(step);
  button.ariaDisabled = "true";
  await Promise.all([
    new Promise((resolve) => setTimeout(resolve, DOUBLE_CLICK_MILLISECONDS)),
    act("Injecting…", async () => {
      const response = await ask("POST", "inject", { step, seen });
      const { command, targets, notes } = await response.json();
      return [command, [`Injected into ${some(targets)}.`, ...notes].join(" ")];
    }),
  ]);
  pending.delete(step);
  button.ariaDisabled = null;
}

function heal(id) {
  return act("Healing…", async () => {
    const { command, evidence } = await (await ask("POST", "heal", { id })).json();
    return [command, evidence.length ? `Healed. Seen: ${some(evidence, 2)}.` : "Healed."];
  });
}

function checkLine({ start, end, result, text }) {
  const calls = `calls from ${moment(start, 0)} to ${moment(end, 0)}`;
  const tone = result === "pass" ? null : "exceeded";
  return el("span", { class: tone }, `${result.toUpperCase()}: ${text} (${calls}). `);
}

async function check() {
  say("Healing, waiting for the application, and reading its data…");
  byId("check").disabled = true;
  try {
    const results = await (await ask("POST", "check")).json();
    say(el("span", { class: "results" }, results.map(checkLine)));
    viewer.timeline.zoomTo(results.at(-1).start, viewer.run.end);
  } catch (error) {
    say(error.message, true);
  }
  byId("check").disabled = false;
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

function showHealth(health) {
  const [tone, word, text] = health;
  show(byId("health"), el("strong", { class: `badge ${tone}` }, word), " ", text);
  byId("health").title = text;
}

async function showUpdate(update) {
  await viewer.add(update);
  const { run } = viewer;
  showHealth(healthOf(run, update.sampledAt));
  show(byId("findings"), update.checks.filter(({ result }) => result !== "pass").map(checkLine));
  byId("heal-all").disabled = !run.faultsAt(run.end).length;
  if (run.faults.length) byId("save").disabled = false;
}

async function follow() {
  let position = "";
  let expiry = 0;
  for (;;) {
    let pause = POLL_MILLISECONDS;
    const update = await ask("GET", "update", { position })
      .then((response) => response.json())
      .catch((error) => {
        showHealth(["fail", "disconnected", error.message]);
        pause = 2000;
      });
    clearTimeout(expiry);
    document.body.classList.toggle("disconnected", !update);
    if (update) {
      position = update.position;
      await showUpdate(update);
      const outdated = ["neutral", "unknown", "Waiting for the dashboard's server."];
      expiry = setTimeout(() => showHealth(outdated), 1000 * FRESH_SECONDS);
    }
    // A page that is out of sight gets no frames, and so costs nothing until it is seen again.
    await new Promise((resolve) => setTimeout(() => requestAnimationFrame(resolve), pause));
  }
}

function preview(event) {
  const offer = offers.find(({ word }) => word === event.target.dataset.inject);
  if (offer) showCommand(offer.command);
}

/** The second click of a double click would repeat an action, or hit the button that moved there. */
function dropRepeatedClick(event) {
  if (event.detail > 1 && event.target.closest?.(ACTIONS)) event.stopPropagation();
}

addEventListener("click", dropRepeatedClick, { capture: true });
onPress("target", aim);
onPress("inject", inject);
onPress("heal", heal);
byId("heal-all").addEventListener("click", () => heal("all"));
byId("check").addEventListener("click", check);
byId("save").addEventListener("click", save);
for (const id of ["target", "for", "options"]) byId(id).addEventListener("input", loadOffers);
for (const name of ["pointerover", "focusin"]) byId("offers").addEventListener(name, preview);
for (const name of ["pointerleave", "focusout"]) {
  byId("offers").addEventListener(name, showUsualCommand);
}
loadOffers();
follow();
