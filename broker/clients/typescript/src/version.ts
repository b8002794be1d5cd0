// A bundle has no package.json to read. A test compares this version with the package's.
export const USER_AGENT = 'millrace-typescript/0.6.0-dev.0'
