// These texts load with the pages that use them, to keep the first page small.
import { language } from '../language.svelte'
import { schedules as en } from './en/schedules'
import { schedules as zh } from './zh/schedules'

/** The texts for schedules, in the page's language. */
export const scheduleText = (): typeof en => (language.code === 'zh' ? zh : en)
