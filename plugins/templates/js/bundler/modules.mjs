// An esbuild plugin that resolves Node.js modules to polyfills, and turns what has no polyfill into a clear error.
import { createRequire, isBuiltin } from 'node:module';
import { join } from 'node:path';
import { BUNDLER, isOwnCode } from './project.mjs';

/** Modules that work. Each value is an expression for the module's exports. */
const SUPPORTED = {
  assert: "require('assert/')",
  'assert/strict': "require('node:assert').strict",
  buffer: "require('./node/buffer.ts').default",
  console: 'console',
  crypto: "require('./node/crypto.ts').default",
  diagnostics_channel: "require('unenv/node/diagnostics_channel').default",
  events: "require('./node/events.ts').default",
  http: "require('./node/http.ts').client('http:')",
  https: "require('./node/http.ts').client('https:')",
  os: "require('./node/system.ts').os",
  path: "require('node:path/posix')",
  'path/posix': "((path) => Object.assign(path, { posix: path }))(require('path-browserify'))",
  perf_hooks: '{ performance }',
  process: "require('./node/system.ts').process",
  punycode: "require('unenv/node/punycode').default",
  querystring: "require('unenv/node/querystring').default",
  stream: "require('readable-stream').Stream",
  'stream/consumers': "require('./node/consumers.ts').default",
  'stream/promises': "require('node:stream').promises",
  'stream/web': "require('./globals/streams.ts').streams",
  string_decoder: "require('string_decoder/')",
  timers: "require('./node/timers.ts').timers",
  'timers/promises': "require('./node/timers.ts').promises",
  tty: '{ isatty: () => false }',
  undici: "require('./undici.ts').default",
  url: "require('./node/url.ts').default",
  util: "require('./node/util.ts').default",
  'util/types': "require('./node/types.ts').default",
  zlib: "require('./node/zlib.ts').default",
};

/** The parts of unsupported modules that packages use while they load. */
const PARTS = {
  fs: "{ existsSync: () => false, promises: require('node:fs/promises'), constants: {} }",
  dns: "{ promises: require('node:dns/promises') }",
  http2: '{ constants: {} }',
  module: "{ createRequire: () => require('./node/unsupported.ts').unsupported('require() at run time') }",
  net: "require('./node/system.ts').addresses",
  worker_threads: '{ isMainThread: true }',
};

/** @type {[RegExp, string][]} */
const ADVICE = [
  [/^fs\b/, 'a plugin has no files. Import the data so that it is bundled, or put it in [settings]'],
  [/^(net|tls|dgram|dns|http2|cloudflare:sockets)\b/, 'a JavaScript plugin has no sockets. Use fetch or sendToBroker'],
  [/^(child_process|cluster|worker_threads)$/, 'a plugin cannot start processes or threads. Call a service with fetch'],
  [/^/, 'the sandbox is not Node.js. Use a package that runs in browsers or edge runtimes'],
];

/**
 * @param {string} code of an earlier bundle, or nothing
 * @returns {import('esbuild').Plugin}
 */
export const modules = (code) => ({
  name: 'outboxd',
  setup(build) {
    // readable-stream asks for the npm package, whose nextTick waits for a timer.
    build.onResolve({ filter: /^process\/$/ }, () => ({ path: 'process', namespace: 'node' }));

    build.onResolve({ filter: /^undici$/ }, () => ({ path: 'undici', namespace: 'node' }));

    // This package's variant for browsers turns a Buffer into text.
    build.onResolve({ filter: /^form-data$/ }, ({ path, resolveDir }) => {
      try {
        return { path: createRequire(join(resolveDir, 'index.js')).resolve(path) };
      } catch {
        return undefined;
      }
    });

    build.onResolve({ filter: /^((node|cloudflare):.*|[a-z0-9_]+(\/[a-z0-9]+)?)$/ }, async (args) => {
      const { path, importer, resolveDir, kind } = args;
      if (args.pluginData === modules || !(path.includes(':') || isBuiltin(path))) return undefined;
      const name = path.replace(/^node:/, '');
      if (!Object.hasOwn(SUPPORTED, name)) {
        if (args.namespace === 'file' && isOwnCode(importer)) {
          return { errors: [{ text: `"${path}" is not available: ${ADVICE.find(([names]) => names.test(name))[1]}` }] };
        }
        // The `browser` field of a package may replace the module, or turn it off.
        const own = await build.resolve(path, { importer, resolveDir, kind, pluginData: modules });
        if (own.errors.length === 0) return undefined;
      }
      return { path: name, namespace: 'node' };
    });

    // CommonJS serves `require`, default imports and named imports alike.
    build.onLoad({ filter: /./, namespace: 'node' }, ({ path }) => {
      const exports = SUPPORTED[path] ?? PARTS[path] ?? '{}';
      const tested = path in SUPPORTED ? testedFunctions(path, code) : [];
      const missing = functionsOf(path).filter((name) => !tested.includes(name));
      const args = `${JSON.stringify(path)}, ${exports}, ${JSON.stringify(missing)}`;
      return { contents: `module.exports = require('./node/unsupported.ts').complete(${args});`, resolveDir: BUNDLER };
    });

    build.onLoad({ filter: /\.(node|wasm)$/ }, ({ path }) => ({
      errors: [{ text: `${path} is compiled code, which a JavaScript plugin cannot load. Use a package in pure JavaScript` }],
    }));
  },
});

/**
 * Returns the functions of a module that the code tests for before it uses them. A stand-in that throws would pass that test.
 * @param {string} module
 * @param {string} code without comments and spaces
 * @returns {string[]}
 */
function testedFunctions(module, code) {
  const found = (pattern) => Array.from(code.matchAll(new RegExp(pattern, 'g')), (match) => match.slice(1).find(Boolean));
  const [loader] = found(`\\b(require_\\w+)=__commonJS\\(\\{"node:${module}"`);
  if (!loader) return [];
  const variables = found(`(?<![\\w$])([\\w$]+)=(?:[\\w$.]*\\()*${loader}\\(\\)`).map((name) => name.replaceAll('$', '\\$'));
  // A module that is passed on usually keeps its name.
  const object = `(?<![\\w$])(?:${[...variables, `${loader}\\(\\)`, `${module}\\d*`].join('|')})(?:\\.default)?`;
  const member = `${object}\\??\\.([a-z]\\w*)`;
  const owner = '(?:[\\w$]+\\.)*';
  return found(
    `typeof ${owner}${member}|${member}(?:\\?|&&|\\|\\|)|(?:if\\(|!|&&)${owner}${member}\\)|"([a-z]\\w*)" ?in ${object}(?![\\w$])`,
  );
}

// Loading a deprecated module in functionsOf prints a warning.
process.removeAllListeners('warning');

/**
 * Returns the names of the functions and classes that a module has in Node.js.
 * @param {string} name
 * @returns {string[]}
 */
function functionsOf(name) {
  // Packages test for the functions of `process` to find out whether they run on Node.js.
  if (name === 'process' || name === 'console') return [];
  if (name === 'cloudflare:sockets') return ['connect'];
  try {
    const module = createRequire(import.meta.url)(`node:${name}`);
    return Object.keys(module).filter((key) => typeof module[key] === 'function' && !key.startsWith('_'));
  } catch {
    return [];
  }
}
