// These texts load with the pages that use them, to keep the first page small.
import { language } from '../language.svelte'
import { verdicts as en } from './en/verdicts'
import { verdicts as zh } from './zh/verdicts'

/** The texts for what subscriptions did with an event, in the page's language. */
export const verdictText = (): typeof en => (language.code === 'zh' ? zh : en)
