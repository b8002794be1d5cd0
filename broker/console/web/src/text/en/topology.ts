import { whole } from '../../numbers.svelte'

export const topology = {
  focus: 'Topic',
  allTopics: 'All topics',
  asList: 'List',
  asPicture: 'Diagram',
  ready: 'ready',
  feeds: { relay: 'relay', reply: 'reply' },
  fedBy: 'Fed by queues',
  schedules: (names: string) => `Scheduled: ${names}`,
  cut: (shown: number, all: number) =>
    `Showing ${shown} of ${whole(all)} topics. Select a topic to see where its events go.`,
  about:
    'Numbers are events per second over the last minute. ≈ marks an estimate from recent events.',
}
