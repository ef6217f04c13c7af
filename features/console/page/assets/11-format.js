// Numbers, sizes and times as text. Times and durations are in milliseconds.

const SECOND = 1000;
const MINUTE = 60 * SECOND;
const HOUR = 60 * MINUTE;
const DAY = 24 * HOUR;

const collator = new Intl.Collator('en', {numeric: true});
const formatCount = new Intl.NumberFormat('en-US').format;
const plural = (n, noun) => `${formatCount(n)} ${noun}${n === 1 ? '' : 's'}`;
const round = n => Number(n.toPrecision(n < 1000 ? 3 : 4));
const sum = (items, valueOf) => items.reduce((total, item) => total + (valueOf(item) ?? 0), 0);
const formatMillis = ms => ms < 1000 ? `${round(ms)} ms` : `${round(ms / 1000)} s`;
const formatCores = millicores => plural(round(millicores / 1000), 'core');
const capitalize = text => text.charAt(0).toUpperCase() + text.slice(1);
const joinParts = (...parts) => parts.filter(Boolean).join(' · ');
const distinct = values => [...new Set(values)].filter(Boolean).sort(collator.compare);

function formatBytes(bytes) {
  const power = Math.min(5, Math.floor(Math.log2(Math.max(bytes, 1)) / 10));
  return `${round(bytes / 1024 ** power)} ${['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'][power]}`;
}

function formatTime(time) {
  const date = new Date(time);
  if (Number.isNaN(date.getTime())) return 'an unknown time';
  const offset = preferences.zone === 'local' ? date.getTimezoneOffset() * MINUTE : 0;
  return new Date(date - offset).toISOString().slice(0, -5).replace('T', ' ');
}

const formatZonedTime = time => `${formatTime(time)} ${preferences.zone === 'local' ? 'local time' : 'UTC'}`;

function formatDuration(duration) {
  const [unit, name] = duration < 2 * MINUTE ? [SECOND, 'second'] : duration < 2 * HOUR ? [MINUTE, 'minute'] : duration < 2 * DAY ? [HOUR, 'hour'] : [DAY, 'day'];
  return plural(Math.floor(Math.max(0, duration) / unit), name);
}
