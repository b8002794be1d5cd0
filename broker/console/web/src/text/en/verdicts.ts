export const verdicts = {
  none: 'No subscription that you may see evaluated this event.',
  forgotten: 'a deleted subscription',
  outcomes: {
    delivered: 'delivered',
    filtered: 'filtered out',
    dropped: 'dropped by the plugin',
    parked: 'parked',
    rejected: 'rejected',
    waiting: 'pending',
    skipped: 'skipped',
  },
  places: {
    ready: 'ready',
    delayed: 'delayed',
    leased: 'leased',
    parked: 'parked',
    gone: 'no longer queued: acknowledged, expired or moved',
    carried: 'forwarded to another group',
  },
  fuel: (count: string) => `${count} instructions`,
  clause: (place: string, wanted: string, found: string) =>
    `${place} requires ${wanted}, but the event has ${found}`,
}
