// These texts load with the pages that use them, to keep the first page small.
import { language } from '../language.svelte'
import { fields as en } from './en/fields'
import { fields as zh } from './zh/fields'

/** The labels and help of the settings of queues and topics, in the page's language. */
export const fields = (): typeof en => (language.code === 'zh' ? zh : en)
