/**
 * The fingerprint of a run: runs with the same events, in the same order and at the same times, have the same hash. It
 * costs only a few nanoseconds per event, so it is always computed.
 */
export class TraceHash {
  #highBits = 0x9e3779b9;
  #lowBits = 0x85ebca6b;

  addNumber(word: number): void {
    this.#lowBits = Math.imul(this.#lowBits ^ word, 0xcc9e2d51);
    this.#lowBits ^= this.#lowBits >>> 15;
    this.#highBits = (Math.imul(this.#highBits, 0x1b873593) + this.#lowBits) | 0;
  }

  addText(text: string): void {
    for (let index = 0; index < text.length; index += 1) this.addNumber(text.charCodeAt(index));
  }

  get hexDigest(): string {
    const hex = (word: number) => (word >>> 0).toString(16).padStart(8, "0");
    return hex(this.#highBits) + hex(this.#lowBits);
  }
}
