import { whole } from '../../numbers.svelte'

export const topology = {
  focus: '主题',
  allTopics: '全部主题',
  asList: '列表',
  asPicture: '图形',
  ready: '待消费',
  feeds: { relay: '转发', reply: '响应' },
  fedBy: '来源队列',
  schedules: (names: string) => `定时发布：${names}`,
  cut: (shown: number, all: number) =>
    `图中显示了 ${whole(all)} 个主题中的 ${shown} 个。选择一个主题，查看它的事件去向。`,
  about: '数字是最近一分钟的每秒事件数。≈ 表示根据最新事件估算。',
}
