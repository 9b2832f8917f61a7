// What `process`, `os` and `net` can truthfully report in the sandbox.
import { unsupported } from './unsupported.ts';

function hrtime([seconds, nanoseconds]: [number, number] = [0, 0]): [number, number] {
  const elapsed = hrtime.bigint() - BigInt(seconds) * 1_000_000_000n - BigInt(nanoseconds);
  return [Number(elapsed / 1_000_000_000n), Number(elapsed % 1_000_000_000n)];
}
hrtime.bigint = (): bigint => BigInt(Math.round(performance.now() * 1e6));

function output(level: 'log' | 'error'): object {
  const write = (chunk: string | Uint8Array, ...rest: unknown[]): boolean => {
    console[level]((typeof chunk === 'string' ? chunk : new TextDecoder().decode(chunk)).replace(/\n$/, ''));
    const done = rest.at(-1);
    if (typeof done === 'function') queueMicrotask(() => done());
    return true;
  };
  return { isTTY: false, write };
}

/** The process never emits an event, so there is no need to keep listeners. */
const ignoreListener = (): object => process;

export const process = {
  env: globalThis.process.env,
  argv: [],
  execArgv: [],
  title: 'outboxd',
  pid: 1,
  platform: 'wasi',
  arch: 'wasm32',
  // Packages take a version to mean that all of Node.js is there.
  version: '',
  versions: {},
  cwd: (): string => '/',
  uptime: (): number => performance.now() / 1000,
  hrtime,
  nextTick: (callback: (...args: unknown[]) => void, ...args: unknown[]): void => queueMicrotask(() => callback(...args)),
  emitWarning: (warning: unknown): void => console.warn(String(warning)),
  stdout: output('log'),
  stderr: output('error'),
  on: ignoreListener,
  once: ignoreListener,
  off: ignoreListener,
  addListener: ignoreListener,
  removeListener: ignoreListener,
  exit: unsupported('process.exit'),
};

export const os = {
  EOL: '\n',
  platform: (): string => process.platform,
  arch: (): string => process.arch,
  type: (): string => 'WASI',
  release: (): string => '0.2',
  hostname: (): string => 'localhost',
  homedir: (): string => '/',
  tmpdir: (): string => '/tmp',
  endianness: (): string => 'LE',
  availableParallelism: (): number => 1,
  cpus: (): never[] => [],
  networkInterfaces: (): object => ({}),
};

const isIPv4 = (text: string): boolean => /^((25[0-5]|(2[0-4]|1\d|[1-9]?)\d)\.){4}$/.test(`${text}.`);

function isIPv6(text: string): boolean {
  const address = /^([\da-f:.]+)(%[\w.:-]+)?$/i.exec(text)?.[1];
  return address !== undefined && URL.canParse(`http://[${address}]`);
}

export const addresses = { isIPv4, isIPv6, isIP: (text: string): number => (isIPv4(text) ? 4 : isIPv6(text) ? 6 : 0) };
