// The logs of a workload's living and ended pods.

const LOG_PERIODS = [['10m', 'Last 10 minutes'], ['1h', 'Last hour'], ['6h', 'Last 6 hours'], ['24h', 'Last day'], ['48h', 'Last 2 days'], ['168h', 'Last 7 days']];
const TERMINAL_COLORS = /\x1b\[[0-9;]*m/g;

const describedLines = new WeakMap();

function highlighted(text) {
  const parts = logs.query.grep ? text.split(logs.query.grep) : [text];
  return parts.map((part, i) => [i > 0 && html('mark', {}, logs.query.grep), part]);
}

// logLine returns the same description as long as it is valid, so that patch skips the line.
function logLine(line) {
  if (describedLines.get(line)?.zone !== preferences.zone) {
    const {time, pod, container, text = '', notice} = line;
    describedLines.set(line, {zone: preferences.zone, description: html('div', {key: `${time} ${pod} ${container} ${notice}`},
      time && muted(`${formatTime(time)} `), pod && !notice && html('span', {class: 'source'}, container ? `${pod}/${container} ` : `${pod} `),
      notice ? html('strong', {class: 'remark'}, notice) : highlighted(text.replace(TERMINAL_COLORS, '')))});
  }
  return describedLines.get(line).description;
}

// New lines are held back while someone has scrolled up or has selected text, because they would push those lines out.
function isReadingLogs() {
  const box = byId('log-lines');
  if (!box || !logs?.shown.length) return false;
  const selection = getSelection();
  // A narrower window also moves the end out of sight, but does not scroll up.
  const scrolledUp = box.scrollTop < logs.scrollTop && box.scrollHeight - box.scrollTop - box.clientHeight > 20;
  return scrolledUp || (!selection.isCollapsed && box.contains(selection.anchorNode));
}

function showNewestLines() {
  logs.shown = logs.lines;
  logs.scrollDown = true;
}

// scrollLogs runs after the lines are in the document.
function scrollLogs() {
  const box = byId('log-lines');
  if (!box || !logs?.scrollDown) return;
  box.scrollTo(0, box.scrollHeight);
  Object.assign(logs, {scrollDown: false, scrollTop: box.scrollTop});
}

function logStatus() {
  const {state, failure, query, lines} = logs;
  if (state === 'failed') return badge('warning', ['These logs are not current. ', withCode(failure.message)]);
  if (state === 'loading' || state === 'paused') return 'Loading…';
  const count = lines.filter(line => !line.notice).length;
  const amount = lines.length >= MAX_LOG_LINES ? `Only the last ${formatCount(MAX_LOG_LINES)} lines are shown.` : `${plural(count, query.grep ? 'matching line' : 'line')}.`;
  if (state === 'open') return `${amount} ${query.follow ? 'New lines appear as they are written.' : 'Still loading…'}`;
  return query.follow ? `${amount} The stream has ended, and will be reopened.` : amount;
}

function logsPanel() {
  if (logs.shown !== logs.lines && !isReadingLogs()) showNewestLines();
  function onsubmit(event) {
    event.preventDefault();
    go(withFilter({grep: byId('grep').value}));
  }
  function jumpToEnd() {
    showNewestLines();
    byId('log-lines').focus();
    render();
  }
  const tools = [
    html('form', {onsubmit},
      html('input', {id: 'grep', type: 'search', value: route.grep ?? '', placeholder: 'Lines that contain…', 'aria-label': 'Text to find in the logs', autocomplete: 'off', spellcheck: 'false'}),
      html('button', {}, 'Find')),
    filterSelect('since', 'Period', LOG_PERIODS, '1h'),
    filterCheckbox('paused', 'Pause'),
  ];
  return panel('logs', 'Logs', tools,
    html('div', {id: 'log-lines', role: 'log', 'aria-live': 'off', 'aria-label': 'Log lines', tabindex: 0}, logs.shown.map(logLine)),
    html('div', {class: 'pager'}, html('span', {id: 'log-status', class: 'muted'}, logStatus()), logs.shown !== logs.lines && html('button', {onclick: jumpToEnd}, 'Show new lines')));
}
