// Every word of the console in English. `zh` has the same, or nothing compiles.
import { findings } from './en/findings'
import { cluster, find } from './en/operations'
import { example, overview } from './en/overview'
import { queues } from './en/queues'
import { settings } from './en/settings'
import * as shell from './en/shell'
import { topics } from './en/topics'

export const en = {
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
