/** Warnings about calls that are probably mistakes. They are not errors, because an error would fail the caller's transaction. */

/** Limits memory and noise if the warnings depend on data. */
const WARNINGS_MAX = 100;

const seen = new Set<string>();

/** Emits a warning once per process and `subject`. */
export function warnOnce(code: string, subject: string, message: string): void {
  const key = `${code} ${subject}`;
  if (seen.has(key) || seen.size >= WARNINGS_MAX) return;
  seen.add(key);
  const process = Reflect.get(globalThis, 'process');
  if (process?.emitWarning) process.emitWarning(message, { type: 'OutboxdWarning', code });
  else console.warn(`[${code}] OutboxdWarning: ${message}`);
}
