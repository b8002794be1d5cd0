// These texts load with the pages that use them, to keep the first page small.
import { language } from '../language.svelte'
import { topology as en } from './en/topology'
import { topology as zh } from './zh/topology'

/** The texts for the topology, in the page's language. */
export const topologyText = (): typeof en => (language.code === 'zh' ? zh : en)
