// What all rows of the timeline share: a place, and a label on the left.

export class Row {
  top = 0;
  gap = 0;

  /** `detail` stands below the label; `hint` is the label's tooltip. */
  constructor(label, { height, detail = null, hint = null, strong = false }) {
    this.label = label;
    this.height = height;
    this.detail = detail;
    this.hint = hint;
    this.strong = strong;
  }

  drawLabel(paint, room = paint.left - 8) {
    if (this.gap) paint.box(0, this.top - this.gap / 2, paint.right, 1, "line");
    const y = this.top + Math.min(this.height, 22) / 2;
    const size = paint.narrow ? 11 : 12;
    paint.text(this.label, 0, y, { colour: "text", size, weight: this.strong ? 650 : 400, room });
    if (this.detail) paint.text(this.detail, 0, y + 16, { room });
  }

  explain() {
    return this.label ? [this.label, this.hint] : null;
  }
}
