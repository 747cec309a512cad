// Drawing on the timeline's canvas, in CSS pixels and with the colours of the theme by name.

import { clamp } from "./basics.js";

export class Painter {
  /** Clear the canvas, and map `range` to the part of it that is right of the labels. */
  constructor(canvas, height, range, theme) {
    const [width, scale] = [canvas.clientWidth, devicePixelRatio];
    canvas.style.height = `${height}px`;
    canvas.width = Math.round(width * scale);
    canvas.height = Math.round(height * scale);
    this.context = canvas.getContext("2d");
    this.context.scale(scale, scale);
    this.context.textBaseline = "middle";
    this.theme = theme;
    this.height = height;
    this.start = range[0];
    this.end = range[1];
    this.narrow = width < 640;
    this.left = this.narrow ? 84 : 168;
    this.right = Math.max(width, this.left + 10);
    this.width = this.right - this.left;
  }

  x(time) {
    return this.left + ((time - this.start) / (this.end - this.start)) * this.width;
  }

  time(x) {
    return this.start + ((x - this.left) / this.width) * (this.end - this.start);
  }

  /** Return the left edge and width of an interval, at least `least` wide; null if out of view. */
  extent(from, to, least = 2) {
    if (to < this.start || from > this.end) return null;
    const [left, right] = [from, to].map((time) =>
      clamp(this.x(time), this.left - 8, this.right + 8),
    );
    return [Math.min(left, this.right - least), Math.max(right - left, least)];
  }

  inPlot(draw) {
    this.context.save();
    this.context.beginPath();
    this.context.rect(this.left, 0, this.width, this.height);
    this.context.clip();
    draw();
    this.context.restore();
  }

  use(colour, opacity = 1) {
    this.context.fillStyle = this.context.strokeStyle = this.theme[colour];
    this.context.globalAlpha = opacity;
    return this.context;
  }

  box(x, y, width, height, colour, opacity = 1, radius = 0) {
    const context = this.use(colour, opacity);
    if (!radius || width < 2 * radius) return context.fillRect(x, y, width, height);
    context.beginPath();
    context.roundRect(x, y, width, height, radius);
    context.fill();
  }

  /** Fill a box with diagonal stripes, which mark trouble without relying on colour. */
  stripes(x, y, width, height, colour) {
    this.box(x, y, width, height, colour, width < 6 ? 1 : 0.12);
    const context = this.use(colour, 0.55);
    context.save();
    context.beginPath();
    context.rect(x, y, width, height);
    context.clip();
    context.beginPath();
    for (let at = Math.floor((x - height) / 6) * 6; at < x + width; at += 6) {
      context.moveTo(at, y + height);
      context.lineTo(at + height, y);
    }
    context.lineWidth = 1;
    context.stroke();
    context.restore();
  }

  path(points, colour) {
    const context = this.use(colour);
    context.beginPath();
    for (const [x, y] of points) context.lineTo(x, y);
    context.fill();
  }

  /** Write the first of the texts that fits into `room`, or the last one shortened. */
  text(
    texts,
    x,
    y,
    { colour = "muted", align = "left", weight = 400, size = 11, room = Infinity, plate = null } = {},
  ) {
    if (room < 18) return;
    const { context } = this;
    context.font = `${weight} ${size}px ${this.theme.font}`;
    context.textAlign = align;
    const fits = (text) => context.measureText(text).width <= room;
    const choices = [texts].flat();
    let text = choices.find(fits);
    if (text === undefined) {
      text = choices.at(-1).slice(0, room / 3);
      while (text && !fits(`${text}…`)) text = text.slice(0, -1);
      if (text.length < 7) return;
      text += "…";
    }
    if (plate) this.box(x - 3, y - 6.5, context.measureText(text).width + 6, 13, "card", 0.9, 3);
    this.use(colour).fillText(text, x, y + 0.5);
  }
}
