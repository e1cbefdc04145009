/**
 * @typedef {object} SseEvent
 * @property {string} event
 * @property {string} data
 * @property {string} id the most recent event id in the stream
 */

/** Maximum size of one event. The service never sends anything larger. */
const MAX_EVENT_CHARS = 64 * 1024 * 1024;

/**
 * Parses server-sent events as the HTML standard specifies. `EventSource` is not used, because it cannot send an `Authorization`
 * header.
 */
export class SseParser {
  /** @type {string[]} the pieces of the current, unfinished line */
  #parts = [];
  #partChars = 0;
  #endedInReturn = false;
  #event = "";
  /** @type {string[]} */
  #data = [];
  #dataChars = 0;
  #id = "";
  /** @type {number | undefined} */
  #retryMs;

  /** The reconnection delay that the server requested. */
  get retryMs() {
    return this.#retryMs;
  }

  /**
   * @param {string} text the next chunk, split at any point. The decoder has already removed any byte order mark
   * @returns {SseEvent[]} the events that this chunk completes
   */
  push(text) {
    /** @type {SseEvent[]} */
    const events = [];
    let rest = text;
    // Skip the LF of a CRLF that was split across two chunks.
    if (this.#endedInReturn && rest !== "") {
      this.#endedInReturn = false;
      if (rest.startsWith("\n")) rest = rest.slice(1);
    }
    const ends = /\r\n|\n|\r/g;
    let from = 0;
    for (let end = ends.exec(rest); end !== null; end = ends.exec(rest)) {
      const line = this.#parts.join("") + rest.slice(from, end.index);
      this.#parts = [];
      this.#partChars = 0;
      from = ends.lastIndex;
      this.#endedInReturn = end[0] === "\r" && from === rest.length;
      this.#parseLine(line, events);
    }
    if (from < rest.length) this.#parts.push(rest.slice(from));
    this.#partChars += rest.length - from;
    if (this.#partChars + this.#dataChars > MAX_EVENT_CHARS) throw new Error("an event is too long");
    return events;
  }

  /**
   * @param {string} line
   * @param {SseEvent[]} events
   */
  #parseLine(line, events) {
    if (line === "") {
      if (this.#data.length > 0)
        events.push({ event: this.#event || "message", data: this.#data.join("\n"), id: this.#id });
      this.#event = "";
      this.#data = [];
      this.#dataChars = 0;
      return;
    }
    const colon = line.indexOf(":");
    const field = colon < 0 ? line : line.slice(0, colon);
    const value = colon < 0 ? "" : line.slice(line[colon + 1] === " " ? colon + 2 : colon + 1);
    if (field === "data") {
      this.#data.push(value);
      this.#dataChars += value.length;
    } else if (field === "event") this.#event = value;
    else if (field === "id" && !value.includes("\0")) this.#id = value;
    else if (field === "retry" && /^\d+$/.test(value)) this.#retryMs = Number(value);
  }
}
