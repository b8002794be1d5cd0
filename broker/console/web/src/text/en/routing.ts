import type { Schemas } from '../../api/client'
import { duration, whole } from '../../numbers.svelte'
import type { Options } from '../../pages/routing/wish.svelte'
import { some } from './some'

type Maybe = number | undefined
type Pair = [string, string]

const named = (number: Maybe, other: string) => (number ? `version ${number}` : other)
const capital = (text: string) => text.charAt(0).toUpperCase() + text.slice(1)
const actor = (by?: string) => (by === 'broker' ? ' by the guard' : by ? ` by ${by}` : '')
const events = (count: number) => some(count, 'event')

const change = {
  title: (name?: string) => (name ? `Change ${name}` : 'Change the admission'),
  back: 'Back',
  newVersion: 'New version',
  discard: 'Discard changes',
  recent: 'Recent events',
  refresh: 'Load newer events',
  examplesOf: (group: string) => `Examples: ${group}`,
  running: 'Running both versions…',
  noEvents: 'The topic has no retained events. Each expression shows its result on sample data.',
  eventsGone: 'The topic no longer retains these events.',
  noMatch: (count: string) => `Neither filter takes any of the latest ${count} events.`,
  noPreview: (why: string) => `There is no preview: ${why}`,
  alone: 'Each of these events runs alone, with an empty state. The backtest keeps the state.',
  unchanged: 'Change the version to roll it out.',
  incomplete: 'Complete the form, and fix its errors.',
  trialOpen: 'A rollout is running. Promote or stop it before you start another.',
  showTrial: 'Show the rollout',
  overtaken: 'Someone else has deployed a version since you opened this page.',
  meanwhile: 'Their change, which yours would replace',
  takeTheirs: 'Start again from their version',
  keepMine: 'Keep my version',
}

const examples = {
  old: 'Old:',
  new: 'New:',
  outcomes: {
    filtered: 'filtered out',
    dropped: 'dropped',
    held: 'held for a timer',
    failed: 'fails',
  },
  accepted: 'accepted',
  refused: 'refused',
  edited: 'edited',
  omitted: (count: number) => `and ${some(count, 'more output')}`,
  event: (sequence: number, time: string) => `Event ${sequence}, accepted ${time}`,
  output: (sequence: number) => `Output for event ${sequence}: − old, + new`,
  sameOutput: (sequence: number) => `Output for event ${sequence}, the same in both versions`,
}

const OPERATIONS: Record<string, string> = { add: 'gain', remove: 'lose' }

const backtest = {
  title: 'Backtest',
  what: 'After each change, the old and the new routing run on retained events. Nothing is delivered.',
  notChecked: 'The impact is not checked before the cluster’s upgrade ends.',
  again: 'Run again',
  undelivered: 'no longer delivered',
  moved: 'moved',
  edited: 'edited',
  failing: 'newly failing',
  refused: 'newly refused',
  passing: 'no longer failing',
  same: 'unchanged',
  filtered: (count: string) => `${count} filtered out`,
  moves({ from, to }: Schemas['Reroute']): string {
    if (from.length === 0) return `now go to ${to.join(', ')}`
    if (to.length === 0) return `no longer go to ${from.join(', ')}`
    return `move from ${from.join(', ')} to ${to.join(', ')}`
  },
  edits: ({ op, path }: Schemas['PathEdit']) => `${OPERATIONS[op] ?? 'change'} ${path}`,
  fails: ({ code, detail }: Schemas['FailureReason']) => `fail with ${code}: ${detail}`,
  passes: (code: string) => `no longer fail with ${code}`,
  timers: (keys: string[]) => `(timers such as ${keys.slice(0, 3).join(', ')})`,
  examples: 'Examples',
  more: (count: number) => `Show ${whole(count)} more`,
  otherPaths: (count: string) => `Events with edits at further paths: ${count}`,
  windows: 'The rows with timers count windows, in addition to the events.',
  emptyState: 'Both versions started with an empty temporary state. The stored state is unchanged.',
  admittedOnly:
    'Retained events have passed the old admission, so this cannot show a field that is no longer removed, or an event that is no longer refused. A shadow can.',
}

function describeTrial({ mode, steps, share_percent, guard }: Options): string {
  const time = duration(guard?.seconds ?? 0)
  const drift = guard?.drift_percent == null ? '' : ` or over ${guard.drift_percent} % change`
  const limits = `It is rolled back if over ${guard?.failures_percent ?? 1} % fail${drift}.`

  if (steps) {
    return `A canary gets ${steps.join(' %, ')} % of the events, each share for at least ${time}. ${limits}`
  }
  if (mode === 'canary') {
    return `A canary gets ${share_percent ?? 10} % of the events, until you widen or promote it. ${limits}`
  }
  return mode === 'shadow'
    ? 'The version runs on all events in the background. Its results are not delivered.'
    : `The version gets all events, under a guard for at least ${time}. ${limits}`
}

