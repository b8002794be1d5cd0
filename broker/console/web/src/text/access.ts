// These texts load with the pages that use them, to keep the first page small.
import { language } from '../language.svelte'
import { access as en } from './en/access'
import { access as zh } from './zh/access'

/** The texts for users and policies, in the page's language. */
export const accessText = (): typeof en => (language.code === 'zh' ? zh : en)
