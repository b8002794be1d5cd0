// Every word of the console in Chinese.
import type { en } from './en'
import { findings } from './zh/findings'
import { cluster, find } from './zh/operations'
import { example, overview } from './zh/overview'
import { queues } from './zh/queues'
import { settings } from './zh/settings'
import * as shell from './zh/shell'
import { topics } from './zh/topics'

export const zh: typeof en = {
  ...shell,
  cluster,
  example,
  find,
  findings,
  overview,
  queues,
  settings,
  topics,
}
