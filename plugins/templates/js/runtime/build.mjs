// Builds a component of a handler: node build.mjs HANDLER WIT OUT. `esbuild` and `componentize-qjs` have to be on the path.
import { execFileSync } from 'node:child_process';
import { cpSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { SourceMap } from 'node:module';
import { tmpdir } from 'node:os';
import { join, relative, resolve } from 'node:path';
import { fileURLToPath } from 'node:url';

const [project, wit, out] = process.argv.slice(2).map((path) => resolve(path));
const runtime = fileURLToPath(new URL('.', import.meta.url));
const work = mkdtempSync(join(tmpdir(), 'outboxd-'));
try {
  build();
} catch (error) {
  // The tool has said what is wrong.
  if (!error.status) throw error;
  process.exitCode = 1;
} finally {
  rmSync(work, { recursive: true });
}

function build() {
  const bundle = join(work, 'plugin.js');
  run('esbuild', [
    join(runtime, 'main.ts'),
    `--alias:project=${project}`,
    // A handler that was written for contract 1.0 names its modules so.
    ...['context', 'http', 'secrets'].map((name) => `--alias:outboxd:plugin/${name}@1.0.0=outboxd:plugin/${name}@1.1.0`),
    `--outfile=${bundle}`,
    '--bundle',
    '--format=esm',
    '--platform=browser',
    '--external:outboxd:*',
    '--external:wasi:*',
    '--define:process.env.NODE_ENV="production"',
    '--sourcemap=external',
    '--sources-content=false',
    '--log-level=warning',
    // The interpreter would run nothing behind an `await`: these become generators, which the runtime drives.
    ...['async-await', 'async-generator', 'for-await', 'top-level-await'].map((feature) => `--supported:${feature}=false`),
  ]);
  const lines = linesOf(readFileSync(bundle, 'utf8'), new SourceMap(JSON.parse(readFileSync(`${bundle}.map`, 'utf8'))));
  writeFileSync(bundle, `\nglobalThis.outboxdLines = ${JSON.stringify(lines)};\n`, { flag: 'a' });

  cpSync(wit, join(work, 'wit'), { recursive: true });
  cpSync(join(runtime, 'world.wit'), join(work, 'wit', 'script.wit'));
  run('componentize-qjs', ['--wit', join(work, 'wit'), '--world', 'plugin-script', '--js', bundle, '--sync', '-o', out]);
}

/** For each line of the bundle the file of the project and the line that it came from; see lines.ts. */
function linesOf(text, map) {
  const files = [];
  const from = text
    .split('\n')
    .map((line) => line.search(/\S/))
    .map((indent, line) => {
      const origin = indent < 0 ? {} : map.findEntry(line, indent);
      if (origin.originalSource === undefined || origin.generatedLine !== line) return 0;
      const file = resolve(work, origin.originalSource);
      if (file.startsWith(runtime)) return 0;
      const name = relative(process.cwd(), file);
      if (!files.includes(name)) files.push(name);
      return [files.indexOf(name), origin.originalLine + 1];
    });
  return { files, from: [0, ...from] };
}

function run(program, args) {
  execFileSync(program, args, { stdio: ['ignore', 'ignore', 'inherit'] });
}
