// Gives a name to the module that is also a global.
export { default as process } from './process.cjs';
