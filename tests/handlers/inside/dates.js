// Formats dates in ways that the engine and Node.js must agree on.
import { TZDate } from '@date-fns/tz';
import { DateTime } from 'luxon';

const TIMES = ['2026-03-29T00:59:59.999Z', '2026-03-29T01:00:00Z', '1999-12-31T23:05:06Z', '2077-07-04T12:00:00Z'];
const ZONES = ['Europe/Berlin', 'America/New_York', 'asia/kathmandu', 'Australia/Lord_Howe', 'Etc/GMT+5'];
const OPTIONS = [
  {},
  { dateStyle: 'full', timeStyle: 'long' },
  { dateStyle: 'medium', timeStyle: 'short' },
  { dateStyle: 'short' },
  { month: 'long', year: 'numeric' },
  { weekday: 'short', month: 'short', day: 'numeric' },
  { weekday: 'long', hour: '2-digit', minute: '2-digit' },
  { hour: 'numeric', timeZoneName: 'longOffset' },
  { year: 'numeric', month: '2-digit', day: '2-digit', era: 'short', hour: 'numeric', hourCycle: 'h23' },
  { minute: 'numeric', second: 'numeric', fractionalSecondDigits: 2 },
];

export function dates() {
  const texts = TIMES.flatMap((time) =>
    ZONES.flatMap((timeZone) => [
      new TZDate(time, timeZone).toISOString(),
      DateTime.fromISO(time, { zone: timeZone, locale: 'en-US' }).plus({ days: 1 }).toISO(),
      ...OPTIONS.map((options) => new Date(time).toLocaleString('en-US', { ...options, timeZone })),
    ]),
  );
  return texts.map((text) => text.replace(/\s/g, ' '));
}
