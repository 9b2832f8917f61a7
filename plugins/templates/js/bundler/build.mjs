// Bundles a handler with its npm packages and the polyfills that they need: node build.mjs HANDLER OUT.js
import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join, relative, resolve } from 'node:path';
import * as esbuild from 'esbuild';
import { globalsFor } from './globals.mjs';
import { intlSetup, rejectIntl } from './intl.mjs';
import { modules } from './modules.mjs';
import { BUNDLER, BuildError, isOwnCode } from './project.mjs';

/** @type {esbuild.BuildOptions} */
const OPTIONS = {
  bundle: true,
  write: false,
  format: 'esm',
  target: 'es2024',
  // Selects the variant of each package that was written for edge runtimes, which uses `fetch` instead of sockets.
  platform: 'browser',
  conditions: ['workerd', 'worker', 'module'],
  external: ['outboxd', 'outboxd:*', 'wasi:*'],
  loader: { '.html': 'text', '.md': 'text', '.csv': 'text', '.sql': 'text', '.xml': 'text' },
  define: {
    'process.env.NODE_ENV': '"production"',
    'import.meta.url': '"file:///plugin.js"',
    __filename: '"/plugin.js"',
    __dirname: '"/"',
  },
  // Bundling renames classes that share a name, and SDKs report `error.constructor.name`.
  keepNames: true,
  legalComments: 'none',
  minifyWhitespace: true,
};

try {
  await build(resolve(process.argv[2]), resolve(process.argv[3]));
} catch (error) {
  // esbuild prints its own errors.
  if (error instanceof BuildError) console.error(`error: ${error.message}`);
  else if (!error.errors) throw error;
  process.exitCode = 1;
}

/** A newer outboxd may need packages that the project doesn't have yet. */
function requirePackages() {
  const { devDependencies } = JSON.parse(readFileSync(join(BUNDLER, 'packages.json'), 'utf8'));
  const missing = Object.entries(devDependencies).filter(([name]) => !existsSync(join('node_modules', name)));
  const listed = missing.map(([name, version]) => `${name}@${version}`).join(' ');
  if (listed) throw new BuildError(`packages are missing: run \`npm install --save-dev --save-exact ${listed}\``);
}

/**
 * Bundles twice. The first bundle shows which globals the code mentions, so the second contains no other polyfills.
 * @param {string} handler
 * @param {string} outfile
 */
async function build(handler, outfile) {
  requirePackages();
  const { outputFiles, metafile } = await esbuild.build({
    ...OPTIONS,
    plugins: [modules('')],
    entryPoints: [handler],
    metafile: true,
    logLevel: 'warning',
  });
  const locales = JSON.parse(readFileSync('package.json', 'utf8')).outboxd?.locales;
  if (locales === undefined) await rejectIntl(Object.keys(metafile.inputs).filter(isOwnCode));

  const folder = dirname(outfile);
  mkdirSync(folder, { recursive: true });
  const polyfills = globalsFor(outputFiles[0].text);
  if (locales !== undefined) {
    polyfills.push(resolve(folder, 'intl.js'));
    writeFileSync(polyfills.at(-1), intlSetup(locales));
  }
  const imports = polyfills.map((file) => `import ${JSON.stringify(file)};\n`).join('');
  const [{ exports }] = Object.values(metafile.outputs);
  const contents = `${imports}export { ${exports.map((name) => JSON.stringify(name))} } from ${JSON.stringify(handler)};`;

  const bundle = await esbuild.build({
    ...OPTIONS,
    plugins: [modules(outputFiles[0].text)],
    stdin: { contents, resolveDir: process.cwd() },
    outfile,
    sourcemap: 'external',
    logLevel: 'error',
  });
  for (const { path, text } of bundle.outputFiles) writeFileSync(path, path === outfile ? text : forTraces(text, folder));
}

/**
 * Makes a source map's paths relative to the project, and marks the sources that stack traces should leave out.
 * @param {string} text
 * @param {string} folder
 */
function forTraces(text, folder) {
  const map = JSON.parse(text);
  map.sources = map.sources.map((source) => (source.startsWith('node:') ? source : relative('.', resolve(folder, source))));
  map.ignoreList = map.sources.flatMap((source, index) => (isOwnCode(source) ? [] : [index]));
  // The engine searches the project's own code for a `retry` without `throw`.
  map.sourcesContent = map.sources.map((source, index) =>
    isOwnCode(source) && /\.[cm]?[jt]sx?$/.test(source) ? map.sourcesContent[index] : null,
  );
  return JSON.stringify(map);
}
