// Elements, colours and the formats of numbers. Strings become text nodes, never markup.

function fill(element, attributes, children) {
  for (const [name, value] of Object.entries(attributes)) {
    if (name === "css")
      for (const pair of Object.entries(value)) element.style.setProperty(...pair);
    else if (value != null && value !== false)
      element.setAttribute(name, value === true ? "" : value);
  }
  element.append(...present(children));
  return element;
}

const present = (children) => children.flat(Infinity).filter((child) => child || child === 0);

/** @returns {any} An element of any type: an input, a button or a canvas. */
export const byId = (id) => document.getElementById(id);
export const el = (name, attributes = {}, ...children) =>
  fill(document.createElement(name), attributes, children);
export const svg = (name, attributes = {}, ...children) =>
  fill(document.createElementNS("http://www.w3.org/2000/svg", name), attributes, children);

function copyAttributes(from, to) {
  for (const name of to.getAttributeNames()) if (!from.hasAttribute(name)) to.removeAttribute(name);
  for (const { name, value } of from.attributes) {
    if (name === "style")
      to.style.cssText = value; // the page's policy refuses the attribute
    else if (to.getAttribute(name) !== value) to.setAttribute(name, value);
  }
}

/** Update the children of `parent` in place, so that focus and a click under way survive. */
export function show(parent, ...children) {
  const wanted = present(children).map((child) =>
    child instanceof Node ? child : new Text(child),
  );
  while (parent.childNodes.length > wanted.length) parent.lastChild.remove();
  wanted.forEach((next, index) => {
    const old = parent.childNodes[index];
    if (!old) parent.append(next);
    else if (old.isEqualNode(next)) return;
    else if (old instanceof Element && old.nodeName === next.nodeName) {
      copyAttributes(next, old);
      show(old, [...next.childNodes]);
    } else old.replaceWith(next);
  });
}

/** Call `handle` with the value of `data-NAME` when an element that has one is activated. */
export function onPress(name, handle) {
  const find = (event) => event.target.closest?.(`[data-${name}]`);
  document.addEventListener("click", (event) => {
    const element = find(event);
    if (element) handle(element.dataset[name], element);
  });
  document.addEventListener("keydown", (event) => {
    const element = find(event);
    if (element instanceof SVGElement && [" ", "Enter"].includes(event.key)) {
      event.preventDefault();
      handle(element.dataset[name], element);
    }
  });
}

export const SERIES = 6;

/** Resolve the style sheet's colours and font for a canvas, which knows no variables. */
export function readTheme() {
  const names = [
    "card",
    "well",
    "line",
    "text",
    "muted",
    "accent",
    "pass",
    "fail",
    "inconclusive",
    "error",
  ];
  for (let index = 0; index < SERIES; index++) names.push(`series-${index}`);
  const probe = document.body.appendChild(el("span"));
  const theme = { font: getComputedStyle(probe).fontFamily };
  for (const name of names) {
    probe.style.color = `var(--${name})`;
    theme[name] = getComputedStyle(probe).color;
  }
  probe.remove();
  return theme;
}

export const clamp = (value, low, high) => Math.min(Math.max(value, low), high);
export const count = (number) => number.toLocaleString("en-US");
export const plural = (number, word) => `${count(number)} ${word}${number === 1 ? "" : "s"}`;
export const byName = new Intl.Collator("en", { numeric: true }).compare;
export const shorten = (text, length) =>
  text.length > length ? `${text.slice(0, length - 1)}…` : text;

/** List some names, and count the others. */
export function some(names, limit = 6) {
  const more = names.length - limit;
  return names.slice(0, limit).join(", ") + (more > 0 ? ` and ${count(more)} more` : "");
}

export function duration(seconds) {
  const round = (value) => Number(value.toPrecision(3));
  if (seconds === 0) return "0s";
  if (seconds < 0.9995) return `${round(seconds * 1000)}ms`;
  if (seconds < 120) return `${round(seconds)}s`;
  const whole = Math.round(seconds);
  return `${Math.floor(whole / 60)}m${whole % 60 ? `${whole % 60}s` : ""}`;
}

/** Format a time since the start of the run. It is in seconds, as in the journal. */
export const moment = (seconds, digits = 3) => `${seconds.toFixed(digits)}s`;

/** Return the smallest of 1, 2, 5, 10, 20 and so on that is at least `value`. */
export function roundUp(value) {
  const power = 10 ** Math.floor(Math.log10(value));
  return power * [1, 2, 5, 10].find((factor) => factor * power >= value * 0.999999);
}
