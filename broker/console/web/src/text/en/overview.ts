import { whole } from '../../numbers.svelte'

export const overview = {
  title: 'Overview',
  published: 'Published',
  consumed: 'Acknowledged',
  waiting: 'Ready',
  oldest: 'Oldest',
  parked: 'Parked',
  letters: 'Dead letters',
  inQueues: (count: number) => (count === 1 ? 'in one queue' : `in ${whole(count)} queues`),
  inSubscriptions: (count: number) =>
    count === 1 ? 'in one subscription' : `in ${whole(count)} subscriptions`,
  flow: 'Events per second',
  attention: 'Needs attention',
  calm: 'No problems',
  calmWhy: 'All queues are being consumed, and no events are parked.',
  calmPartial: 'Only the resources that you may read were checked.',
  more: (count: number) => `${whole(count)} more`,
  busiest: 'Busiest topics',
  fullest: 'Largest queues',
  noQueues: 'No queue in this account has ready messages.',
  noTopics: 'There are no topics yet.',
  silentNode: (node: number) => `Node ${node} is unreachable`,
  halted: (group: number, node: number) => `Group ${group} has halted on node ${node}`,
  outage: (groups: number[]) =>
    groups.length === 1
      ? `Group ${groups[0]} has no leader`
      : `Groups ${groups.join(', ')} have no leader`,
  outageWhy:
    'Their topics and queues are unavailable until a majority of their nodes is reachable. Start the missing nodes, and keep all data directories.',
  runbook: 'Recover from a lost majority',
  unexamined: (count: number) => `Other resources that may need attention: ${whole(count)}`,
  alarm: (name: string) => `Alarm ${name}`,
  parkedEvents: (count: number) => `${whole(count)}${count >= 1_000 ? ' or more' : ''} parked`,
  change: {
    title: (number: number) => `Change ${number}`,
    running: (percent: number) => (percent ? `on trial at ${percent} %` : 'shadow'),
    promoted: 'promoted',
    rolled_back: 'rolled back',
    backlog: ', with a backlog',
  },
  blocked: 'Blocked',
  slowed: 'Slowed',
  allAccounts: 'all accounts',
  whenNotified: (value: string) => `${value} at the last notification`,
  pausedWhy: 'The subscription is paused and parks every matching event.',
  parkedWhy: 'These events were not delivered. See why in the list, then retry them.',
}

export const example = {
  title: 'No topics or queues yet',
  why: 'Events are published to topics, selected by subscriptions, and stored in queues until consumers process them.',
  make: 'Create an example',
  what: 'One topic, two queues, two subscriptions, and a few orders per second. One click removes it all.',
  orCurl: 'Or create your own',
  remove: 'Remove the example',
  present: 'The example is running on this broker.',
  making: 'Creating…',
}
