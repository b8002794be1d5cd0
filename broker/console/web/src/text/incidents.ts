// These texts load with the pages that use them, to keep the first page small.
import { language } from '../language.svelte'
import * as en from './en/incidents'
import * as zh from './zh/incidents'

/** The texts for searches, dead letters and push attempts, in the page's language. */
export const incidents = (): typeof en => (language.code === 'zh' ? zh : en)
