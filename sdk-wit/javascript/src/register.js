// Lets tests in Node.js import binary files: node --import millrace-plugin/register --test
import { registerHooks } from 'node:module';
import { load } from './files.js';

registerHooks({ load });
