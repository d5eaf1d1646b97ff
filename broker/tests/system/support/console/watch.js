// Counts the requests of a filter. After `allowed` of them it holds each one back, as a slow broker would.

const watch = (window.watch = { allowed: Infinity, answered: 0, held: 0, aborted: 0 });
const send = window.fetch;

window.fetch = async (url, options) => {
  if (!url.endsWith("/search") || !JSON.parse(options.body).filter) return send(url, options);
  if (watch.allowed-- > 0) return send(url, options).finally(() => watch.answered++);
  watch.held++;
  await new Promise((resolve) => options.signal.addEventListener("abort", resolve));
  watch.aborted++;
  throw options.signal.reason;
};
