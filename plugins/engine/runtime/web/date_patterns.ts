// Arranges the fields of a date as American English does.
import { offsetOf, zoneText } from './time_zones.ts';

type Field = 'weekday' | 'era' | 'year' | 'month' | 'day' | 'hour' | 'minute' | 'second' | 'timeZoneName';

export interface Fields extends Partial<Record<Field | 'hourCycle', string>> {
  timeZone: string;
  fractionalSecondDigits?: number;
}

export interface Part {
  type: string;
  value: string;
}

const MONTHS = 'January February March April May June July August September October November December'.split(' ');
const WEEKDAYS = 'Sunday Monday Tuesday Wednesday Thursday Friday Saturday'.split(' ');

export function partsOf(epochMs: number, fields: Fields): Part[] {
  const local = new Date(epochMs + offsetOf(fields.timeZone, epochMs)[0] * 1000);
  const parts: Part[] = [];
  const isLong = fields.month === 'long';
  let nextSeparator: string | undefined;

  function add(separator: string, type: string, value: string): void {
    if (parts.length > 0) parts.push({ type: 'literal', value: nextSeparator ?? separator });
    parts.push({ type, value });
    nextSeparator = undefined;
  }

  const { weekday, era, year, month, day, hour, minute, second, hourCycle, fractionalSecondDigits, timeZoneName } = fields;
  const isNumeric = month === 'numeric' || month === '2-digit';
  const fullYear = local.getUTCFullYear();
  if (weekday && month) add('', 'weekday', name(WEEKDAYS[local.getUTCDay()], weekday));
  if (month) add(', ', 'month', isNumeric ? number(local.getUTCMonth() + 1, month) : name(MONTHS[local.getUTCMonth()], month));
  if (day) add(isNumeric ? '/' : ' ', 'day', number(local.getUTCDate(), day));
  if (year) add(isNumeric ? '/' : day ? ', ' : ' ', 'year', number(fullYear > 0 ? fullYear : 1 - fullYear, year));
  if (era === 'long') add(' ', 'era', fullYear > 0 ? 'Anno Domini' : 'Before Christ');
  else if (era) add(' ', 'era', name(fullYear > 0 ? 'AD' : 'BC', era));
  if (weekday && !month) add(' ', 'weekday', name(WEEKDAYS[local.getUTCDay()], weekday));

  nextSeparator = isLong ? ' at ' : weekday && parts.length === 1 && hour ? ' ' : ', ';
  const hours = local.getUTCHours();
  const cycle = hourCycle === 'h11' || hourCycle === 'h12' ? 12 : 24;
  const clockHour = hours % cycle || (hourCycle === 'h12' || hourCycle === 'h24' ? cycle : 0);
  if (hour) add('', 'hour', number(clockHour, cycle === 24 ? '2-digit' : hour));
  if (minute) add(':', 'minute', number(local.getUTCMinutes(), hour || second ? '2-digit' : 'numeric'));
  if (second) add(':', 'second', number(local.getUTCSeconds(), minute ? '2-digit' : 'numeric'));
  if (fractionalSecondDigits)
    add('.', 'fractionalSecond', String(1000 + local.getUTCMilliseconds()).slice(1, 1 + fractionalSecondDigits));
  if (hour && cycle === 12) add(' ', 'dayPeriod', hours < 12 ? 'AM' : 'PM');
  if (timeZoneName) add(' ', 'timeZoneName', zoneText(fields.timeZone, epochMs, timeZoneName));
  return parts;
}

function number(value: number, style: string): string {
  return style === '2-digit' ? `0${value}`.slice(-2) : `${value}`;
}

function name(text = '', style = 'long'): string {
  return style === 'long' ? text : text.slice(0, style === 'short' ? 3 : 1);
}
