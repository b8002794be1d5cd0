import { some } from './some'

export const lookups = {
  title: 'Lookups',
  none: 'No lookups yet',
  noneWhy: 'A lookup is a table or a set of secret keys that a stage can use. To push a table:',
  all: 'All lookups',
  table: 'table',
  secret: 'secret',
  rows: 'Rows',
  age: 'Age',
  shape: 'Shape',
  key: (name: string, areNumbers: boolean) =>
    `${name ? `Key ${name},` : 'Keys'} sorted as ${areNumbers ? 'numbers' : 'text'}`,
  value: 'value',
  firstRow: 'First row',
  pinned: 'pinned',
  unreadable: 'unreadable',
  roles: { current: 'in force', trial: 'on trial', kept: 'kept' },
  admission: 'admission',
  link: 'link',
  moreUses: (count: number) => `${some(count, 'more use')} not shown`,
  deleteWhy: 'A rollback or redo can no longer use it.',
  changes: 'These lookups changed in the range. The redo uses the second version for all events:',
}
