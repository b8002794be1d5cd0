// These texts load with the pages that use them, to keep the first page small.
import { language } from '../language.svelte'
import { changes as en } from './en/changes'
import { changes as zh } from './zh/changes'

/** The texts for changes, in the page's language. */
export const changesText = (): typeof en => (language.code === 'zh' ? zh : en)
