// Numbers and times as people read them.

const grouped = new Intl.NumberFormat('en');
const short = new Intl.NumberFormat('en', { notation: 'compact', maximumFractionDigits: 1 });

export const number = (value) => (value < 1e6 ? grouped.format(value) : short.format(value));

export function bytes(value) {
  const units = ['B', 'KiB', 'MiB', 'GiB', 'TiB', 'PiB'];
  let at = 0;
  while (value >= 1024 && at < units.length - 1) {
    value /= 1024;
    at += 1;
  }
  return `${at === 0 || value >= 100 ? Math.round(value) : value.toFixed(1)} ${units[at]}`;
}

export function span(ms) {
  if (ms < 1000) return `${Math.max(0, Math.round(ms))} ms`;
  const seconds = ms / 1000;
  if (seconds < 10) return `${seconds.toFixed(1)} s`;
  if (seconds < 90) return `${Math.round(seconds)} s`;
  if (seconds < 5400) return `${Math.round(seconds / 60)} min`;
  if (seconds < 129600) return `${Math.round(seconds / 3600)} h`;
  return `${Math.round(seconds / 86400)} days`;
}

export const ago = (at, now) => (now - at < 1000 ? 'just now' : `${span(now - at)} ago`);

export const count = (value, what) => `${number(value)} ${what}${value === 1 ? '' : 's'}`;

export const clock = (at) =>
  new Date(at).toLocaleTimeString('en-GB', { hour: '2-digit', minute: '2-digit', second: '2-digit' });

// Making a format is slow, and each redraw formats hundreds of times.
function dateFormat(options) {
  const { format } = new Intl.DateTimeFormat('en-GB', options);
  return (at) => (Number.isNaN(new Date(at).getTime()) ? 'an invalid time' : format(at));
}

const weekday = dateFormat({ weekday: 'short' });
const date = dateFormat({ dateStyle: 'medium' });
const minute = dateFormat({ timeStyle: 'short' });

export const moment = dateFormat({ dateStyle: 'medium', timeStyle: 'medium' });

export const weekdayAndMoment = (at) => `${weekday(at)} ${moment(at)}`;

// A time converted between clocks can be just short of 03:00, which must not read as 02:59.
export const nearestSecond = (at) => Math.round(at / 1000) * 1000;

export const ZONE = new Intl.DateTimeFormat().resolvedOptions().timeZone;

// Such as "yesterday 03:00", by the browser's calendar.
export function dayAndTime(at, now) {
  const midnight = (time) => new Date(time).setHours(0, 0, 0, 0);
  const days = Math.round((midnight(at) - midnight(now)) / 86_400_000);
  return `${['yesterday', 'today', 'tomorrow'][days + 1] ?? date(at)} ${minute(at)}`;
}
