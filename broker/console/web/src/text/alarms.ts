// These texts load with the pages that use them, to keep the first page small.
import { language } from '../language.svelte'
import { alarms as en } from './en/alarms'
import { alarms as zh } from './zh/alarms'

/** The texts for alarms, in the page's language. */
export const alarmsText = (): typeof en => (language.code === 'zh' ? zh : en)
