import { whole } from '../../numbers.svelte'

export const overview = {
  title: '概览',
  published: '发布',
  consumed: '确认',
  waiting: '待消费',
  oldest: '最久等待',
  parked: '搁置',
  letters: '死信',
  inQueues: (count: number) => `在 ${whole(count)} 个队列中`,
  inSubscriptions: (count: number) => `在 ${whole(count)} 个订阅中`,
  flow: '每秒事件数',
  attention: '需要关注',
  calm: '一切正常',
  calmWhy: '每个队列都在被消费，没有搁置的事件。',
  more: (count: number) => `还有 ${whole(count)} 条`,
  busiest: '最繁忙的主题',
  fullest: '积压最多的队列',
  noQueues: '此账户的队列都没有就绪消息。',
  noTopics: '还没有主题。',
  silentNode: (node: number) => `节点 ${node} 没有响应`,
  silentNodeWhy: '其他节点继续工作。再失去一个节点可能导致停止。',
  halted: (group: number, node: number) => `组 ${group} 已在节点 ${node} 上停止运行`,
  haltedWhy: '原因见集群页面。',
  noLeader: (group: number) => `组 ${group} 没有领导者`,
  noLeaderWhy: '在多数节点恢复连接之前，它的主题和队列不接受任何请求。',
  alarm: (name: string) => `告警 ${name}`,
  parkedEvents: (count: number) => `搁置了 ${whole(count)} 个${count >= 1_000 ? '以上' : ''}事件`,
  blocked: '受阻',
  slowed: '变慢',
  allAccounts: '所有账户',
  whenNotified: (value: string) => `上次通知时为 ${value}`,
  pausedWhy: '订阅已暂停，它接收的事件都被搁置。',
  parkedWhy: '插件处理这些事件时失败。修复插件后再重新投递。',
}

export const example = {
  title: '这里还没有事件流动',
  why: '主题接收事件，订阅从中挑选，队列保存事件，直到有人完成工作。',
  make: '创建示例',
  what: '一个主题、两个队列、两个订阅，每秒几个订单。点一下即可全部移除。',
  orCurl: '或者从自己的开始',
  remove: '移除示例',
  present: '这台服务器正在运行示例。',
  making: '正在创建…',
}

export const topology = {
  focus: '主题',
  allTopics: '全部主题',
  asList: '列表',
  asPicture: '图形',
  ready: '待消费',
  schedules: (names: string) => `定时发布：${names}`,
  cut: (shown: number, all: number) =>
    `图中显示了 ${whole(all)} 个主题中的 ${shown} 个。选择一个主题，查看它的事件去向。`,
  about: '数字是最近一分钟的每秒事件数。≈ 表示根据最新事件估算。',
}
