/** Like `promise.then`, for a promise that may outlive the callback's owner. The returned function lets go of the callback. */
export function whenResolved(promise: Promise<unknown>, callback: () => unknown): () => void {
  const held = [callback];
  void promise.then(() => held.pop()?.());
  return () => void held.pop();
}
