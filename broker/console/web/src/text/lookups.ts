// These texts load with the pages that use them, to keep the first page small.
import { language } from '../language.svelte'
import { lookups as en } from './en/lookups'
import { lookups as zh } from './zh/lookups'

/** The texts for lookups, in the page's language. */
export const lookupsText = (): typeof en => (language.code === 'zh' ? zh : en)
