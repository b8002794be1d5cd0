// These texts load with the pages that use them, to keep the first page small.
import { language } from '../language.svelte'
import { redo as en } from './en/redo'
import { redo as zh } from './zh/redo'

/** The texts for redos, in the page's language. */
export const redoText = (): typeof en => (language.code === 'zh' ? zh : en)
