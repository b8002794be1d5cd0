// Every word of the console in English. `zh` has the same, or nothing compiles.
import { alarms } from './en/alarms'
import { findings } from './en/findings'
import { cluster, find, schedules } from './en/operations'
import { example, overview, topology } from './en/overview'
import { plugins } from './en/plugins'
import { compose, queues } from './en/queues'
import { settings } from './en/settings'
import * as shell from './en/shell'
import { topics, verdicts } from './en/topics'

export const en = {
  ...shell,
  alarms,
  cluster,
  compose,
  example,
  find,
  findings,
  overview,
  plugins,
  queues,
  schedules,
  settings,
  topics,
  topology,
  verdicts,
}
