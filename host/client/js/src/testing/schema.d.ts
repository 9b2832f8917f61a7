/** The statements that create an outbox, each as a list of lines. `finish-build.js` generates the module from the Python client's `schema.json`. */
export declare const SCHEMA: Record<'postgres' | 'mysql' | 'sqlite', string[][]>;