const reasons: Record<Schemas['RolloutReason'], string> = {
  default: '',
  requested: '',
  simple: 'Only settings change.',
  run: 'The subscription changes when it runs.',
  state: 'Two versions cannot share a state that is reset or migrated.',
  revert: 'This restores the previous routing.',
  paused: 'A guard gets no events during the pause.',
  quiet: 'There are too few events for a guard.',
  stateful: 'The plugin has state.',
  unchecked: 'There are few events, and they could not be compared.',
  queue_settings: 'The delay, push URL or fed topic of a queue changes with its rule.',
  few_keys: 'A canary could miss all partition keys.',
  fifo: 'A canary would split events between FIFO queues.',
  secret: 'A secret lookup changes, and a canary would use two keys at once.',
}

const codes: Record<Schemas['RemarkCode'], string> = {
  guard_exceeded: 'Over the limit',
  outage: 'Outage',
  mixed: 'Mixed routing',
  stranded: 'Stranded timers',
  consent_needed: 'New permissions',
  failing: 'Failures',
  refused: 'Refusals',
  lost: 'Lost events',
  replay: 'Replay',
  slow_trial: 'Slow trial',
  exposed: 'Exposed fields',
  queue_settings: 'Queue settings',
}

const oldStates: Record<Schemas['OldState'], Pair> = {
  keep: ['Keep', 'The version continues with the existing state.'],
  reset: ['Reset', 'The state and all timers are deleted.'],
  migrate: ['Migrate', 'The version converts the state, then takes over. Events wait until then.'],
}

const start = {
  title: 'Rollout',
  waiting: 'The rollout is chosen after the backtest.',
  trial: describeTrial,
  atOnce: 'The version gets all events at once.',
  reasons,
  codes,
  remark: (kind: string, detail: string) => `${kind}: ${detail}.`,
  objections: 'The broker objects. Fix the version, or tick what is intended.',
  manual: 'The broker gives no verdict before the cluster’s upgrade ends. Choose a rollout.',
  unmatched: 'This rollout cannot change who takes the unmatched events. Switch that separately.',
  options: 'Other rollouts and limits',
  modes: {
    recommended: 'Recommended: the default of millrace apply',
    canary: 'Canary at 10 %, widened by hand',
    shadow: 'Shadow: compare only',
    switch: 'Switch at once',
  },
  forced:
    'The version gets all events at once. This skips the backtest’s limits, the canary and the guard: nothing rolls it back if it fails.',
  submit: {
    recommended: 'Start rollout',
    canary: 'Start canary',
    shadow: 'Start shadow',
    switch: 'Switch at once',
  },
  failures: 'Most new failures, in %',
  drift: 'Most changed results, in %',
  reset: 'The state and all pending timers are deleted. This is intended.',
  notProject: 'A rollout setting in millrace.yaml does not apply here.',
  oldState: 'Plugin state',
  oldStates,
  started: 'The rollout has started',
  switched: 'The new version handles all events',
  migrating: 'The version takes over once it has migrated the state',
}

const trial = {
  title: (number: Maybe) => `Rollout of ${named(number, 'a new version')}`,
  share: (percent: number) =>
    percent === 0
      ? 'It runs as a shadow, and its results are not delivered.'
      : `It handles ${percent === 100 ? 'all' : `${percent} % of the`} events.`,
  fallback: 'The old version takes over those on which it fails.',
  migrates: 'It is migrating the state, and then takes over. Events wait until then.',
  steps: 'Steps',
  shadow: 'Shadow',
  done: 'Promoted',
  widen: (percent: number) => `Widen to ${percent} %`,
  widened: (percent: number) => `The new version handles ${percent} % of the events`,
  promote: 'Promote',
  promoted: 'The new version handles all events',
  promoteTitle: 'Promote the version?',
  promoteWhy: (tried: Maybe) =>
    `${capital(named(tried, 'the new version'))} will handle all events, without a guard.`,
  stop: 'Stop',
  stopTitle: 'Stop the rollout',
  stopWhy: (old: Maybe, tried: Maybe) =>
    `${capital(named(old, 'the old version'))} will handle all events. What ${named(tried, 'the new one')} has delivered stays.`,
  stopped: 'The rollout is stopped',
}

