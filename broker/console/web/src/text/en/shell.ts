export const now: string = 'now'

export const units = { day: 'd', hour: 'h', minute: 'min', second: 's' }

export const perSecond: string = '/s'

export const range: string = 'Time range of the charts'

export const nav = {
  main: 'Main',
  overview: 'Overview',
  topology: 'Topology',
  topics: 'Topics',
  queues: 'Queues',
  changes: 'Changes',
  links: 'Links',
  schedules: 'Schedules',
  alarms: 'Alarms',
  plugins: 'Plugins',
  cluster: 'Cluster',
  access: 'Access',
  firing: 'Firing alarms',
  find: 'Search…',
  menu: 'Menu',
  live: 'Live',
  paused: 'Paused',
  pause: 'Pause live updates (p)',
  resume: 'Resume live updates (p)',
  dark: 'Dark theme',
  light: 'Light theme',
  signOut: 'Sign out',
  docs: 'Documentation',
  account: (number: string) => `Account ${number}`,
  skip: 'Skip to content',
}

export const state = {
  inputChanged: 'The input has changed. Run it again to see the result.',
  offline: 'Offline',
  loading: 'Loading',
  stale: (age: string) => `This data is ${age} old. Refreshing it failed:`,
  silent: 'The broker is not responding',
  silentWhy: 'It may be restarting, or the network may be down. The page retries automatically.',
  changed: 'Someone has created or changed this meanwhile. Look at it again, and then retry.',
  forbidden: 'Permission denied',
  gone: 'Not found',
  failed: 'The request failed',
  askFor: 'An administrator can add this statement to one of your policies:',
  request: 'request',
  again: 'Retry',
  outdated: 'This part of the console could not be loaded',
  outdatedWhy: 'The broker may have been upgraded since this page was opened.',
  reload: 'Reload the page',
}

export const signIn = {
  title: 'Sign in',
  why: 'This broker requires a user token or an operator token.',
  refused: 'The token is invalid or has expired.',
  token: 'Token',
  go: 'Sign in',
  without: 'Continue without a token',
  plain: 'This connection is not encrypted: anyone on the network path can read the token.',
  how: 'An operator can create a token for you:',
}

export const actions = {
  cancel: 'Cancel',
  close: 'Close',
  save: 'Save',
  create: 'Create',
  remove: 'Delete',
  edit: 'Edit',
  more: 'More',
  copy: 'Copy',
  copied: 'Copied',
  typeName: (name: string) => `Type ${name} to confirm`,
  all: 'All',
  back: 'Back',
  next: 'Next',
}

export const objectKinds: Record<string, string> = {
  node: 'node',
  group: 'group',
  link: 'link',
  user: 'user',
}
