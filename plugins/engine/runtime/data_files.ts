// The JSON and text files that a handler can import. `host/files/src/imports.rs` and the bundler have the same list.

export const DATA_FILE = /\.(json|txt|html|md|csv|sql|xml)$/;

const ATTRIBUTES = /(\bfrom\s*["']\.[^"'\n]*["'])(\s*(?:with|assert)\s*\{\s*type\s*:\s*["'](?:json|text)["'][\s,]*\})/g;

/** Returns a module whose default export is the file's content. Throws if JSON is invalid. */
export function dataModule(name: string, content: string): string {
  const text = content.replace(/^\ufeff/, '');
  if (!name.endsWith('.json')) return `export default ${JSON.stringify(text)};`;
  JSON.parse(text);
  return `export default JSON.parse(${JSON.stringify(text)});`;
}

/** Blanks `with { type: 'json' }`, since QuickJS would look for another module than the declared one. */
export function withoutAttributes(source: string): string {
  return source.replace(ATTRIBUTES, (_, from, attributes) => from + attributes.replace(/./g, ' '));
}
