// These texts load with the pages that use them, to keep the first page small.
import { language } from '../language.svelte'
import { links as en } from './en/links'
import { links as zh } from './zh/links'

/** The texts for links, in the page's language. */
export const linkText = (): typeof en => (language.code === 'zh' ? zh : en)
