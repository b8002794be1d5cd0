// Every word of the console in Chinese.
import type { en } from './en'
import { alarms } from './zh/alarms'
import { findings } from './zh/findings'
import { cluster, find, schedules } from './zh/operations'
import { example, overview, topology } from './zh/overview'
import { plugins } from './zh/plugins'
import { compose, queues } from './zh/queues'
import { settings } from './zh/settings'
import * as shell from './zh/shell'
import { topics, verdicts } from './zh/topics'

export const zh: typeof en = {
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
