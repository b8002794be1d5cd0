// These texts load with the pages that use them, to keep the first page small.
import { language } from '../language.svelte'
import { history as en } from './en/history'
import { history as zh } from './zh/history'

/** The texts for timelines, queue histories and resends, in the page's language. */
export const historyText = (): typeof en => (language.code === 'zh' ? zh : en)
