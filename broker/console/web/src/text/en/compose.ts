export const compose = {
  type: 'Type',
  data: 'Data',
  base64: 'Data, as base64',
  asText: 'Not valid JSON: it will be sent as text.',
  attributes: 'Routing attributes',
  attributesTitle: 'Attributes',
  about: {
    routingkey: 'dot-separated words',
    tags: 'comma-separated words',
    partitionkey: 'groups related events',
    priority: '0 to 31',
  },
  bytes: (size: string) => `${size} of binary data`,
  copyEvent: 'Copy event',
}
