// Opens a link's session, shows local times, and follows deliveries that are on their way.

const REFRESH_EVERY_MS = 2000;
const REFRESHES_MAX = 30;

/** A browser that refuses the cookie would otherwise go back and forth without end. */
const RETURN_INTERVAL_MS = 15000;

/**
 * Exchanges the token in the URL's fragment for a cookie.
 * @param {HTMLElement} failure
 * @returns {Promise<void>}
 */
async function enter(failure) {
  const token = location.hash.slice(1);
  history.replaceState(null, '', '/');
  let reason;
  try {
    const response = await fetch('/session', { method: 'POST', headers: { authorization: `Bearer ${token}` } });
    const result = await response.json();
    if (response.ok) return location.replace(result.location);
    reason = `Details for support: ${result.error}.`;
  } catch {
    reason = 'The server did not respond.';
  }
  failure.querySelector('#reason')?.replaceChildren(reason);
  failure.hidden = false;
}

/** Goes to the application's page that makes a new link. */
function getNewLink() {
  const link = document.querySelector('[data-expired] #new-link');
  if (!(link instanceof HTMLAnchorElement)) return;
  try {
    if (Date.now() - Number(sessionStorage.getItem('returnedAt')) < RETURN_INTERVAL_MS) return;
    sessionStorage.setItem('returnedAt', String(Date.now()));
    location.replace(link.href);
  } catch {
    // A frame without storage has no cookies either.
  }
}

/** @param {ParentNode} page */
function showLocalTimes(page) {
  const format = new Intl.DateTimeFormat(undefined, { dateStyle: 'medium', timeStyle: 'medium' });
  for (const time of page.querySelectorAll('time')) {
    const date = new Date(time.dateTime);
    if (!Number.isNaN(date.getTime())) time.textContent = format.format(date);
  }
}

/**
 * Replaces the parts of the page that are marked as live.
 * @param {number} left
 * @returns {Promise<void>}
 */
async function refresh(left) {
  const parts = document.querySelectorAll('[data-live]');
  if (parts.length === 0 || left === 0) return;
  await new Promise((resolve) => setTimeout(resolve, REFRESH_EVERY_MS));
  const response = await fetch(location.href).catch(() => null);
  if (!response?.ok) return;
  const page = new DOMParser().parseFromString(await response.text(), 'text/html');
  showLocalTimes(page);
  for (const part of parts) {
    const fresh = page.getElementById(part.id);
    const isInUse = part.contains(document.activeElement);
    if (fresh !== null && fresh.textContent !== part.textContent && !isInUse) part.replaceWith(fresh);
  }
  return refresh(left - 1);
}

/**
 * Adds an empty row before a button, with the next number in the names of its fields.
 * @param {Element} button
 */
function addRow(button) {
  const row = button.previousElementSibling?.cloneNode(true);
  if (!(row instanceof Element)) return;
  for (const field of row.querySelectorAll('input, select')) {
    if (!(field instanceof HTMLInputElement || field instanceof HTMLSelectElement)) continue;
    field.name = field.name.replace(/\d+$/, (number) => String(Number(number) + 1));
    if (field instanceof HTMLInputElement) field.value = '';
  }
  button.before(row);
  if (row.firstElementChild instanceof HTMLElement) row.firstElementChild.focus();
}

/**
 * @param {Element} button
 * @returns {Promise<void>}
 */
async function copySecret(button) {
  const secret = document.getElementById('secret');
  if (secret === null) return;
  getSelection()?.selectAllChildren(secret);
  // A frame may lack the permission for the clipboard's own API.
  const isCopied = await navigator.clipboard.writeText(secret.textContent).then(
    () => true,
    () => document.execCommand('copy'),
  );
  if (isCopied) button.textContent = 'Copied';
}

const entrance = document.getElementById('entrance');
if (entrance !== null) {
  enter(entrance);
  addEventListener('hashchange', () => enter(entrance));
}
getNewLink();
showLocalTimes(document);
refresh(REFRESHES_MAX);
document.querySelector('.mistake')?.scrollIntoView({ block: 'center' });

const since = document.querySelector('[name=since]');
const toUtc = document.querySelector('[name=minutes_to_utc]');
if (since instanceof HTMLInputElement && toUtc instanceof HTMLInputElement) {
  if (since.hasAttribute('data-utc') && since.value !== '') {
    const date = new Date(`${since.defaultValue}Z`);
    since.value = new Date(date.getTime() - date.getTimezoneOffset() * 60000).toISOString().slice(0, 19);
  }
  addEventListener('submit', () => {
    toUtc.value = String(new Date(since.value).getTimezoneOffset());
  });
}

addEventListener('click', ({ target }) => {
  if (!(target instanceof Element)) return;
  if (target.matches('.more')) addRow(target);
  if (target.matches('#copy')) copySecret(target);
});
