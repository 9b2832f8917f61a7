// Adds `Intl` for the locales in package.json. Its packages take 260 MB on disk, so only projects that use it install them.
import { existsSync, readFileSync } from 'node:fs';
import { dirname, extname, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import * as esbuild from 'esbuild';
import { BUNDLER, BuildError } from './project.mjs';

/** In the order in which they load. */
const PACKAGES = {
  '@formatjs/intl-getcanonicallocales': '4.0.2',
  '@formatjs/intl-locale': '5.6.2',
  '@formatjs/intl-pluralrules': '7.2.1',
  '@formatjs/intl-numberformat': '10.2.1',
  '@formatjs/intl-datetimeformat': '8.2.2',
  '@formatjs/intl-relativetimeformat': '13.0.5',
  '@formatjs/intl-listformat': '9.1.3',
};
const DEFAULT_LOCALE = 'en-US';
const EXAMPLE = '"outboxd": { "locales": ["de-DE"] }';

/**
 * Fails if one of the project's files needs more of `Intl` than the engine's dates and numbers in American English,
 * which would otherwise throw during a delivery.
 * @param {string[]} files
 */
export async function rejectIntl(files) {
  const use =
    /(?<!typeof )\bIntl\.(?!(DateTime|Number)Format)[A-Za-z]+(?=[.(])|(Intl\.(DateTime|Number)Format|\.toLocale(Date|Time)?String)(?=\((?!\)|void 0|\[\]|"en(-US)?"))/;
  for (const file of files.filter((file) => /\.[cm]?[jt]s$/.test(file))) {
    const source = readFileSync(file, 'utf8');
    if (!use.test(source)) continue;
    const { code } = await esbuild.transform(source, { loader: extname(file).slice(-2), minifyWhitespace: true });
    const [found] = use.exec(code) ?? [];
    if (found) throw new BuildError(`${file} uses ${found}, which needs locale data: add ${EXAMPLE} to package.json`);
  }
}

/**
 * Returns a module that installs `Intl`.
 * @param {unknown} locales from package.json
 */
export function intlSetup(locales) {
  if (!Array.isArray(locales)) throw new BuildError(`"locales" in package.json must be a list: ${EXAMPLE}`);
  // The first locale that FormatJS receives becomes its default.
  const named = [DEFAULT_LOCALE, ...locales].map(parse);
  const folders = Object.keys(PACKAGES).map(folderOf);
  const runtime = JSON.stringify(join(BUNDLER, 'globals/intl.ts'));
  const data = folders
    .map((folder) => join(folder, 'locale-data'))
    .filter(existsSync)
    .flatMap((folder) => named.map((locale) => dataFile(folder, locale)));
  const imports = (files) => files.map((file) => `import ${JSON.stringify(file)};`);
  return [
    ...imports(folders.map((folder) => join(folder, 'polyfill-force.js'))),
    `import { restrictTo, warmUp } from ${runtime};`,
    ...imports([...data, '@formatjs/intl-datetimeformat/add-all-tz.js']),
    `restrictTo(${JSON.stringify(Object.fromEntries(named.map((locale) => [locale.baseName, spellings(locale)])))});`,
    // `plugin dev` takes no snapshot, so each call would repeat the work.
    process.env.OUTBOXD_DEV ? '' : `warmUp(${JSON.stringify(named.map(String))});`,
  ].join('\n');
}

/** @param {unknown} tag */
function parse(tag) {
  try {
    return new Intl.Locale(tag);
  } catch {
    throw new BuildError(`${JSON.stringify(tag)} in "locales" of package.json is not a language tag: write it like "de-DE"`);
  }
}

/** @param {string} name */
function folderOf(name) {
  try {
    return dirname(fileURLToPath(import.meta.resolve(`${name}/polyfill-force.js`)));
  } catch {
    const pins = Object.entries(PACKAGES).map((pin) => pin.join('@'));
    throw new BuildError(`"locales" in package.json needs more packages: run \`npm install -D -E ${pins.join(' ')}\``);
  }
}

/**
 * Returns the tags that mean the same locale, most specific first: de-Latn-DE, de-DE, de-Latn, de.
 * @param {Intl.Locale} locale
 */
function spellings(locale) {
  const full = locale.maximize().baseName;
  return parents(locale).filter((tag) => new Intl.Locale(tag).maximize().baseName === full);
}

/** @param {Intl.Locale} locale */
function parents(locale) {
  const { language, script, region } = locale.maximize();
  const tags = [[language, script, region], [language, region], [language, script], [language]];
  return [locale.baseName, ...tags.map((parts) => parts.filter(Boolean).join('-'))];
}

/**
 * @param {string} folder
 * @param {Intl.Locale} locale
 */
function dataFile(folder, locale) {
  const file = parents(locale)
    .map((tag) => join(folder, `${tag}.js`))
    .find(existsSync);
  if (!file) throw new BuildError(`there is no locale data for "${locale}": remove it from "locales" in package.json`);
  return file;
}
