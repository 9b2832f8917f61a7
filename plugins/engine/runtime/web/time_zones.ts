// The offsets and the American English names of time zones.
import { host } from '../host.ts';

const FIXED = /^([+-])([01]\d|2[0-3])(?::?([0-5]\d))?$/;
const NAMES: Record<string, string> = {
  A: 'Atlantic',
  E: 'Eastern',
  C: 'Central',
  M: 'Mountain',
  P: 'Pacific',
  AK: 'Alaska',
  H: 'Hawaii-Aleutian',
};

export function zoneOf(name: string): string {
  if (name === 'UTC' || /^(Etc\/)?(UTC|GMT)$/i.test(name)) return 'UTC';
  const fixed = FIXED.exec(name);
  const zone = fixed ? `${fixed[1]}${fixed[2]}:${fixed[3] ?? '00'}` : host.zoneName(name);
  if (zone === undefined) throw new RangeError(`Invalid time zone specified: ${name}`);
  return zone;
}

/** Returns a zone's offset at a given time, in seconds east of UTC, and its abbreviation. */
export function offsetOf(zone: string, epochMs: number): [number, string] {
  if (zone === 'UTC') return [0, zone];
  const fixed = FIXED.exec(zone);
  return fixed ? [Number(`${fixed[1]}60`) * (Number(fixed[2]) * 60 + Number(fixed[3])), ''] : host.zoneOffset(zone, epochMs);
}

/** Only UTC and North America's zones have names. Others get their offset, as the standard prescribes for a missing name. */
export function zoneText(zone: string, epochMs: number, style: string): string {
  const [seconds, abbreviation] = offsetOf(zone, epochMs);
  const isLong = style.startsWith('long');
  if (style === 'short' || style === 'long') {
    if (zone === 'UTC') return isLong ? 'Coordinated Universal Time' : zone;
    const name = seconds < 0 && /[SD]T$/.test(abbreviation) && !/Havana|Cuba/.test(zone) && NAMES[abbreviation.slice(0, -2)];
    if (name) return isLong ? `${name} ${abbreviation.endsWith('DT') ? 'Daylight' : 'Standard'} Time` : abbreviation;
    if (seconds === 0) return 'GMT';
  }
  const time = new Date(Math.abs(seconds) * 1000).toISOString().slice(11, 19);
  return `GMT${seconds < 0 ? '-' : '+'}${time.replace(isLong ? /:00$/ : /^0|(:00)+$/g, '')}`;
}
