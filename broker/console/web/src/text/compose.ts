// These texts load with the pages that use them, to keep the first page small.
import { language } from '../language.svelte'
import { compose as en } from './en/compose'
import { compose as zh } from './zh/compose'

/** The texts for writing and showing an event, in the page's language. */
export const composeText = (): typeof en => (language.code === 'zh' ? zh : en)
