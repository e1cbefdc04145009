/**
 * True if a request's `Origin` names the host in its `Host` header. Compares parsed URLs, because some proxies add the default
 * port to `Host`. An origin without a host, such as `null` or a file, never matches.
 */
export function isOriginOf(origin: string, host: string | undefined): boolean {
  if (host === undefined || !URL.canParse(origin)) return false;
  const { host: originHost, protocol } = new URL(origin);
  const own = `${protocol}//${host}`;
  return originHost !== "" && URL.canParse(own) && new URL(own).host === originHost;
}
