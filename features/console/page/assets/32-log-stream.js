// The stream of the open workload's logs.

const MAX_LOG_LINES = 2000;
const MAX_LOG_RETRY = MINUTE;

// logs has the query, the last lines, and a state: loading, open, ended, failed, or paused in a hidden tab.
let logs = null;

function logQuery() {
  return {namespace: route.namespace, kind: route.kind, name: route.name, since: route.since ?? '1h', grep: route.grep, follow: !route.paused && 'true'};
}

async function readLogs(stream, signal) {
  const response = await request('/api/logs', stream.query, signal);
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  Object.assign(stream, {state: 'open', failure: null});
  renderSoon();
  // A new stream starts with the old lines again, so they are replaced.
  let lines = [];
  let rest = '';
  for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
    const texts = (rest + chunk.value).split('\n');
    rest = texts.pop();
    stream.lines = lines = [...lines, ...texts.filter(Boolean).map(text => JSON.parse(text))].slice(-MAX_LOG_LINES);
    renderSoon();
  }
  Object.assign(stream, {state: 'ended', lines});
}

async function keepReading(stream) {
  const {signal} = stream.controller = new AbortController();
  stream.state = 'loading';
  // Each attempt makes the nodes search their logs, so attempts that end quickly become rarer.
  for (let delay = 2 * SECOND; !signal.aborted; delay = Math.min(2 * delay, MAX_LOG_RETRY)) {
    const started = clocks();
    try {
      await readLogs(stream, signal);
    } catch (error) {
      if (signal.aborted) return;
      const broken = stream.state === 'open';
      Object.assign(stream, {state: 'failed', failure: broken ? {message: 'The stream of logs was interrupted.'} : asFailure(error)});
    }
    renderSoon();
    if (['forbidden', 'invalid'].includes(stream.failure?.reason) || (stream.state === 'ended' && !stream.query.follow)) return;
    if (elapsedSince(started) > MAX_LOG_RETRY) delay = 2 * SECOND;
    await pause(delay);
  }
}

// followLogs starts and stops the stream for the page that is shown.
function followLogs(page) {
  const query = route.view === 'workload' && page?.workload?.canReadLogs ? logQuery() : null;
  const key = query && `${page.user} ${queryString(query)}`;
  if (key !== (logs?.key ?? null)) {
    logs?.controller?.abort();
    logs = query && {key, query, lines: [], shown: [], state: 'paused'};
  }
  if (!logs || (logs.state === 'ended' && !query.follow)) return;
  if (document.hidden) {
    logs.controller?.abort();
    logs.state = 'paused';
  } else if (logs.state === 'paused') {
    keepReading(logs);
  }
}
