// These texts load with the pages that use them, to keep the first page small.
import { language } from '../language.svelte'
import { plugins as en } from './en/plugins'
import { plugins as zh } from './zh/plugins'

/** The texts for plugins, in the page's language. */
export const pluginText = (): typeof en => (language.code === 'zh' ? zh : en)
