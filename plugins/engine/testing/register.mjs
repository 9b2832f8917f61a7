// Lets Node.js import handlers: node --import ./.outboxd/testing/register.mjs --test
import { register } from 'node:module';

process.setSourceMapsEnabled(true);
register('./hooks.mjs', import.meta.url);