const guard = {
  failures: 'New failures',
  drift: 'Changed results',
  fuel: 'CPU cost, 99th percentile',
  events: 'Events compared',
  time: 'Time in this step',
  noLimit: 'no limit',
  atMost: (limit: string) => `rolls back above ${limit}`,
  atLeast: (limit: string) => `needs ${limit}`,
  waits: 'Next: it waits for you. It is rolled back if you do not promote it within a week.',
  inTime: (time: string) => `in ${time}`,
  afterStep: (time: string) => `once this step has lasted ${time}`,
  afterEvents: (count: number) => `after ${some(count, 'more event')}`,
  afterTimer: 'after one of its timers has fired',
  next: (step: Maybe, conditions: string[]) =>
    `Next: ${step ? `it is widened to ${step} %` : 'it is promoted'} ${conditions.join(' and ') || 'in a moment'}.`,
  skipped: (count: string) => `Events not compared, for lack of time: ${count}.`,
}

const outcome = {
  promoted: (number: number, time: string) => `Version ${number} handles all events since ${time}.`,
  earlier: (number: number) => `Earlier events stay where version ${number} sent them.`,
  rolledBack: (number: number, time: string, by?: string) =>
    `Version ${number} was rolled back${actor(by)} at ${time}.`,
  because: (reason: string) => `Reason: ${reason.replace(/\.$/, '')}.`,
  again: (number: number) => `Version ${number} handles all events.`,
  redo: 'Redo earlier events',
}

const versions = {
  title: 'Versions',
  states: {
    in_force: 'in force',
    on_trial: 'on trial',
    rolled_back: 'rolled back',
    replaced: 'replaced',
  },
  oldStates: { reset: 'state reset', migrate: 'state migrated' },
  rolledBack: (by?: string, reason?: string) =>
    `Rolled back${actor(by)}${reason ? `: ${reason}` : ''}`,
  compare: 'Compare',
  edit: 'Edit a copy',
  restore: 'Roll back to this',
  all: (count: number) => `Show all ${count}`,
  fewer: 'Show fewer',
  older: 'The broker no longer keeps older versions.',
  from: 'From',
  to: 'To',
}

const rollback = {
  title: (number: number) => `Roll back to version ${number}?`,
  submit: (number: number) => `Run version ${number}`,
  why: (number: number, old: Maybe) =>
    `Version ${number} will handle all events at once, in place of ${named(old, 'the current one')}, without a backtest or guard. The changes marked − are undone.`,
  endsTrial: (number: number) => `The rollout of version ${number} ends.`,
  done: (number: number) => `Version ${number} handles all events`,
}

const timers = {
  title: 'Timers',
  summary: (count: number, next: string) => `${whole(count)} pending, the next at ${next}`,
  overdueCount: (count: number) => `${whole(count)} overdue`,
  find: 'Key starts with',
  key: 'Key',
  due: 'Due',
  left: 'Time left',
  overdue: (time: string) => `${time} overdue`,
  none: 'No timer is pending.',
  noMatch: 'No key starts with this text.',
  cancel: 'Cancel',
  cancelOf: (key: string) => `Cancel the timer ${key}`,
  cancelTitle: 'Cancel timer',
  cancelWhy: (key: string) =>
    `The timer ${key} will not fire, so what the plugin holds for it is not delivered then.`,
  cancelled: 'The timer is cancelled',
  held: 'Held by plugins',
  heldOrSkipped: 'or skipped by a stage',
  heldOutcome: 'held by the plugin',
  heldWhy: 'A plugin with timers can deliver it later, as part of another event.',
}

const tail = {
  follow: 'Follow live',
  pause: 'Pause',
  resume: 'Resume',
  stop: 'Stop following',
  live: 'New events appear at the top.',
  paused: 'Paused.',
  skipped: (count: number) => `${events(count)} skipped, to keep up.`,
  waiting: 'Waiting for events…',
  subject: 'Subject',
}

const project = {
  owner: (name: string) => `Managed by project ${name}.`,
  drift: 'A change made here shows as drift in millrace plan, until the project file has it too.',
  lines: 'Lines for millrace.yaml',
  copy: 'Copy the lines',
  references: 'Keep the secrets, $var, $file and wasm references that your file has.',
}

export const routing = {
  routing: 'Routing',
  version: (number: number) => `Version ${number}`,
  dormant: 'dormant',
  filter: 'Filter',
  stages: 'Stages',
  stage: (number: number) => `Stage ${number}`,
  noStages: 'no plugin',
  noAdmission:
    'None. An admission plugin can validate, modify or refuse each event before it is stored.',
  destinations: 'Destinations',
  topic: 'topic',
  difference: (from: Maybe, to: Maybe) =>
    `Difference: − ${named(from, 'old version')}, + ${named(to, 'new version')}`,
  reason: 'Reason',
  reasonHint: 'shown with the version',
  readOnly: 'You cannot change this:',
  marks: { webhook: 'webhook', schema: 'schema', admission: 'admission' },
  viewer: {
    fold: 'Fold unchanged lines',
    unfold: 'Show all lines',
    phrases: {} as Record<string, string>,
  },
  backtest,
  change,
  examples,
  guard,
  outcome,
  project,
  rollback,
  start,
  tail,
  timers,
  trial,
  versions,
}
