import { whole } from '../../numbers.svelte'
import type { lookups as en } from '../en/lookups'

export const lookups: typeof en = {
  title: '查找表',
  none: '还没有查找表',
  noneWhy: '查找表是阶段可以使用的数据表或一组密钥。推送数据表：',
  all: '全部查找表',
  table: '数据表',
  secret: '密钥',
  rows: '行数',
  age: '已上传',
  shape: '结构',
  key: (name: string, areNumbers: boolean) => `键 ${name} 按${areNumbers ? '数值' : '文本'}排序`,
  value: '值',
  firstRow: '第一行',
  pinned: '已固定',
  unreadable: '无法读取',
  roles: { current: '生效中', trial: '试用中', kept: '保留' },
  admission: '准入',
  link: '链路',
  moreUses: (count: number) => `另有 ${whole(count)} 处使用未显示`,
  deleteWhy: '回滚和重做将无法再使用它。',
  changes: '这些查找表在此范围内有变化。重做对所有事件使用箭头后的版本：',
}
