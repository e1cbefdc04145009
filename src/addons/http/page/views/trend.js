import { createSvgElement } from "./dom.js";

/** How many polls a trend line shows. */
const POINTS = 30;
const HEIGHT = 20;

/** The recent values of each figure, drawn as small lines. */
export class Trends {
  /** @type {Map<string, number[]>} */
  #series = new Map();

  /**
   * Adds one value to each of these series, and forgets all others.
   *
   * @param {readonly (readonly [key: string, value: number | null])[]} values
   */
  record(values) {
    this.#series = new Map(
      values.map(([key, value]) => [
        key,
        value === null ? [] : [...(this.#series.get(key) ?? []), value].slice(-POINTS),
      ]),
    );
  }

  /**
   * @param {Element} parent
   * @param {string} key
   */
  draw(parent, key) {
    if (parent.firstElementChild === null) {
      const viewBox = `0 0 ${POINTS - 1} ${HEIGHT}`;
      const svg = createSvgElement("svg", { viewBox, preserveAspectRatio: "none", "aria-hidden": "true" });
      svg.append(createSvgElement("polygon"), createSvgElement("polyline"));
      parent.append(svg);
    }
    const values = this.#series.get(key) ?? [];
    const max = Math.max(1, ...values);
    const start = POINTS - values.length;
    const line = values
      .map((value, index) => `${start + index},${(HEIGHT * (1 - value / max)).toFixed(1)}`)
      .join(" ");
    parent
      .querySelector("polygon")
      ?.setAttribute("points", `${start},${HEIGHT} ${line} ${POINTS - 1},${HEIGHT}`);
    parent.querySelector("polyline")?.setAttribute("points", line);
  }
}
