// Lets tests in Node.js import binary files: node --import millrace-plugin/register --test
import module from 'node:module';

// Node.js has this function from 20.6 on. Plugins without such files also work before that.
module.register?.('./files.js', import.meta.url);
